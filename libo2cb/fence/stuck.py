"""Where timeouts.stuck applies, and the least value that outlasts a failover of the disks' paths."""

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from libo2cb.config import Fencing
from libo2cb.fence.methods import method_for
from libo2cb.fence.scsi.multipath import maps
from libo2cb.kernel import block

ADVISED_SECONDS: Final = 60
MAX_SECONDS: Final = 86400
MARGIN_SECONDS: Final = 15
"""For multipathd's next check of the paths, and for the first I/O on the new one."""
_NVME_TIMEOUT: Final = Path("/sys/module/nvme_core/parameters")


def fences_members(fencing: Fencing) -> bool:
    """Whether the method acts on a running node without an operator. O2CB's heartbeat only waits for a reset."""
    return fencing.mode == "command" and not method_for(fencing).description.heartbeat


def advised_seconds(disks: Iterable[str]) -> int:
    """The least timeouts.stuck for volumes on these devices."""
    devices = filter(None, map(block.in_sysfs, disks))
    failover = max(map(failover_seconds, devices), default=0)
    return min(MAX_SECONDS, max(ADVISED_SECONDS, failover + MARGIN_SECONDS))


def failover_seconds(device: Path) -> int:
    """For how long the kernel may hold I/O on a dead path: until a command times out, and the transport gives up.

    A single path counts too, since an array can move its address to another controller within that time.
    """
    paths = {leaf for each in (device, *maps(device)) for leaf in block.leaves(each)}
    return max(_command_seconds(path) + _transport_seconds(path) for path in paths)


def _command_seconds(path: Path) -> int:
    return _number(_NVME_TIMEOUT, "io_timeout") if path.name.startswith("nvme") else _number(path, "device/timeout")


def _transport_seconds(path: Path) -> int:
    for parent in path.parents:
        if (session := parent / "iscsi_session" / parent.name).is_dir():
            return _number(session, "recovery_tmo")
        if (port := parent / "fc_remote_ports" / parent.name).is_dir():
            is_fast = block.attribute(port, "fast_io_fail_tmo").isdecimal()
            return _number(port, "fast_io_fail_tmo" if is_fast else "dev_loss_tmo")
    return 0


def _number(directory: Path, name: str) -> int:
    text = block.attribute(directory, name)
    return int(text) if text.isdecimal() else 0
