"""Finds the device of each OCFS2 lockspace, and the filesystems that are in the middle of a mount or an unmount.

The mount table is not enough. A filesystem has its lockspace and its locks before it is listed there, and keeps them
after `umount` has taken it off the list. It also works without being listed: after `umount -l`, and in the mount
namespace of a container. Everything here may block, so nothing runs on the event loop.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.kernel import gfs2_sysfs
from libo2cb.kernel.disks import block
from libo2cb.kernel.mounts import parse_mountinfo
from libo2cb.status.lockspaces import is_volume
from ocfs2_controld.plugins.health.sample import Filesystem

_GFS2_IN_SERVICE: Final = frozenset({"Journal Live", "Mounted RO", "Spectator", "FS Frozen"})
"""The flags in GFS2's file `status` of which one is set while it is fully mounted.

A mount sets the first of them last, and an unmount clears it. The others explain why a mounted filesystem lacks it.
"""


class MountFinder:
    """Finds the devices of the filesystems, and remembers them from one sample to the next.

    Args:
        root: the directory that has /sys and /proc.
    """

    def __init__(self, root: Path) -> None:
        self._root, self._mountinfo = root, root / "proc/self/mountinfo"
        self._text = b""
        self._table: dict[str, str] = {}
        self._devices: dict[str, str] = {}

    def find(
        self, lockspaces: Collection[str], ocfs2: Mapping[str, tuple[str, ...]], gfs2: Mapping[str, Filesystem]
    ) -> tuple[dict[str, str], frozenset[str]]:
        """Return the device of each OCFS2 lockspace, and the lockspaces whose mount or unmount is under way.

        Args:
            lockspaces: those of this node.
            ocfs2: the mount points of those that belong to a mounted OCFS2.
            gfs2: by lockspace, the GFS2 filesystems that sysfs shows.
        """
        table = self._mount_table() if gfs2 or any(map(is_volume, lockspaces)) else {}
        listed = {name: table[point] for name, points in ocfs2.items() for point in points if point in table}
        self._devices = {name: device for name, device in self._devices.items() if name in lockspaces} | listed
        mounted = set(table.values())
        changing = {
            name for name, it in gfs2.items() if it.device not in mounted and not self._gfs2_is_in_service(name)
        }
        others = (name for name in lockspaces if name not in listed and name not in gfs2)
        unlisted = [name for name in others if is_volume(name) and not self._is_tool(name)]
        if not unlisted:
            return self._devices, frozenset(changing)
        in_service = self._ocfs2_in_service()
        changing.update(name for name in unlisted if name in self._devices and self._devices[name] not in in_service)
        # Nothing in sysfs links a lockspace to its device, so one that was never listed is matched by elimination.
        unknown = [name for name in unlisted if name not in self._devices]
        spare = in_service.difference(mounted, self._devices.values())
        if len(unknown) > len(spare):
            changing.update(unknown)
        elif len(unknown) == len(spare) == 1:
            self._devices[unknown[0]] = spare.pop()
        return self._devices, frozenset(changing)

    def mounting(self) -> set[str]:
        """Return the device numbers of the OCFS2 volumes that have a journal, and no known lockspace yet."""
        names = block.ocfs2_journals(self._root / "proc")
        devices = {block.attribute(self._root / "sys/class/block" / name, "dev") for name in names}
        return devices - {"", *self._devices.values(), *self._ocfs2_in_service()}

    def _mount_table(self) -> dict[str, str]:
        """The device at each mount point of OCFS2 and GFS2. It rarely changes, so it is rarely parsed."""
        if (text := self._mountinfo.read_bytes()) != self._text:
            mounts = parse_mountinfo(text, ("ocfs2", "gfs2"))
            self._text, self._table = text, {it.mount_point: block.number_text(it.device.device) for it in mounts}
        return self._table

    def _is_tool(self, lockspace: str) -> bool:
        """Whether a tool has this lockspace, and not a mount.

        fsck.ocfs2 and tunefs.ocfs2 join a volume's lockspace through libdlm, which gives it a device node.
        """
        return (self._root / f"sys/class/misc/dlm_{lockspace}").exists()

    def _ocfs2_in_service(self) -> set[str]:
        """The device numbers of the OCFS2 volumes that are fully mounted.

        OCFS2 adds its directory in sysfs once it has its slot and its journal, and removes it before it gives them up.
        """
        names = (directory.parent.name for directory in (self._root / "sys/fs/ocfs2").glob("*/filecheck"))
        return {block.attribute(self._root / "sys/class/block" / name, "dev") for name in names} - {""}

    def _gfs2_is_in_service(self, lockspace: str) -> bool:
        """Whether a GFS2 is fully mounted. Linux before 5.15 does not show that, and is taken to say yes."""
        with suppress(OSError):
            for directory in gfs2_sysfs.directories(lockspace, self._root):
                flags = (line.partition(":") for line in (directory / "status").read_text().splitlines())
                return any(name in _GFS2_IN_SERVICE and value.strip() == "1" for name, _, value in flags)
        return True
