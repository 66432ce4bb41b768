"""Block devices as sysfs shows them. A device is represented by its directory there."""

import io
import os
import stat
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.kernel.disks.disk_names import stable_path

BY_NAME: Final = Path("/sys/class/block")
BY_NUMBER: Final = Path("/sys/dev/block")
UDEV_DATA: Final = Path("/run/udev/data")
MULTIPATH_PREFIX: Final = "mpath-"
"""Of the UUID that multipathd gives its devices."""


class Counters(NamedTuple):
    """What a block device has done, from its file `stat`. A request counts when it has ended.

    Attributes:
        all_writes: also counts discards and flushes, as the file `inflight` does.
        write_ms: the time that those took.
    """

    reads: int
    sectors_read: int
    read_ms: int
    writes: int
    sectors_written: int
    all_writes: int
    write_ms: int


def parse_counters(text: str) -> Counters:
    """Parse a device's file `stat`. Raises ValueError if it has anything but numbers."""
    fields = [*map(int, text.split()), *(0,) * 17]  # older kernels have fewer fields
    return Counters(
        reads=fields[0],
        sectors_read=fields[2],
        read_ms=fields[3],
        writes=fields[4],
        sectors_written=fields[6],
        all_writes=fields[4] + fields[11] + fields[15],
        write_ms=fields[7] + fields[14] + fields[16],
    )


def counters(device: Path) -> Counters | None:
    """The counters of a block device; None if it has been deleted."""
    text = attribute(device, "stat")
    return parse_counters(text) if text else None


def in_sysfs(path: str) -> Path | None:
    """The directory of a block device; None if the path is not one."""
    try:
        status = Path(path).stat()
    except (OSError, ValueError):
        return None
    return by_number(status.st_rdev) if stat.S_ISBLK(status.st_mode) else None


def number_text(device: int) -> str:
    """A device number as sysfs and mountinfo write it: "MAJOR:MINOR"."""
    return f"{os.major(device)}:{os.minor(device)}"


def parse_number(text: str) -> int:
    """Return the device number that is written as "MAJOR:MINOR". Raises ValueError for any other text."""
    major, minor = text.split(":")
    return os.makedev(int(major), int(minor))


def device_node(name: str) -> str:
    """The file that devtmpfs has for a block device of this name."""
    return f"/dev/{name.replace('!', '/')}"


def by_number(device: int) -> Path:
    """The directory of a device number."""
    return _resolved(f"{BY_NUMBER}/{number_text(device)}")


def attribute(device: Path, name: str) -> str:
    """An attribute of a block device; empty if it has none."""
    with suppress(OSError), io.FileIO(f"{device}/{name}") as file:
        return file.readall().decode(errors="replace").strip()
    return ""


def title(device: Path) -> str:
    """The name that an administrator knows on this node, such as /dev/mapper/mpatha."""
    mapped = attribute(device, "dm/name")
    return f"/dev/mapper/{mapped}" if mapped else device_node(device.name)


def volume_group(device: Path) -> str:
    """The volume group of a logical volume; empty for any other device."""
    return logical_volume(device)[0]


def logical_volume(device: Path) -> tuple[str, str]:
    """The volume group of a logical volume, and its name there; both empty for any other device."""
    return lvm_names(attribute(device, "dm/name")) if attribute(device, "dm/uuid").startswith("LVM-") else ("", "")


def lvm_names(mapped: str) -> tuple[str, str]:
    """Split a name in /dev/mapper into volume group and logical volume. LVM doubles the hyphens within each."""
    group, _, name = mapped.replace("--", "/").partition("-")
    return group.replace("/", "-"), name.replace("/", "-")


def is_multipath(device: Path) -> bool:
    """Whether it is a multipath device itself, and not one of its paths or a device above it."""
    return attribute(device, "dm/uuid").startswith(MULTIPATH_PREFIX)


