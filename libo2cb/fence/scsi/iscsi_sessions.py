"""This node's iSCSI sessions, as sysfs shows them."""

import hashlib
import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.fence.scsi.iscsi_wait import session_of
from libo2cb.kernel.disks import block
from protocol.reservations import Session

_BOOT_FILES: Final = (
    "run/initramfs/open-iscsi.interface",
    "etc/iscsi/iscsi.initramfs",
    "sys/firmware/ibft",
    "sys/firmware/iscsi_boot*",
)
_BOOT_OPTION: Final = re.compile(r"(?i)(^|\s)(iscsi_(auto|target_\w+)|rd\.iscsi\.|(net)?root=iscsi:)")


def text(directory: Path, name: str) -> str:
    """An attribute of a session or a connection; empty if it is not set."""
    value = block.attribute(directory, name)
    return "" if value == "(null)" else value


def find(root: Path = Path("/")) -> dict[Session, Path]:
    """All sessions, each with its directory. One that has not logged in yet is left out."""
    found = {}
    for directory in sorted((root / "sys/class/iscsi_session").glob("session*")):
        initiator, target, group = (text(directory, name) for name in ("initiatorname", "targetname", "tpgt"))
        if initiator and target and group.isdecimal():
            user = text(directory, "username")
            digest = hashlib.sha256(user.encode()).hexdigest()[:8] if user else ""
            number = int(directory.name.removeprefix("session"))
            found[Session(initiator, target, int(group), number, digest)] = directory
    return found


def mark_of_secret(directory: Path) -> str:
    """Sixteen bits that tell two CHAP secrets apart, and are too few to find one; empty without CHAP."""
    secret = text(directory, "password")
    return hashlib.sha256(f"ocfs2-controld:{secret}".encode()).hexdigest()[:4] if secret else ""


def is_logged_in(directory: Path) -> bool:
    """Whether the target has answered the last login of this session, and its connection has not failed since."""
    return text(directory, "state") == "LOGGED_IN"


def portal(directory: Path) -> str:
    """The address and port of a session's target; empty if the session has gone."""
    for connection in directory.glob("device/connection*/iscsi_connection/*"):
        for prefix in ("", "persistent_"):  # the first is known only while it is connected
            address, port = text(connection, f"{prefix}address"), text(connection, f"{prefix}port")
            if address and port:
                return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
    return ""


def identities(directory: Path) -> set[str]:
    """The world-wide identifiers of a session's disks. The kernel keeps them while the connection is down."""
    return {block.attribute(unit, "wwid") for unit in directory.glob("device/target*/*:*")} - {""}


def of_paths(paths: Iterable[str]) -> list[Path | None]:
    """The directory of the session of each of these paths to a disk; None for one that is not iSCSI."""
    devices = map(block.in_sysfs, paths)
    return [session_of(device) if device else None for device in devices]


def boots_from_iscsi(root: Path = Path("/")) -> bool:
    """Whether the firmware or the initramfs logs in, or the system lies on an iSCSI disk."""
    if any(any(root.glob(pattern)) for pattern in _BOOT_FILES):
        return True
    if _BOOT_OPTION.search(block.attribute(root, "proc/cmdline")):
        return True
    for directory in (root, root / "usr"):
        with suppress(OSError):
            if any(map(session_of, block.leaves(block.by_number(directory.stat().st_dev)))):
                return True
    return False
