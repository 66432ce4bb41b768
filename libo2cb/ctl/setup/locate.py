"""Finds the device that `setup volume` is given, and the other volumes that this node can see."""

import asyncio
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cache, cached_property

from libo2cb.command.common import Failure, print_stderr
from libo2cb.ctl.check import volumes
from libo2cb.ctl.parser import COMMAND
from libo2cb.ctl.setup.changes import Command, CommandFailed
from libo2cb.errors import O2cbError
from libo2cb.human import listed
from libo2cb.kernel.disks import silent_disks
from libo2cb.volumes import fstab, lvm
from libo2cb.volumes.index import Volume, tag_of, tags_of
from libo2cb.volumes.lvm import Content, LogicalVolume


@cache
def name_silent_disks() -> list[str]:
    """Find the devices that do not answer, and tell the operator, once. Call this before LVM reads all disks."""
    silent = silent_disks.among(volumes.block_devices())
    for path in silent:
        print_stderr(COMMAND, f"{path} does not answer, and is left out: {silent_disks.REMEDY}")
    return silent


class Storage:
    """This node's disks and logical volumes. They are read once, when they are first needed."""

    @cached_property
    def logical_volumes(self) -> Sequence[LogicalVolume]:
        """Those of the shared volume groups."""
        name_silent_disks()
        with suppress(Failure):  # a plain disk needs no LVM, whether that is missing or in trouble
            return [each for each in lvm.logical_volumes() if each.in_shared_group]
        return ()

    @cached_property
    def volumes(self) -> dict[str, Volume]:
        """The OCFS2 and GFS2 volumes, by one path of each device. Those on inactive logical volumes are included."""
        name_silent_disks()
        seen = asyncio.run(volumes.read_all(volumes.block_devices()))
        found = {path: it for path, it in seen.items() if isinstance(it, Volume)}
        for each in (each for each in self.logical_volumes if not each.active):
            with suppress(Failure):
                if volume := each.content().volume:
                    found[f"/dev/{each.full_name}"] = volume
        return found

    def path_of(self, typed: str) -> str:
        """The path of a device that is named as in fstab. udev's links would lack a volume that another node has made.

        Raises:
            Failure: no device has that label or UUID, or several have.
        """
        source = fstab.normal_source(typed)
        if not source.startswith(("LABEL=", "UUID=")):
            return os.path.abspath(source)  # noqa: PTH100 (links are kept)
        paths = [path for path, volume in self.volumes.items() if tag_of(source) in tags_of(volume)]
        if not paths:
            raise Failure(f"no OCFS2 or GFS2 volume here has {source}: see `lsblk -f`. Name a blank disk by its path")
        if len(paths) > 1:
            raise Failure(f"{listed(paths)} have {source}: name the device by its path")
        return paths[0]

    def logical_volume(self, path: str) -> LogicalVolume | None:
        """The logical volume of a shared group that has this path, if there is one."""
        return next((each for each in self.logical_volumes if path in each.sources(Content())), None)


def require_shareable(volume: LogicalVolume) -> None:
    """Raise Failure for a logical volume that LVM activates only exclusively."""
    if not volume.plain:
        why = "LVM shares only linear and striped volumes without snapshots"
        raise Failure(f"{volume.full_name} cannot be active on several nodes: {why}. Name another logical volume")


def activation(volume: LogicalVolume) -> list[Command]:
    """The commands that make an inactive logical volume appear.

    Raises:
        Failure: it holds something else than a cluster volume, and so is not to be shared even for a moment.
    """
    require_shareable(volume)
    content = volume.content()
    if content.local or (content.fstype and not content.volume):
        what = f"{volume.full_name} holds {content.fstype}, which is not a cluster volume, and is left as it is"
        raise Failure(f"{what}: make sure that this is the logical volume that you mean")
    start = [
        Command("Start LVM's locking", ("systemctl", "start", "lvmlocks.service")),
        Command("Start the volume group", ("vgchange", "--lock-start", volume.group)),
    ]
    activate = Command("Activate the logical volume", ("lvchange", "--activate", "sy", volume.full_name))
    return [activate] if volume.group in volumes.shared_volume_groups() else [*start, activate]


@contextmanager
def deactivated_on_failure(volume: LogicalVolume) -> Iterator[None]:
    """Undo `activation` if the rest of the plan is refused or declined."""
    try:
        yield
    except CommandFailed:  # fstab may have the volume by now
        raise
    except (Failure, O2cbError, KeyboardInterrupt):
        with suppress(Failure):
            lvm.run("lvchange", "--activate", "n", volume.full_name)
        raise
