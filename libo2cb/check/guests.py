"""Checks that a shutdown keeps the volumes mounted until this node's guests and containers have stopped."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from libo2cb.status.check_line import CheckLine, note
from libo2cb.volumes.fstab import CLUSTER_UNIT, GUESTS_TARGET, OUTLAST_GUESTS, FstabLine
from libo2cb.volumes.table import with_dependents

_MANAGERS: Final = (
    "pve-guests.service",
    "libvirt-guests.service",
    "docker.service",
    "snap.docker.dockerd.service",
    "podman-restart.service",
)
"""Units that ocfs2-users.target is ordered before. Each shows that its program is installed."""
_UNIT_DIRECTORIES: Final = ("etc/systemd/system", "lib/systemd/system", "usr/lib/systemd/system")


def check_guest_order(table: Sequence[FstabLine], root: Path = Path("/")) -> Iterator[CheckLine]:
    """Yield a note for each volume, and each mount that depends on one, that systemd would unmount under the guests."""
    if not _has_guests(root):
        return
    for line in with_dependents(table, _waits_for_cluster):
        if GUESTS_TARGET in line.values("x-systemd.before"):
            continue
        what = (
            f"a shutdown unmounts {line.mount_point} before the guests have stopped, unless one has a file open there"
        )
        setting = f"Before={GUESTS_TARGET} under [Unit]" if line.unit else f"the option {OUTLAST_GUESTS}"
        yield note("fstab", f"{line.origin}: {what}", f"add {setting}, then: systemctl daemon-reload")


def _waits_for_cluster(line: FstabLine) -> bool:
    return CLUSTER_UNIT in line.required_units or bool(line.started_groups)


def _has_guests(root: Path) -> bool:
    return any((root / directory / unit).exists() for directory in _UNIT_DIRECTORIES for unit in _MANAGERS)
