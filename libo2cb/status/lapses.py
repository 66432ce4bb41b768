"""The cures that one of our modules has to leave off with some kernel, although the module itself works there.

A loaded module lists them in its parameter `lapsed`. Its file has those that the build has found in the field `lapsed`,
and in each field `wants` a cure with a function of the filesystem without which that cure lapses.
"""

import os
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.config import STATE_DIR
from libo2cb.files import read_or_empty
from libo2cb.kernel import headers, module_files, safe_writes

RISKS: Final = {
    "ordered_data": "after a power loss, a file that was appended to or mapped can show the data of a deleted file",
    "direct_io": "a direct read can show the data of a deleted file, and fdatasync can lose a direct write",
}
"""What the filesystem does without each cure."""
WAIVERS: Path = STATE_DIR / "waived-cures"
"""It has an empty file for each cure whose lapse has been accepted on this node."""


class Lapse(NamedTuple):
    """A cure that is off with the running kernel, or with one that the next boot may choose."""

    fstype: str
    cure: str
    release: str

    @property
    def what(self) -> str:
        """The fact, and when it holds."""
        when = "" if self.release == os.uname().release else "after a reboot, "
        return f"{when}{safe_writes.name(self.fstype)} lacks its cure {self.cure} with the kernel {self.release}"

    @property
    def risk(self) -> str:
        """Its effect."""
        return f"on {self.fstype.upper()}, {RISKS.get(self.cure, 'a fault of the kernel can lose data')}"

    @property
    def what_and_risk(self) -> str:
        """Both in one sentence."""
        return f"{self.what}, so {self.risk}"

    @property
    def do(self) -> str:
        """The remedy, and the way to accept the risk."""
        waive = f"ocfs2_ctl waive cure_lapsed {self.fstype}"
        return f"use an earlier standard kernel until ocfs2-controld is updated; or accept that risk: {waive}"

    @property
    def waiver(self) -> Path:
        """The file by which it is accepted, with any kernel."""
        return WAIVERS / f"{self.fstype}-{self.cure}"

    @property
    def is_waived(self) -> bool:
        """Whether that file is there."""
        return os.path.lexists(self.waiver)


def of_filesystem(fstype: str) -> list[Lapse]:
    """Return each cure that is off now or after the next boot, once."""
    running = os.uname().release
    parameter = safe_writes.directory(fstype) / "parameters/lapsed"
    found: dict[str, Lapse] = {}
    for release in dict.fromkeys((running, *headers.boot_kernels(safe_writes.ROOT))):
        is_loaded = release == running and parameter.exists()
        for cure in read_or_empty(parameter).split(",") if is_loaded else _foreseen(fstype, release):
            found.setdefault(cure, Lapse(fstype, cure, release))
    return [lapse for lapse in found.values() if lapse.cure]


def _foreseen(fstype: str, release: str) -> list[str]:
    file = module_files.find(safe_writes.ROOT, release, safe_writes.name(fstype))
    fields = module_files.describe(file) if file else {}
    cures = ",".join(fields.get("lapsed", [])).split(",")
    filesystem = module_files.find(safe_writes.ROOT, release, fstype) if "wants" in fields else None
    if present := module_files.symbols(filesystem) if filesystem else set():
        for wanted in fields["wants"]:
            cure, _, functions = wanted.partition(":")
            if present.isdisjoint(functions.split("|")):
                cures.append(cure)
    return cures
