"""The disks to which the answer in fencing.cache_survives applies on this node."""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from libo2cb.config import Fencing
from libo2cb.fence import shared_disk
from libo2cb.fence.scsi import array, multipath
from libo2cb.fence.scsi.disk import named_disks
from libo2cb.fence.scsi.topology import names_reservations
from libo2cb.kernel.disks import block
from libo2cb.volumes import table
from libo2cb.volumes.write_cache import volatile_cache
from protocol.array_outage import DETECTION_SECONDS, RESET_SECONDS

MAX_DETECTION_SECONDS: Final = RESET_SECONDS - 5
"""By then a dead path must be noticed, and a failover to a path on standby must have begun.

The rest of the time is for that failover, or for asking the other nodes whether the array runs.
"""


def cached_array_disks(device: Path) -> list[Path]:
    """The disks under a device whose outage resets a node, unless their cache is said to survive a crash."""
    return list(filter(volatile_cache, array.waiting_disks(device)))


def fence_disks(fencing: Fencing) -> Iterator[str]:
    """The names of the disks that have reservations."""
    for device in filter(names_reservations, fencing.device):
        yield from named_disks(dict(device.options))


def already_set_up(fencing: Fencing) -> list[Path]:
    """The whole disks that report a cache, and are fence disks or hold a volume of this node.

    Raises:
        ConfigError: fstab cannot be read.
    """
    devices = list(map(block.in_sysfs, fence_disks(fencing)))
    for entry in (*table.read_table(), *table.mounted().values()):
        if entry.is_cluster_volume:
            devices.append(table.device_of(entry.source))
    found: set[Path] = set()
    for device in filter(None, devices):
        found.update(filter(volatile_cache, multipath.units(device)))
    return sorted(found)


def of_shared_groups() -> list[Path]:
    """The `cached_array_disks` of the active logical volumes in the shared groups that this node has started."""
    found: set[Path] = set()
    for device in shared_disk.shared_logical_volumes():
        found.update(cached_array_disks(device))
    return sorted(found)


def unprotected_neighbours(disk: Path, protected: Iterable[Path]) -> list[Path]:
    """The disks with a cache that would wait for the array together with this one, and for which no node resets."""
    return sorted(set(filter(volatile_cache, array.share_the_wait(disk))).difference(protected))


def late_detection(disks: Iterable[Path]) -> tuple[str, str] | None:
    """Why a dead path of one of these disks would be noticed too late, and what to do; None if in time."""
    for disk in disks:
        found = array.detection(disk)
        if found.seconds > MAX_DETECTION_SECONDS:
            why = (
                f"{block.title(disk)} reports a volatile write cache, and {found.cause}. So this node would not reset"
                f" itself within {RESET_SECONDS} s of a crash of the array, and could go on without the lost writes"
            )
            return why, found.remedy
        if found.seconds + (delay := array.failover_delay(disk)) > MAX_DETECTION_SECONDS:
            return _late_failover(disk, found, delay)
    return None


def _late_failover(disk: Path, found: array.Detection, delay: int) -> tuple[str, str]:
    why = (
        f"{block.title(disk)} reports a volatile write cache, and has paths on standby. A failover to them would begin"
        f" only after {found.seconds + delay:g} s: {found.seconds:g} s to notice a dead path, and {delay} s for"
        f" multipath's fast_io_fail_tmo. So this node would reset itself after {RESET_SECONDS} s, before it has ended"
    )
    remedies = [found.remedy] if found.seconds > DETECTION_SECONDS else []
    if DETECTION_SECONDS + delay > MAX_DETECTION_SECONDS or not remedies:
        remedies.insert(0, "set fast_io_fail_tmo to 5 in /etc/multipath.conf, and run `multipathd reconfigure`")
    return why, "; and ".join(remedies)
