"""Notes where the administrator's files name a shared disk by a name that may be another disk's after a boot."""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress

from libo2cb.config import ConfigError, Fencing, system_files
from libo2cb.ctl.check import fence_disks
from libo2cb.kernel.disks.disk_names import is_unstable, stable_path
from libo2cb.status.check_line import CheckLine, note
from libo2cb.volumes.fstab import FstabLine


def check_disk_names(fencing: Fencing, entries: Iterable[FstabLine]) -> Iterator[CheckLine]:
    """A line for each name like /dev/sdb in fstab, a mount unit, controld.toml or sbd's settings."""
    for entry in (entry for entry in entries if entry.is_cluster_volume):
        yield from _notes("fstab", entry.origin, [entry.source], "UUID=, as blkid shows it")
    named = (dict(table.options).get(option, "") for table in fencing.device for option in ("devices", "device"))
    yield from _notes("fencing", "controld.toml", re.split(r"[,;\s]+", " ".join(named)))
    if any(table.is_sbd for table in fencing.device):
        with suppress(ConfigError):  # check_fence_disks reports that
            assignments = system_files.systemd_assignments(system_files.read(fence_disks.SBD_ENVIRONMENT))
            if disks := system_files.systemd_values(assignments).get("SBD_DEVICE"):
                yield from _notes("fencing", str(fence_disks.SBD_ENVIRONMENT), re.split(r"[;\s]+", disks.value))


def _notes(topic: str, where: str, paths: Iterable[str], otherwise: str = "") -> Iterator[CheckLine]:
    for path in filter(is_unstable, dict.fromkeys(paths)):
        stable = stable_path(path)
        if stable != path:
            do = f"if it is the right disk now, write {stable}"
        else:
            do = f"write {otherwise or 'its link in /dev/disk/by-id; a virtual disk needs a serial number for that'}"
        yield note(topic, f"{where} names {path}, which may be another disk after a boot or on another node", do)