def is_claimed_by_multipath(disk: Path) -> bool:
    """Whether udev has marked a disk as a path of multipath, whose device may not exist yet."""
    return "E:DM_MULTIPATH_DEVICE_PATH=1" in attribute(UDEV_DATA, f"b{attribute(disk, 'dev')}").splitlines()


def below(device: Path) -> list[Path]:
    """What a device is made of: the disk of a partition, or the members of a device-mapper or RAID device."""
    # With hundreds of paths to the fence disks, glob and resolve would be most of an idle daemon's work.
    if os.access(f"{device}/partition", os.F_OK):
        return [device.parent]
    try:
        names = os.listdir(f"{device}/slaves")  # noqa: PTH208
    except OSError:
        return []
    return sorted(_resolved(f"{device}/slaves/{name}") for name in names)


def _resolved(path: str) -> Path:
    """Like Path.resolve, but the kernel follows the links. That takes three system calls, however deep they lead."""
    with suppress(OSError):
        descriptor = os.open(path, os.O_PATH)
        try:
            return Path(os.readlink(f"/proc/self/fd/{descriptor}"))  # noqa: PTH115
        finally:
            os.close(descriptor)
    return Path(path).resolve()


def has_holders(device: Path) -> bool:
    """Whether another device is built on this one, as a multipath device is on its paths."""
    with suppress(OSError):
        return any((device / "holders").iterdir())
    return False


def layers(device: Path) -> Iterator[Path]:
    """A device, and all under it."""
    yield device
    for lower in below(device):
        yield from layers(lower)


def leaves(device: Path) -> list[Path]:
    """The disks at the bottom of a device. Each path of a multipath device is one."""
    return [leaf for lower in below(device) for leaf in leaves(lower)] or [device]


def paths(path: str) -> list[str]:
    """The device files of all paths to a disk."""
    device = in_sysfs(path)
    found = leaves(device) if device else []
    return [f"/dev/{leaf.name}" for leaf in found if leaf != device] or [path]


def live_paths(path: str) -> list[str]:
    """Those of `paths` on which the kernel does not hold commands back, as it does while it reconnects."""
    return [each for each in paths(path) if (device := in_sysfs(each)) is None or is_live(device)]


def is_live(device: Path) -> bool:
    """Whether the kernel sends commands on this path."""
    return attribute(device, "device/state") in {"", "running", "live"}


def connection(path: str) -> tuple[object, ...]:
    """Changes when the kernel finds a path to the disk anew, as after an iSCSI logout and login."""
    device = in_sysfs(path)
    found = leaves(device) if device else ()
    return tuple((str(leaf), attribute(leaf, "diskseq"), attribute(leaf, "device/state")) for leaf in found)


def identity(path: str) -> str:
    """A disk's world-wide identifier; empty if it has none or is not there."""
    device = in_sysfs(path)
    return next(filter(None, (attribute(leaf, "device/wwid") for leaf in leaves(device))), "") if device else ""


def uncovered(device: Path, disks: Iterable[str]) -> list[str]:
    """The disks under a device that are not among these, by the names to give them on every node."""
    covered = {leaf for disk in filter(None, map(in_sysfs, disks)) for leaf in leaves(disk)}
    return sorted({_name_of_disk(leaf) for leaf in leaves(device) if leaf not in covered})


def _name_of_disk(leaf: Path) -> str:
    """The stable name of its multipath device, or else its own; the kernel's name if neither has one."""
    holders = (each.resolve() for each in leaf.glob("holders/*"))
    nodes = [device_node(each.name) for each in (*filter(is_multipath, holders), leaf)]
    return next((path for node in nodes if (path := stable_path(node)) != node), nodes[-1])


def ocfs2_journals(proc: Path) -> set[str]:
    """Return the names of the devices on which OCFS2 has a journal open.

    A mount opens it before the replay, and an unmount closes it after the last orphan. Sysfs lists no volume then.
    """
    journals = {journal.name.rpartition("-")[0] for journal in (proc / "fs/jbd2").glob("*")}  # DEVICE-INODE
    return journals - {device.name for device in (proc / "fs/ext4").glob("*")}
