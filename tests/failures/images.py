"""The disk images of a series. Each has one writer, and is checked and deleted once that has ended or died."""

import itertools
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from tests.real.vm.images.image import KINDS, Image, Qemu, of_kind, template, whole_lines
from tests.real.vm.lab.guest import Guest

AS_ON_PROXMOX: Final = Qemu(cache="none", suite="trixie", forces=True)
"""Our plugin's defaults, with QEMU 10, the first to pass a guest's forced writes on."""
_MEGABYTES: Final = 8
_BUSY_MEGABYTES: Final = 256
_BUSY_REQUESTS: Final = 3000


class Images:
    """All of them.

    Args:
        qemu: how an image is opened.

    Attributes:
        flushed: how many flushed writes have been looked for.
        lost: how many of those were not there.
    """

    def __init__(self, qemu: Qemu) -> None:
        self.flushed = self.lost = 0
        self._qemu = qemu
        self._templates: dict[str, Image] = {}
        self._writers: dict[Image, Guest] = {}
        self._qcow2_kinds = itertools.cycle(reversed(KINDS[1:]))
        self._numbers = itertools.count()

    def prepare(self, guest: Guest, points: Iterable[str]) -> None:
        """Create the template that the clones of all nodes share."""
        for point in points:
            self._templates[point] = template(guest, f"{point}/template", _MEGABYTES, self._qemu)

    def begin(self, guest: Guest, point: str, rest: int) -> list[Path]:
        """Start to write to two images, and return the ledgers. One is raw, and one qcow2."""
        kinds = "raw", next(self._qcow2_kinds)
        paths = {kind: f"{point}/image{next(self._numbers)}.{kind}" for kind in kinds}
        images = [of_kind(kind, path, self._templates[point], _MEGABYTES) for kind, path in paths.items()]
        for image in images:
            image.qemu = self._qemu
        return [self._begin(guest, image, rest=rest) for image in images]

    def begin_busy(self, guest: Guest, point: str, form: str) -> Path:
        """Start to fill a large new image without a rest, and return the ledger."""
        image = Image.new(f"{point}/busy{next(self._numbers)}.{form}", form, _BUSY_MEGABYTES, self._qemu)
        # After a discard OCFS2's fsync commits the journal, which would hide that it does not after a direct write.
        return self._begin(guest, image, requests=_BUSY_REQUESTS, discards=form != "raw")

    def _begin(self, guest: Guest, image: Image, **how: int) -> Path:
        image.begin(guest, **how)
        self._writers[image] = guest
        return image.ledger

    def end(self, guest: Guest) -> None:
        """Have a node close its images."""
        own = [image for image, writer in [*self._writers.items()] if writer is guest]
        for step in (Image.stop, Image.wait):
            for image in own:
                step(image, guest)

    def damage(self, reader: Guest) -> list[str]:
        """What is wrong with those that have no writer any more."""
        found = []
        for image, writer in [*self._writers.items()]:
            has_died, lines = not writer.machine.lives(), whole_lines(image.ledger)
            if has_died or "END" in lines:
                if any(line.startswith("F ") for line in lines):  # until then not even the file is promised
                    found += image.damage(reader)
                del self._writers[image]
                self.flushed += image.flushed
                self.lost += image.lost
                reader.run(f"rm -f {image.path}").check()
        return found
