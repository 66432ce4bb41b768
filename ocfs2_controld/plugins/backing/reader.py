"""Finds the device of a lockspace, and reads what it is stored on. These functions block, for a limited time.

A helper process touches the disks. A thread of ours that waits for a dead disk could not be killed, so the daemon could
neither exit nor be replaced.
"""

import os
import re
import subprocess
import sys
import threading
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import Final

from libo2cb.kernel import gfs2_sysfs
from libo2cb.kernel.disks import block, identifiers
from libo2cb.kernel.mounts import KernelMounts
from protocol.backing import MAX_DISKS, Backing, BackingDisk

_OCFS2_LOCKSPACE: Final = re.compile(r"[0-9A-F]{32}")
_IDENTIFIABLE: Final = ("sd", "nvme", "dm-")
"""Nothing can be proved about any other device."""
_HELPER: Final = (sys.executable, "-I", "-S", str(Path(__file__).with_name("helper.py")))


def read(lockspace: str, points: Collection[str], asked: Iterable[str], seconds: float) -> tuple[Backing, ...]:
    """Identify the disks under a lockspace's filesystem.

    The search for its device and the questions to the disks may each take `seconds`.
    """
    devices = devices_of(lockspace, points, asked, seconds, _IDENTIFIABLE)
    return tuple(_backing(device, seconds) for device in devices)


def devices_of(
    lockspace: str, points: Collection[str], asked: Iterable[str], seconds: float, kinds: tuple[str, ...] = ("",)
) -> list[Path]:
    """The device of a lockspace's filesystem: none for a lockspace of LVM, several if two are being mounted.

    Args:
        points: where the mount table has it.
        asked: the devices, as "MAJOR:MINOR", for which a mount helper has been admitted.
        seconds: for a search of all disks.
        kinds: how the names of the devices begin that it looks at.
    """
    devices = _gfs2_devices(lockspace)
    if not devices and _OCFS2_LOCKSPACE.fullmatch(lockspace):
        devices = _mounted(points) or [(block.BY_NUMBER / each).resolve() for each in asked]
        devices = devices or _search(lockspace, seconds, kinds)
    return sorted(set(devices))


def _gfs2_devices(lockspace: str) -> list[Path]:
    numbers = (block.attribute(directory, "id") for directory in gfs2_sysfs.directories(lockspace))
    return [(block.BY_NUMBER / number).resolve() for number in numbers if number]


def _mounted(points: Collection[str]) -> list[Path]:
    """The devices at these mount points. A point with several mounts is skipped: any may be this volume."""
    mounts = KernelMounts().mounts() if points else ()
    found = ({mount.device.device for mount in mounts if mount.mount_point == point} for point in points)
    return [block.by_number(numbers.pop()) for numbers in found if len(numbers) == 1]


def _search(uuid: str, seconds: float, kinds: tuple[str, ...]) -> list[Path]:
    """Read all disks to find those that have this OCFS2 volume and are in use.

    OCFS2 shows its device nowhere before the join, and Debian's mount helper does not ask for a pcmk volume.
    """
    named = (each for each in block.BY_NAME.glob("*") if each.name.startswith(kinds))
    usable = (each for each in named if block.attribute(each, "size") != "0")
    devices = {block.device_node(each.name): each for each in usable if not block.has_holders(each)}
    return [devices[name].resolve() for name in _run_helper(seconds, uuid, devices)]


def _backing(device: Path, seconds: float) -> Backing:
    stack = identifiers.stack_of(device)
    disks = stack.disks[:MAX_DISKS]
    # The kernel keeps a disk's identifiers even if the array has put another LUN in its place.
    nodes = {disk: block.device_node(disk.name) for disk, _ in disks if disk and identifiers.can_be_asked(disk)}
    pages = _run_helper(seconds, "identify", nodes.values())

    def identify(disk: Path | None) -> tuple[str, ...]:
        if disk in nodes and nodes[disk] in pages:
            return identifiers.parse_page(bytes.fromhex(pages[nodes[disk]]))
        return identifiers.known_to_kernel(disk) if disk else ()

    found = [BackingDisk(identify(disk), partition) for disk, partition in disks]
    found += [BackingDisk()] if len(stack.disks) > MAX_DISKS else []
    return Backing(block.title(device), tuple(dict.fromkeys(found)), stack.logical_volume)


def _run_helper(seconds: float, what: str, devices: Collection[str]) -> dict[str, str]:
    """Run helper.py, and return its answer for each device that has one.

    Its exit is not awaited, because a disk that hangs can delay that.
    """
    if not devices:
        return {}
    command = (*_HELPER, str(seconds), what, *devices)
    helper = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)  # noqa: S603 (no shell)
    assert helper.stdout is not None  # noqa: S101 (it is a pipe)
    with helper.stdout:
        lines = os.fsdecode(helper.stdout.read()).splitlines()
    threading.Thread(target=helper.wait, name="backing helper", daemon=True).start()
    return {device: answer for device, _, answer in (line.rpartition(" ") for line in lines)}
