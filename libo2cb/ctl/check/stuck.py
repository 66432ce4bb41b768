"""Whether timeouts.stuck takes effect, and outlasts a failover of the disks' paths."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from libo2cb.config import Config, ConfigError
from libo2cb.config.scope import why_unused
from libo2cb.ctl.check import volumes
from libo2cb.fence.method import USE_AGENTS
from libo2cb.fence.scsi.disk import named_disks
from libo2cb.fence.stuck import MAX_SECONDS, advised_seconds, fences_members
from libo2cb.kernel.mounts import parse_mountinfo
from libo2cb.status.check_line import CheckLine, note, passed
from libo2cb.volumes.fstab import CLUSTER_TYPES
from libo2cb.volumes.table import read_table


def advised_here(disks: Iterable[str] = ()) -> int:
    """The least timeouts.stuck for these disks, and for the volumes that are mounted or in fstab. It reads no disk."""
    return advised_seconds([*disks, *volume_devices()])


def volume_devices() -> list[str]:
    """The devices of the volumes that are mounted or in fstab."""
    devices: list[str] = []
    with suppress(OSError):
        devices += (mount.source for mount in parse_mountinfo(Path("/proc/self/mountinfo").read_bytes(), CLUSTER_TYPES))
    with suppress(ConfigError):
        devices += volumes.fstab_devices(line for line in read_table() if line.is_cluster_volume)
    return devices


def check_stuck(config: Config) -> Iterator[CheckLine]:
    """One line on whether `timeouts.stuck` can work as it is set; none if it is unset or has no effect."""
    seconds = config.timeouts.stuck
    if seconds is None or why_unused(config, "timeouts.stuck"):
        return
    least = advised_here(disk for table in config.fencing.device for disk in named_disks(dict(table.options)))
    if not fences_members(config.fencing):
        do = f"remove it, or {USE_AGENTS}" if config.engine.volume else "ocfs2_ctl fence setup --help"
        yield note("fencing", "timeouts.stuck has no effect without a fence device", do)
    elif seconds < least:
        what = f"timeouts.stuck is {seconds:g} s, so a node may be fenced while its storage paths fail over"
        yield note("fencing", what, f"set it to at least {least} on all nodes, then: ocfs2_ctl replace")
    elif seconds >= MAX_SECONDS > least:
        what = "timeouts.stuck is a whole day, and a node that has lost its disks hangs the others for that long"
        yield note("fencing", what, f"set it to {least} on all nodes, then: ocfs2_ctl replace")
    else:
        yield passed(
            "fencing", f"if a single node loses its disks or the DLM's network, it is fenced after {seconds:g} s"
        )
