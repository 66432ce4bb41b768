"""An image on a shared volume, with the ledgers of all who have written to it.

image = Image("/srv/vm/disk", "qcow2")
image.create(guest, 64)
image.write(guest, 1000)
assert not image.damage(other_guest)
"""

import itertools
import shlex
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self

from tests.real.vm.images.expected import LEDGER_WORDS, Expected, lost_writes
from tests.real.vm.lab import cache
from tests.real.vm.lab.guest import Guest

SECONDS: Final = 600.0
KINDS: Final = ("raw", "qcow2", "snapshot", "clone")
_USER: Final = shlex.join((sys.executable, "-IS", str(Path(__file__).with_name("disk_user.py"))))
_MOST_REQUESTS: Final = 1 << 20
"""Of one writer. No number is used twice, so the data of a deleted image cannot pass for another's."""
_LEAKS_ONLY: Final = 3
"""An exit code of `qemu-img check`. A power loss may leave clusters that nothing uses."""
_SESSIONS: Final = itertools.count(1)


@dataclass(frozen=True, slots=True)
class Qemu:
    """Which QEMU runs, and how it opens an image. The defaults are the safe settings of docs/images.md.

    Attributes:
        suite: the release of Debian that it is from; "" for this machine's.
        forces: its guest also sends forced writes (FUA), and several requests into one cluster at once.
    """

    cache: str = "writeback"
    aio: str = "io_uring"
    suite: str = ""
    forces: bool = False

    def program(self, name: str) -> str:
        """The command for a program of qemu-utils."""
        return cache.command_in(cache.with_dependencies(self.suite, "qemu-utils"), name) if self.suite else name


RECOMMENDED: Final = Qemu()
AS_GUESTS_DO: Final = tuple(Qemu(cache=mode, suite="trixie", forces=True) for mode in ("writeback", "none"))
"""The defaults of libvirt and of Proxmox VE, with QEMU 10, the first to pass a guest's forced writes on."""


def whole_lines(ledger: Path) -> list[str]:
    """A power loss may have cut the last one short."""
    return ledger.read_text().split("\n")[:-1] if ledger.exists() else []


