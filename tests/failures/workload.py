"""What runs on every volume of every node: a writer of fsynced files, and a counter for each kind of lock.

Their output is on the host, so the record of what was fsynced outlives their node.
"""

import itertools
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.real.vm.lab import cache, writers
from tests.real.vm.lab.guest import Guest

LOCKS: Final = ("posix", "flock")
FILES: Final = "files"


@dataclass(frozen=True, slots=True)
class Job:
    """One process.

    Attributes:
        guest: where it runs.
        point: its volume's mount point.
        kind: FILES, or one of LOCKS.
        log: its output.
    """

    guest: Guest
    point: str
    kind: str
    log: Path

    def lines(self) -> list[str]:
        """The whole lines of its output."""
        return self.log.read_text().split("\n")[:-1] if self.log.exists() else []

    def promises(self) -> list[str]:
        """The names of the files, or the values of the counter, that it has fsynced."""
        return [line.split()[1] for line in self.lines() if line.startswith(("F ", "C "))]

    def errors(self) -> list[str]:
        """What has ended it."""
        return [line for line in self.lines() if not line.startswith(("F ", "C ", "END"))]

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
    """

    def __init__(self, points: Sequence[str], rest: int) -> None:
        self.jobs: list[Job] = []
        self._points = points
        self._rest = rest
        self._tags = itertools.count()
        self._checked: set[tuple[str, str]] = set()
        self._writer = cache.program(Path(writers.__file__).with_name("writer.c"))
        self._counter = cache.program(Path(__file__).with_name("counter.c"))

    def prepare(self, guest: Guest) -> None:
        """Create the shared files. If two nodes did that at once, OCFS2 could give one of them EEXIST."""
        files = (f"{point}/{name}" for point in self._points for name in (*LOCKS, "common"))
        guest.run(f"touch {' '.join(files)} && sync").check()

    def begin(self, guest: Guest) -> list[Job]:
        """Start a node's jobs."""
        jobs, script = [], ""
        for point, kind in itertools.product(self._points, (FILES, *LOCKS)):
            tag = f"job{next(self._tags)}"
            command = f"{self._writer} {point} {tag}" if kind == FILES else f"{self._counter} {point}/{kind} {kind}"
            script += f"{command} {self._rest} >/out/{tag} 2>&1 </dev/null &\n"
            jobs.append(Job(guest, point, kind, guest.out / tag))
        self.jobs += jobs
        guest.run(script).check()
        return jobs

    @staticmethod
    def end(guest: Guest, seconds: float) -> None:
        """Let a node's jobs finish their step, and end."""
        names = "-x 'writer|counter'"
        guest.run(f"pkill {names}; while pgrep -r R,S,D {names}; do sleep 0.2; done", seconds=seconds).check()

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

    def doubled_increments(self) -> int:
        """How many were lost for certain. This needs no node."""
        counters = (self._values(point, kind) for point, kind in itertools.product(self._points, LOCKS))
        return sum(len(values) - len(set(values)) for values in counters)

    def lost_increments(self, reader: Guest, seconds: float) -> int:
        """Of all counters. They may be running: their output is read before the disk."""
        lost = 0
        for point, kind in itertools.product(self._points, LOCKS):
            values = self._values(point, kind)
            on_disk = reader.run(["cat", f"{point}/{kind}"], seconds=seconds).check()
            lost += lost_increments(values, int(on_disk) if on_disk.isdecimal() else 0)
        return lost

    def _values(self, point: str, kind: str) -> list[int]:
        return [int(value) for job in self._of(point, kind) for value in job.promises()]

    def _of(self, point: str, kind: str) -> list[Job]:
        return [job for job in self.jobs if (job.point, job.kind) == (point, kind)]
