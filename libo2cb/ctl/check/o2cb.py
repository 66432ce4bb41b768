"""Checks the control volume and the fencing of the o2cb engine. The engine itself reports what it needs of O2CB."""

import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from libo2cb.config import Config
from libo2cb.engine.kinds import engine_kind
from libo2cb.fence.scsi.topology import names_reservations
from libo2cb.status.check_line import CheckLine, failed, note, passed
from libo2cb.volumes.fstab import FstabLine
from libo2cb.volumes.profile import advised_options

CONTROL_OPTIONS: Final = ("_netdev", "x-systemd.after=o2cb.service", "x-systemd.before=o2cb_controld.service")
"""The daemons keep the volume busy, so a shutdown has to stop them before it unmounts it."""
_OUR_UNITS: Final = re.compile(r"(?:ocfs2[-_]|o2cb_).*")
TESTED: Final = note(
    "engine",
    "the engine o2cb has been tested in virtual machines with Linux 6.1, and not on real hardware",
    "try a power loss before you rely on it; docs/internals/failures.md lists what was tested",
)
NO_RESERVATIONS: Final = (
    "reservations do not work with the engine o2cb: a reserved disk refuses the heartbeat of a node without a key,"
    " which resets that node, and a node gets its key only after it has mounted the control volume"
)
RELEASE_THE_DISKS: Final = 'follow "Releasing reserved disks" in o2cb.md'


def has_reservations(config: Config) -> bool:
    """Whether the file combines this engine with reservations, as the setups of earlier releases allowed."""
    return engine_kind(config.engine.kind).classic_volumes and any(map(names_reservations, config.fencing.device))


def control_line(fstab: Sequence[FstabLine], volume: Path) -> FstabLine | None:
    """The entry that mounts the control volume."""
    return next((line for line in fstab if Path(line.mount_point) == volume), None)


def check_control_volume(fstab: Sequence[FstabLine], volume: Path) -> Iterator[CheckLine]:
    """Whether a boot mounts it before the daemons start. Pure."""
    line = control_line(fstab, volume)
    if line is None:
        what = f"/etc/fstab does not mount the control volume {volume}, so the daemons would wait for it after a boot"
        yield failed("fstab", what, "ocfs2_ctl setup o2cb DEVICE")
    elif any(map(_OUR_UNITS.fullmatch, line.named_units)):
        what = f"{line.origin}: the control volume waits for the daemons, which wait for it"
        yield failed("fstab", what, _advice(line))
    elif "noauto" in line.options or not set(CONTROL_OPTIONS) <= set(line.options):
        what = f"{line.origin}: the control volume would not be mounted for as long as the daemons run"
        yield failed("fstab", what, _advice(line))
    else:
        yield passed("fstab", f"the control volume {volume} is mounted after O2CB, and before the daemons")


def _advice(line: FstabLine) -> str:
    return f"use the options {advised_options(','.join(CONTROL_OPTIONS), line, ('noauto', *line.naming(_OUR_UNITS)))}"
