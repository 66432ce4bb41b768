"""Finds the paths to the volumes and the fence disks that are dead, which multipath hides, or that lack multipath."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.config import Fencing
from libo2cb.ctl.check.stuck import volume_devices
from libo2cb.fence.scsi.disk import agents_of, disks_of, named_disks
from libo2cb.fence.scsi.multipath import maps
from libo2cb.fence.scsi.rules import ONE_TO_MULTIPATH
from libo2cb.fence.secret_file import DeviceError
from libo2cb.human import listed
from libo2cb.kernel.disks import block, identifiers
from libo2cb.programs import run_program
from libo2cb.status.check_line import CheckLine, failed, note

TIMEOUT: Final = 10.0
_WORKING: Final = frozenset({"", "running", "live"})
_FAILED_PATH: Final = re.compile(r" (\d+:\d+) F \d")
_SCSI: Final = "repair that connection; these show its state: multipath -ll; iscsiadm -m session -P 1"
_NVME: Final = "repair that connection; this shows its state: nvme list-subsys"


def check_paths(fencing: Fencing, node: str) -> Iterator[CheckLine]:
    """Yield a line for each storage path that is down, or lacks multipath. It sends no command to a disk."""
    disks = [disk for table in fencing.devices_of(node) for disk in named_disks(dict(table.options))]
    with suppress(DeviceError):  # the tests of the devices report that
        disks += (disk.path for disk in disks_of(agents_of(fencing, node), fencing.timeout))
    devices = [(disk, device) for disk in (*disks, *volume_devices()) if (device := block.in_sysfs(disk))]
    status = ""
    if any(block.below(device) for _, device in devices):
        with suppress(OSError):
            status = run_program(("dmsetup", "status", "--noflush", "--target", "multipath"), TIMEOUT).stdout
    yield from dead_paths(devices, status)
    yield from paths_without_multipath(devices, identifiers.whole_disks() if devices else ())


def paths_without_multipath(devices: Iterable[tuple[str, Path]], disks: Iterable[Path]) -> Iterator[CheckLine]:
    """A note for each of these devices whose disk has the identifiers of another, and is not under multipath."""
    named: defaultdict[frozenset[str], list[Path]] = defaultdict(list)
    for disk in disks:
        named[identifiers.unique_names(disk)].append(disk)
    for name, device in devices:
        for leaf in (leaf for leaf in block.leaves(device) if not maps(leaf)):
            if (names := identifiers.unique_names(leaf)) and len(namesakes := named.pop(names, [])) > 1:
                files = listed([block.device_node(namesake.name) for namesake in namesakes])
                what = f"{files} have the same identifier, so the name {name} may lead to either at any time"
                yield note("volumes", what, f"if they are one disk, {ONE_TO_MULTIPATH}; otherwise give each its own")


def dead_paths(devices: Iterable[tuple[str, Path]], multipath_status: str) -> Iterator[CheckLine]:
    """Fail once for each dead path of these devices, which are given by name and directory in sysfs."""
    given_up, seen = set(_FAILED_PATH.findall(multipath_status)), set[Path]()
    for name, device in devices:
        for leaf in sorted(set(block.leaves(device)) - seen):
            seen.add(leaf)
            states = {f"/dev/{leaf.name}": block.attribute(leaf, "device/state")}
            if block.attribute(leaf, "dev") in given_up and _WORKING.issuperset(states.values()):
                states = dict.fromkeys(states, "multipath has marked it as failed")
            # With NVMe's own multipath, the device is a subsystem, and each of its controllers is a path.
            controllers = sorted(file.parent for file in leaf.glob("device/nvme*/state"))
            states |= {controller.name: block.attribute(controller, "state") for controller in controllers}
            for path, state in states.items():
                if state not in _WORKING:
                    do = _NVME if leaf.name.startswith("nvme") else _SCSI
                    yield failed("volumes", f"the path {path} to {name} is down ({state})", do)
