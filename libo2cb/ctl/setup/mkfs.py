"""Plans the formatting of a blank disk."""

import re
import uuid
from pathlib import Path
from typing import Final

from libo2cb.ctl.setup.changes import Command
from libo2cb.ctl.setup.disk import MIB, Disk
from libo2cb.ctl.setup.guard import guarded
from libo2cb.kernel.disks.gfs2_superblock import Gfs2Superblock
from libo2cb.kernel.disks.superblock import Superblock
from libo2cb.volumes import profile
from libo2cb.volumes.fstab import udev_link
from libo2cb.volumes.index import Volume
from protocol.frozen import frozen

SPARE_SLOTS: Final = 2
MIN_SLOTS: Final = 4
MKFS_SECONDS: Final = 86400.0
"""mkfs discards the whole disk, which takes some arrays hours."""
_GFS2_JOURNALS: Final = (8, 128)
"""The smallest and the default size of a journal, in MiB."""


@frozen
class NewVolume:
    """What is to be created.

    Attributes:
        fstype: ocfs2 or gfs2.
        mount_point: its last part becomes the label.
        stack: OCFS2's cluster stack.
        nodes: how many are configured.
        small_files: use OCFS2's default cluster size, instead of the large one that suits disk images.
        identity: its UUID.
        taken: udev's links for the labels that are in use. A second volume with one would be mounted in its place.
    """

    fstype: str
    mount_point: Path
    cluster: str
    stack: str
    nodes: int
    small_files: bool
    identity: uuid.UUID
    taken: frozenset[str] = frozenset()

    @property
    def superblock(self) -> Volume:
        """Its identity, as it will be read from the disk."""
        slots, digits = max(self.nodes + SPARE_SLOTS, MIN_SLOTS), self.identity.hex
        choices = labels(self.fstype, self.mount_point, self.cluster, digits)
        label = choices[-1] if udev_link("LABEL", choices[0]) in self.taken else choices[0]
        if self.fstype == "gfs2":
            return Gfs2Superblock(digits.upper(), label, slots=slots)
        return Superblock(digits.upper(), label, profile.BLOCK_BYTES, 0, slots, self.stack, self.cluster, False)

    def command(self, disk: Disk) -> tuple[str, ...]:
        """The command line of mkfs."""
        slots, label = self.superblock.slots, self.superblock.label
        if self.fstype == "gfs2":
            smallest, default = _GFS2_JOURNALS
            journal = max(smallest, min(default, disk.size // MIB // (4 * slots)))
            options = ["-O", "-p", "lock_dlm", "-t", label, "-j", str(slots), "-J", str(journal)]
        else:
            options = [f"--label={label}", *profile.layout(disk.size, slots, small_files=self.small_files)]
            options += [f"--cluster-stack={self.stack}", f"--cluster-name={self.cluster}"]
        return (f"mkfs.{self.fstype}", *options, "-U", str(self.identity), disk.path)


def labels(fstype: str, mount_point: Path, cluster: str, digits: str) -> tuple[str, ...]:
    """The labels that a new volume can get, best first. `digits` are those of its UUID, which make a label unique."""
    name, suffix = re.sub(r"[^\w-]", "_", mount_point.name, flags=re.ASCII), digits[:4].lower()
    if fstype == "gfs2":
        # The name is that of its lockspace, so it must be unique in the cluster. Old tools allow 16 characters.
        return (f"{cluster}:{name[:11]}_{suffix}",)
    return name[:63], f"{name[:58]}_{suffix}"


def format_disk(disk: Disk, volume: NewVolume) -> Command:
    """The step that formats a disk, if it is still blank by then."""
    return guarded(Command(f"Format {disk.title}", volume.command(disk), MKFS_SECONDS), disk.path, disk.require_blank)
