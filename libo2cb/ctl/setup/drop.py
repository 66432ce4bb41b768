"""Takes disks out of the [[fencing.device]] sections of controld.toml, and clears their reservations."""

import re
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path

from libo2cb.command.common import Failure
from libo2cb.config import Fencing, parse
from libo2cb.config.fencing import FenceDevice
from libo2cb.ctl.setup.changes import Change, FileChange
from libo2cb.ctl.setup.reservations import configured_disks
from libo2cb.fence.scsi import nvme, tools
from libo2cb.fence.scsi.disk import Disk, named_disks
from libo2cb.fence.scsi.record import Record
from libo2cb.fence.scsi.topology import names_reservations
from libo2cb.kernel.disks import block


def identity_of(device: str) -> str:
    """The identifier that a daemon announces for this disk; empty if it has none, or is gone."""
    return nvme.identity(device) if nvme.is_namespace(device) else block.identity(device)


def _is_same_disk(one: str, other: str) -> bool:
    return Path(one).resolve() == Path(other).resolve() or identity_of(one) == identity_of(other) != ""


def configured_names(fencing: Fencing, devices: Iterable[str]) -> list[str]:
    """These disks as controld.toml spells them. One that exists but is not listed there is left out.

    Raises:
        Failure: a name is neither in a table nor that of a device.
    """
    found, configured = [], configured_disks(fencing)
    gone = " and ".join(name for name in configured if not Path(name).exists())
    for device in devices:
        names = [name for name in configured if _is_same_disk(name, device)]
        if not names and not Path(device).exists() and gone:
            raise Failure(f"{device} is not in controld.toml; of the disks there, this node lacks {gone}")
        found += names
    return list(dict.fromkeys(found))


def fencing_without(fencing: Fencing, names: Collection[str]) -> Fencing:
    """The [fencing] settings without these disks. A fence device may be left with no disk."""
    tables = []
    for table in fencing.device:
        rest = ",".join(name for name in _disks_of(table) if name not in names)
        options = tuple((key, rest if key == "devices" else value) for key, value in table.options)
        tables.append(table.model_copy(update={"options": options}) if names_reservations(table) else table)
    return fencing.model_copy(update={"device": tuple(tables)})


def without_disks(text: str, names: Collection[str]) -> str:
    """The text of a controld.toml without these disks. Only the strings that list them change. Pure.

    Raises:
        Failure: a table would have no disk left, or the text cannot be edited.
    """
    before = parse(text)
    wanted = fencing_without(before.fencing, names)
    for old, new in zip(before.fencing.device, wanted.device, strict=True):
        listed, rest = (dict(table.options).get("devices", "") for table in (old, new))
        if not names_reservations(old) or set(names).isdisjoint(_disks_of(old)):
            continue
        if not rest:
            what = f"no disk would be left for {old.agent}"
            raise Failure(
                f"{what}: add --replacement DEVICE, or delete its [[fencing.device]] and fence in another way"
            )
        assignment = rf"""(?m)^([^#\n]*\bdevices["']?\s*=\s*(["'])){re.escape(listed)}(?=\2)"""
        text = re.sub(assignment, r"\g<1>" + rest.replace("\\", r"\\"), text)
    if list(map(_disks_of, parse(text).fencing.device)) != list(map(_disks_of, wanted.device)):
        raise Failure(f"cannot edit this controld.toml: delete {' and '.join(names)} from devices by hand")
    return text


def _disks_of(table: FenceDevice) -> list[str]:
    return named_disks(dict(table.options))


def require_gone(plan: Sequence[Change], path: Path, names: Collection[str]) -> None:
    """Raise Failure if the setup of a replacement would leave one of these disks in the file."""
    for change in (each for each in plan if isinstance(each, FileChange) and each.path == path):
        for name in sorted(set(names).intersection(configured_disks(parse(change.text).fencing))):
            why = "it holds a volume of fstab or a shared volume group, or is of another kind than its replacement"
            raise Failure(f"nothing was changed, because {name} would stay: {why}")


def clear(disk: Disk, known: Record) -> str:
    """Remove a disk's reservation and keys, unless another host still has a key there. Returns what was done.

    Raises:
        Failure: the disk refuses.
    """
    reading, key = disk.read(), known.own.key
    if reading.error:
        raise Failure(f"{disk.path} is dropped, but its reservation cannot be read: {reading.error}; run this again")
    if not reading.keys:
        return f"{disk.path} is not reserved"
    if key not in reading.keys or reading.keys - {node.key for node in known.cluster.nodes}:
        return f'{disk.path} has keys that this node cannot remove: see "Clearing a reservation" in recipes.md'
    tool = disk.transport.tool
    arguments = f"resv-release --rrela=1 --crkey={key}" if tool is tools.NVME_CLI else f"-n -y -o -C -K {key:x}"
    answer = tools.run(reading.paths[0].disk, disk.agent.option(tool.option), tool, arguments, disk.timeout)
    if not answer.ok and ((after := disk.read()).error or after.keys):  # another node may have been faster
        do = 'see "Clearing a reservation" in recipes.md'
        raise Failure(f"{disk.path} is dropped, but its reservation cannot be released: {answer.text}; {do}")
    return f"Released the reservation of {disk.path}"
