"""What runs on every volume of every node: a writer of fsynced files, a counter for each kind of lock, and two images.

Their output is on the host, so the record of what was fsynced outlives their node.
"""

import itertools
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.failures.images import Images
from tests.real.vm.images.expected import LEDGER_WORDS
from tests.real.vm.images.image import Qemu
from tests.real.vm.lab import cache, writers
from tests.real.vm.lab.guest import Guest

LOCKS: Final = ("posix", "flock")
FILES: Final = "files"
IMAGE: Final = "image"


@dataclass(frozen=True, slots=True)
class Job:
    """One process.

    Attributes:
        guest: where it runs.
        point: its volume's mount point.
        kind: such as FILES, IMAGE, or one of LOCKS.
        log: its output.
        file: the path of its counter; empty for the other kinds.
    """

    guest: Guest
    point: str
    kind: str
    log: Path
    file: str = ""

    def lines(self) -> list[str]:
        """The whole lines of its output."""
        return self.log.read_text().split("\n")[:-1] if self.log.exists() else []

    def promises(self) -> list[str]:
        """The files' names or the counter's values that it has fsynced; for an image, a word for each flush."""
        return [line.split()[1] for line in self.lines() if line.startswith(("F ", "C "))]

    def errors(self) -> list[str]:
        """What has ended it."""
        return [line for line in self.lines() if not line.startswith(("C ", *LEDGER_WORDS))]

    def progress(self) -> int:
        """Grows with each line."""
        return self.log.stat().st_size if self.log.exists() else 0


def lost_increments(values: Iterable[int], on_disk: int) -> int:
    """How many of the fsynced values were written twice, or are above what the disk has afterwards."""
    counts = Counter(values)
    return sum(count - (value <= on_disk) for value, count in counts.items())


class Workload:
    """All jobs that there have been.

    Args:
        points: the mount points.
        rest: milliseconds between two steps of a job.
        qemu: how images are opened.
    """

    def __init__(self, points: Sequence[str], rest: int, qemu: Qemu) -> None:
        self.jobs: list[Job] = []
        self.images = Images(qemu)
        self._points = points
        self.rest = rest
        self._tags = itertools.count()
        self._checked: set[tuple[str, str]] = set()
        self._writer = cache.program(Path(writers.__file__).with_name("writer.c"))
        self._counter = cache.program(Path(__file__).with_name("counter.c"))

    def prepare(self, guest: Guest) -> None:
        """Create the shared files. If two nodes did that at once, OCFS2 could give one of them EEXIST."""
        self._create(guest, (*LOCKS, "common"))
        self.images.prepare(guest, self._points)

    def _create(self, guest: Guest, names: Sequence[str]) -> None:
        files = (f"{point}/{name}" for point in self._points for name in names)
        guest.run(f"touch {' '.join(files)} && sync").check()

    def begin(self, guest: Guest) -> list[Job]:
        """Start a node's jobs."""
        jobs = self._begin(guest, [(kind, kind) for kind in (FILES, *LOCKS)], self.rest)
        for point in self._points:
            jobs += self._of_images(guest, point, self.images.begin(guest, point, self.rest))
        return jobs

    def begin_busy_image(self, guest: Guest, form: str) -> Job:
        """Start to fill a new image on the first volume, without a rest."""
        point = self._points[0]
        return self._of_images(guest, point, [self.images.begin_busy(guest, point, form)])[0]

    def _of_images(self, guest: Guest, point: str, ledgers: Iterable[Path]) -> list[Job]:
        jobs = [Job(guest, point, IMAGE, ledger) for ledger in ledgers]
        self.jobs += jobs
        return jobs

    def begin_busy_counters(self, guest: Guest, count: int) -> list[Job]:
        """Start counters that no other node uses. They never rest, so a failure finds some in each of their calls."""
        names = [f"busy{next(self._tags)}" for _ in range(count)]
        self._create(guest, names)
        return self._begin(guest, list(zip(itertools.cycle(LOCKS), names)), 0)

    def _begin(self, guest: Guest, kinds_and_names: Sequence[tuple[str, str]], rest: int) -> list[Job]:
        jobs, script = [], ""
        for point, (kind, name) in itertools.product(self._points, kinds_and_names):
            tag, file = f"job{next(self._tags)}", "" if kind == FILES else f"{point}/{name}"
            command = f"{self._counter} {file} {kind}" if file else f"{self._writer} {point} {tag}"
            script += f"{command} {rest} >/out/{tag} 2>&1 </dev/null &\n"
            jobs.append(Job(guest, point, kind, guest.out / tag, file))
        self.jobs += jobs
        guest.run(script).check()
        return jobs

    def end(self, guest: Guest, seconds: float) -> None:
        """Let a node's jobs finish their step, and end."""
        names = "-x 'writer|counter'"
        guest.run(f"pkill {names}; while pgrep -r R,S,D {names}; do sleep 0.2; done", seconds=seconds).check()
        self.images.end(guest)

    def promised(self, *kinds: str) -> int:
        """How many files or increments have been fsynced."""
        return sum(len(job.promises()) for job in self.jobs if job.kind in kinds)

    def damaged_files(self, reader: Guest, seconds: float, *, again: bool = False) -> list[str]:
        """Read the fsynced files that have not been checked yet, or all; those that are not as they were written."""
        damaged = []
        for point in self._points:
            due = {(point, name) for job in self._of(point, FILES) for name in job.promises()}
            due -= set() if again else self._checked
            names = "\n".join(sorted(name for _, name in due))
            done = reader.run([str(self._writer), point], text=names, seconds=seconds)
            if done.code != 1:
                done.check()
            damaged += [f"{point}/{line.removeprefix('E ')}" for line in done.out.splitlines()]
            self._checked |= due
        return damaged

    @property
    def commits(self) -> int:
        """How many a database has acknowledged. Only the busy site has one."""
        return 0

    def lost_commits(self, _reader: Guest, _seconds: float, *, again: bool = False) -> int:  # noqa: ARG002
        """How many of those are newly missing."""
        return 0

    @contextmanager
    def resting(self) -> Iterator[bool]:
        """Pause the jobs that only keep the paths full. Yields whether there are any."""
        yield False

    def doubled_increments(self) -> int:
        """How many were lost for certain. This needs no node."""
        return sum(len(values) - len(set(values)) for values in self._values().values())

    def lost_increments(self, reader: Guest, seconds: float) -> int:
        """Of all counters. They may be running: their output is read before the disk."""
        lost = 0
        for file, values in self._values().items():
            on_disk = reader.run(["cat", file], seconds=seconds).check()
            lost += lost_increments(values, int(on_disk) if on_disk.isdecimal() else 0)
        return lost

    def _values(self) -> dict[str, list[int]]:
        """The fsynced values of each counter."""
        values = defaultdict(list)
        for job in self.jobs:
            if job.file:
                values[job.file] += map(int, job.promises())
        return values

    def _of(self, point: str, kind: str) -> list[Job]:
        return [job for job in self.jobs if (job.point, job.kind) == (point, kind)]
