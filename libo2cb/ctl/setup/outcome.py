"""Verifies what `setup volume` promises, from what is in force: the kernel's mounts and lockspaces, and the files."""

from pathlib import Path
from typing import Final

from libo2cb.command.common import Failure
from libo2cb.ctl.check import errors_panic
from libo2cb.ctl.setup import boot_entry, fstab_edit
from libo2cb.kernel.disks.superblock import Superblock
from libo2cb.kernel.dlm.calls import LOCKSPACES_DIRECTORY
from libo2cb.volumes import table

LOCKSPACES: Final = Path("/", LOCKSPACES_DIRECTORY)


def verify(wanted: boot_entry.Wanted) -> None:
    """Raise Failure unless the volume is mounted under the cluster's locks, and a boot will mount it again."""
    point, volume = wanted.mount_point, wanted.volume
    entry = boot_entry.require_working(table.read_table(), wanted)
    if not entry.automatic:
        raise Failure(f"{point} will not be mounted at boot: enable {entry.origin}")
    mount = table.mounted().get(str(point))
    if mount is None or not fstab_edit.same_device(mount.source, wanted.device):
        what = f"{mount.source if mount else 'nothing'} is mounted on {point}, and it should be {wanted.device}"
        raise Failure(f"{what}: see why with `systemctl status` and `systemctl cat` of that mount point")
    lock_table = [volume.label, *mount.values("locktable")][-1]
    lockspace = volume.uuid if isinstance(volume, Superblock) else lock_table.partition(":")[2]
    if mount.lockless or not (LOCKSPACES / lockspace).is_dir():
        raise Failure(f"{point} is mounted without the cluster's locks: unmount it now, and run this again")
    if wanted.panics and not errors_panic.is_set(mount):
        raise Failure(f"{point} is mounted without {errors_panic.OPTION}: unmount it, and run this again")
    if "ro" in mount.options and {"ro", "spectator", "norecovery"}.isdisjoint(entry.options):
        raise Failure(f"{point} is mounted read-only: see why in dmesg; then unmount it, and run this again")
