"""Whether a volume is shared and writable, and whether our daemons serve it or another cluster stack does."""

from contextlib import suppress
from pathlib import Path

from libo2cb.config import Config
from libo2cb.drivers import traits
from libo2cb.engine.kinds import engine_kind
from libo2cb.kernel import safe_writes
from libo2cb.kernel.tasks import procfs
from libo2cb.kernel.tasks.processes import program_name
from libo2cb.volumes.fstab import FstabLine


def is_exposed(config: Config, volume: FstabLine) -> bool:
    """Whether a volume is shared, writable, and holds the site's data."""
    # The kernel shows a volume for a single node in this way.
    is_local = "heartbeat=none" in volume.options and not volume.values("cluster_stack")
    return not (volume.is_read_only or volume.lockless or is_local or is_control_volume(config, volume.mount_point))


def is_control_volume(config: Config, mount_point: str) -> bool:
    """Whether O2CB's control volume is there. GFS2 and LVM depend on it, and have to work without OCFS2's module."""
    return Path(mount_point) == config.engine.volume


def has_other_stack(config: Config, fstype: str) -> bool:
    """Whether the volumes of this type are served by O2CB or dlm_controld, whose mounts are not ours to refuse."""
    if not traits(config.kernel.driver).lockspaces:
        return fstype == "gfs2"  # the other drivers serve only OCFS2, one of them beside dlm_controld
    if fstype == "ocfs2":
        is_o2cb_online = any(safe_writes.ROOT.glob("sys/kernel/config/cluster/*/node"))
        if is_o2cb_online or engine_kind(config.engine.kind).classic_volumes:
            return True
    return _runs_dlm_controld()


def _runs_dlm_controld() -> bool:
    """Whether root runs it. Any user can give a process that name, and would so let mounts go on without a module."""
    for pid in procfs.pids():
        with suppress(OSError):
            if program_name(pid) == "dlm_controld" and b"\nUid:\t0\t" in (procfs.PROC / f"{pid}/status").read_bytes():
                return True
    return False
