"""The cluster volumes on a DRBD device whose two copies can diverge, and the words for that.

The setup and a writable mount are refused on such a device. Nothing that is mounted is unmounted.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.config import Config
from libo2cb.kernel.disks import drbd
from libo2cb.volumes import table
from libo2cb.volumes.fstab import FstabLine
from libo2cb.volumes.served import has_other_stack, is_exposed

MANUAL: Final = "/usr/share/doc/ocfs2-controld/docs/storage.md"
RISK: Final = "If DRBD's link fails, each node goes on with its own copy, and one copy has to be discarded"


class Divergence(NamedTuple):
    """Why the copies of a DRBD resource can diverge, and the remedy."""

    why: str
    do: str

    @property
    def after_reboot(self) -> str:
        """The cause, and what it means for a reboot."""
        return f"{self.why}, so after a reboot its volumes could not be mounted writable"


def of_device(device: Path, *, or_after_reboot: bool = False) -> list[Divergence]:
    """Judge each DRBD resource below a device in sysfs. Blocks if there is one."""
    return of_resources(filter(None, map(drbd.resource_of, drbd.below(device))), or_after_reboot=or_after_reboot)


def of_resources(resources: Iterable[drbd.Resource], *, or_after_reboot: bool) -> list[Divergence]:
    """Judge each of them.

    Args:
        or_after_reboot: also judge the configuration, from which the next boot takes the settings.
    """
    found = []
    for resource in resources:
        is_configured_badly = resource.configured is not None and resource.configured.goes_on_alone
        if resource.running.goes_on_alone:
            subject = f"the DRBD resource {resource.name}"
        elif or_after_reboot and is_configured_badly:
            subject = f"the configuration of the DRBD resource {resource.name}"
        else:
            continue
        why = f"{subject} allows two primaries, with neither `fencing {drbd.STONITH}` nor DRBD's quorum"
        do = (
            f"on each of its nodes, give it `fencing {drbd.STONITH}` and the fence-peer handler that {MANUAL} shows,"
            " and run `drbdadm adjust` for it"
        )
        found.append(Divergence(why, do))
    return found


def of_volumes(config: Config, volumes: Iterable[FstabLine]) -> list[Divergence]:
    """Judge, for now and for the next boot, the resources below those volumes that our daemons serve writable."""
    found: list[Divergence] = []
    for volume in volumes:
        device = table.device_of(volume.source)
        if device is None or not drbd.below(device):
            continue
        if is_exposed(config, volume) and not has_other_stack(config, volume.meant_type):
            found += of_device(device, or_after_reboot=True)
    return list(dict.fromkeys(found))
