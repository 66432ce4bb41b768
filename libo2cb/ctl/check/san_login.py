"""Whether a node needs san-login.service, and lacks it. For `check` and `setup volume`."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.kernel.disks import block
from libo2cb.programs import run_program
from libo2cb.status.check_line import CheckLine, note

UNIT: Final = "san-login.service"
ENABLE: Final = ("systemctl", "enable", "--now", UNIT)
_SECONDS: Final = 30.0


def is_lacking(devices: Iterable[Path]) -> bool:
    """Whether one of these devices in sysfs needs a login that no boot would repeat. A masked unit is not wanted."""
    if any(_needs_login(leaf) for device in devices for leaf in block.leaves(device)):
        with suppress(OSError):
            state = run_program(("systemctl", "is-enabled", UNIT), _SECONDS).stdout.strip()
            return state in {"disabled", "enabled-runtime"}
    return False


def _needs_login(disk: Path) -> bool:
    """Whether a disk is reached by iSCSI, or by NVMe over TCP."""
    return any((parent / "iscsi_session").is_dir() for parent in disk.parents) or bool(tcp_controllers(disk))


def tcp_controllers(disk: Path) -> list[Path]:
    """The controllers through which a disk is reached by NVMe over TCP."""
    # With NVMe's own multipath, `device` is the subsystem, which has a link to each controller.
    controllers = (disk / "device", *disk.glob("device/nvme*"))
    return [controller for controller in controllers if block.attribute(controller, "transport") == "tcp"]


def check_san_login(paths: Iterable[str]) -> Iterator[CheckLine]:
    """A note if the volumes on these devices would stay away after a boot at which the array is late."""
    if is_lacking(filter(None, map(block.in_sysfs, paths))):
        what = f"{UNIT} is not enabled, so this node mounts nothing if the array starts later, as after a power cut"
        yield note("volumes", what, f"{' '.join(ENABLE)}; if something else repeats the login, mask the unit")