class Image:
    """One file, of the format raw or qcow2. Its next writer first runs the commands that create or change it.

    Attributes:
        lost: how many flushed writes `damage` has missed so far.
        ledger: that of its last writer.
    """

    ledger: Path

    def __init__(self, path: str, form: str, qemu: Qemu, blocks: dict[int, int]) -> None:
        self.path, self.form, self.qemu = path, form, qemu
        self.lost = 0
        self._expected = Expected(blocks)
        self._blocks = blocks
        self._snapshot: dict[int, int] | None = None
        self._unchecked: list[Path] = []
        self._commands: list[str] = []

    @classmethod
    def new(cls, path: str, form: str, megabytes: int, qemu: Qemu = RECOMMENDED) -> Self:
        """Without preallocation, as the plugin for Proxmox VE has it."""
        return cls(path, form, qemu, {})._after(f"create -q -f {form} {path} {megabytes}M")

    def linked_clone(self, path: str) -> "Image":
        """This image must get no further write."""
        return self._copy(path)._after(f"create -q -f qcow2 -F {self.form} -b {self.path} {path}")

    def full_clone(self, path: str) -> "Image":
        """A copy in the format qcow2."""
        return self._copy(path)._after(f"convert -f {self.form} -O qcow2 {self.path} {path}")

    def _copy(self, path: str) -> "Image":
        assert not self._unchecked
        return Image(path, "qcow2", self.qemu, self._blocks)

    def with_snapshot(self) -> Self:
        """Take an internal one of qcow2, in place of an earlier one."""
        assert not self._unchecked
        if self._snapshot is not None:
            self._after(f"snapshot -d kept {self.path}")
        self._snapshot = self._blocks
        return self._after(f"snapshot -c kept {self.path}")

    def _after(self, words: str) -> Self:
        self._commands += [f"{self.qemu.program('qemu-img')} {words}", f"sync {self.path}"]
        return self

    def create(self, guest: Guest) -> None:
        """Run those commands now, for a writer of another sort."""
        script, self._commands = " && ".join(self._commands), []
        guest.run(script, seconds=SECONDS).check()

    @property
    def flushed(self) -> int:
        """How many flushed writes `damage` has looked for so far."""
        return self._expected.flushed

    def begin(self, guest: Guest, requests: int = _MOST_REQUESTS, rest: int = 0, *, discards: bool = True) -> None:
        """Start a writer. See disk_user.py for the arguments."""
        session = next(_SESSIONS)
        self.add_ledger(guest.out / f"ledger{session}")
        server = self._server(f"--cache={self.qemu.cache} --aio={self.qemu.aio} --discard=unmap")
        writer = f"{_USER} write {session * _MOST_REQUESTS} {requests} {rest} /run/{self.ledger.name}.stop {server}"
        writer = ("" if discards else "DISCARDS=no ") + ("FORCES=yes " if self.qemu.forces else "") + writer
        script, self._commands = " && ".join((*self._commands, writer)), []
        guest.run(f"{{ {script} || echo E exit $?; }} >>/out/{self.ledger.name} 2>&1 </dev/null &").check()

    def stop(self, guest: Guest) -> None:
        """Tell the writer to close the image."""
        guest.run(f"touch /run/{self.ledger.name}.stop").check()

    def wait(self, guest: Guest) -> list[str]:
        """Wait for the writer's end, and return its errors."""
        ended = f"tail -n 1 /out/{self.ledger.name} | grep -qE '^(END|E exit)'"
        guest.run(f"until {ended}; do sleep 0.5; done", seconds=SECONDS).check()
        return [line for line in whole_lines(self.ledger) if not line.startswith(LEDGER_WORDS)]

    def write(self, guest: Guest, requests: int) -> None:
        """Send so many requests, and close the image."""
        self.begin(guest, requests)
        assert not (errors := self.wait(guest)), errors

    def add_ledger(self, ledger: Path) -> None:
        """That of the next writer."""
        self.ledger = ledger
        self._unchecked.append(ledger)

    def _server(self, options: str) -> str:
        return f"{self.qemu.program('qemu-nbd')} -f {self.form} {options} {self.path}"

    def damage(self, reader: Guest) -> list[str]:
        """Read all of it and of its snapshot from the disk, while nobody writes. Return what is newly wrong."""
        while self._unchecked:
            self._expected.record(whole_lines(self._unchecked.pop(0)))
        self._blocks = self._read(reader, "")
        found = []
        if wrong := self._expected.wrong(self._blocks):
            self.lost += lost_writes(wrong)
            found.append(f"{lost_writes(wrong)} flushed writes are lost, and {len(wrong)} blocks wrong: {wrong[0]}")
        self._expected.restart(self._blocks)
        if self._snapshot is not None and self._read(reader, "--load-snapshot=kept") != self._snapshot:
            found.append("its snapshot has changed")
        if self.form == "qcow2":
            done = reader.run(f"{self.qemu.program('qemu-img')} check -T none {self.path}", seconds=SECONDS)
            if done.code not in {0, _LEAKS_ONLY}:
                found.append(f"qemu-img check: {done.out[:300]}")
        return [f"{self.path}: {text}" for text in found]

    def _read(self, reader: Guest, options: str) -> dict[int, int]:
        result = reader.out / f"blocks{next(_SESSIONS)}"
        server = self._server(f"--read-only --cache=none {options}")
        reader.run(f"{_USER} read {server} >/out/{result.name}", seconds=SECONDS).check()
        blocks = dict(map(int, line.split()) for line in result.read_text().splitlines())
        result.unlink()
        return blocks


def template(guest: Guest, path: str, megabytes: int, qemu: Qemu = RECOMMENDED) -> Image:
    """A qcow2 image from which others can be cloned. It has data in about a fifth of its clusters."""
    image = Image.new(path, "qcow2", megabytes, qemu)
    image.write(guest, 4 * megabytes)
    assert not (damage := image.damage(guest)), damage
    return image


def of_kind(kind: str, path: str, base: Image, megabytes: int) -> Image:
    """A new image of one of the KINDS. A clone has the size of its base."""
    if kind == "snapshot":
        return base.full_clone(path).with_snapshot()
    return base.linked_clone(path) if kind == "clone" else Image.new(path, kind, megabytes, base.qemu)


def one_of_each(guest: Guest, folder: str, megabytes: int, qemu: Qemu = RECOMMENDED) -> list[Image]:
    """New images of all KINDS."""
    base = template(guest, f"{folder}/base", megabytes, qemu)
    return [of_kind(kind, f"{folder}/{kind}", base, megabytes) for kind in KINDS]
