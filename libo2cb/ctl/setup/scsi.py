"""Plans the setup of fencing by SCSI reservations. It only reads the disks: the daemons register and reserve."""

import os
import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.config import Config, system_files
from libo2cb.config.fencing import FenceDevice
from libo2cb.ctl.setup.changes import Change, Command, edit_configuration, edit_file, is_installed
from libo2cb.ctl.setup.config_edit import Table
from libo2cb.engine.port import EngineUp
from libo2cb.errors import O2cbError
from libo2cb.fence import shared_disk
from libo2cb.fence.agent import FenceAgent, install_advice
from libo2cb.fence.scsi import disk, keys, topology
from libo2cb.fence.scsi.multipath import FROM_FILE, key_settings, maps, wwid
from libo2cb.fence.secret_file import DeviceError, NotInstalled
from libo2cb.kernel import block
from libo2cb.kernel.gfs2_superblock import read_gfs2_superblock
from libo2cb.kernel.superblock import read_superblock
from libo2cb.tools.common import Failure
from libo2cb.volumes.fstab import device_path
from libo2cb.volumes.table import mounted, read_table
from protocol.frozen import frozen

BY_ID: Final = Path("/dev/disk/by-id")
MULTIPATH_CONF: Final = Path("/etc/multipath.conf")
MULTIPATH_FILE: Final = Path("/etc/multipath/conf.d/ocfs2-controld.conf")
_STABLE_NAMES: Final = ("dm-uuid-mpath-*", "wwn-*", "scsi-3*", "scsi-2*")
"""Links that udev makes from the disk's own identifier, best first."""
"""The offset of sb_lockproto on a GFS2 volume."""


@frozen
class Plan:
    """The setup of one node.

    Attributes:
        disks: the stable names of all shared disks.
        notes: what was found, for the operator.
        changes: what is to be done.
    """

    disks: tuple[str, ...]
    notes: tuple[str, ...]
    changes: tuple[Change, ...]


def plan(config: Config, path: Path, devices: Sequence[str], engine: EngineUp | None) -> Plan:
    """Plan for the given devices, those configured already, and those of the shared volumes that this node knows.

    Args:
        devices: disks, or volumes on them.
        engine: the cluster; None if corosync does not run.

    Raises:
        Failure, DeviceError: reservations cannot be used here.
    """
    fencing = config.fencing
    old = [table for table in fencing.device if topology.names_reservations(table)]
    if any(dict(table.options).keys() & {"key", "plug", "port", "nodename"} for table in old):
        raise Failure(f"{path} sets the nodes' keys, which must stay: add the disks to the option devices there")
    configured = [each for table in old for each in disk.named_disks(dict(table.options))]
    sources = dict.fromkeys(_shared_volumes(fencing.timeout), "holds a shared volume")
    sources |= dict.fromkeys(configured, "is already configured") | dict.fromkeys(devices, "")
    for source, why in sources.items():
        if unshared := shared_disk.divergence(_block_device(source)):
            what = f"{source}, which {why}" if why else source
            raise Failure(f"reservations cannot fence {what}: {unshared}. Instead, {shared_disk.ALTERNATIVES}")
    units = {unit: why for source, why in sources.items() for unit in _units(_block_device(source))}
    if len({bool(wwid(unit)) for unit in units}) > 1:
        single = next(unit.name for unit in units if not wwid(unit))
        raise Failure(f"/dev/{single} is not a multipath device, unlike the others: run `multipath -a /dev/{single}`")
    names = {_stable_name(unit): unit for unit in units}
    multipath = any(map(wwid, units))

    kind = "fence_mpath" if multipath else "fence_scsi"
    like = next((table for table in old if kind in table.agent), FenceDevice(agent=kind))
    _require_packages(like.agent, disk.MPATHPERSIST if multipath else disk.SG_PERSIST)
    agent = FenceAgent(like, fencing.timeout)
    disks = sorted(names)
    for name in disks:
        _require_reservations(name, agent, fencing.timeout)
    options: dict[str, object] = {**dict(like.options), "devices": ",".join(disks)}
    notes = [f"{name} supports reservations{f' (it {why})' if (why := units[names[name]]) else ''}" for name in disks]
    if not multipath:
        options["key_value"] = "hash"
    tool = disk.tool_of(agent) or disk.SG_PERSIST
    kept = {name: disk.Disk(name, "", agent, tool, fencing.timeout).persistence() for name in disks}
    if forgetful := [name for name, it in kept.items() if not (it and it.capable)]:
        notes.append(
            f"WARNING: the keys on {' and '.join(forgetful)} may not survive a restart of the storage, which can undo"
            " a fence. After such a restart, run on every node: ocfs2_ctl fence unfence"
        )
    elif not multipath:
        options["aptpl"] = True
    if engine is not None:
        notes += _check_keys(engine, disks, agent, fencing.timeout, known=bool(old))

    # The disk decides between two nodes, so neither has to wait, unless the operator prefers one.
    undelayed = len(old) == len(fencing.device) and fencing.delay is None and fencing.survivor is None
    table = {"agent": like.agent, "options": options} | ({"secrets": str(like.secrets)} if like.secrets else {})
    changes: list[Change] = list(_multipath({wwid(unit) for unit in units})) if multipath else []
    changes.append(edit_configuration(path, table, _is_replaced, {"delay": 0} if undelayed else {}))
    return Plan(tuple(disks), tuple(notes), tuple(changes))


def _require_packages(agent: str, tool: disk.Tool) -> None:
    """Name the agent's package together with its tool's. An installed agent tells which tool it really uses."""
    if "/" not in agent and not is_installed(agent):
        also = "" if is_installed(tool.option.removesuffix("_path")) else f"; and apt-get install {tool.package}"
        raise Failure(f"{agent} is not installed: {install_advice(agent)}{also}")


def _is_replaced(table: Table) -> bool:
    return topology.names_reservations(FenceDevice.model_validate(table))


def _block_device(path: str) -> Path:
    if (device := block.in_sysfs(path)) is None:
        raise Failure(f"{path} is not a block device" if Path(path).exists() else f"there is no device {path}")
    return device


def _units(device: Path) -> list[Path]:
    """The whole disks under a device, each with all its paths. A reservation always covers a whole LUN."""
    return [*maps(device), *(leaf for leaf in block.leaves(device) if not maps(leaf))]


def _stable_name(unit: Path) -> str:
    for pattern in _STABLE_NAMES:
        for link in sorted(BY_ID.glob(pattern)):
            if block.in_sysfs(str(link)) == unit and re.fullmatch(r"[\w.:-]+", link.name):
                return str(link)
    raise Failure(
        f"/dev/{unit.name} has no SCSI identifier in {BY_ID}, so it is not a shared SCSI disk. A virtual machine "
        "needs its own iSCSI connection. A LUN that is passed through works only with one such guest on each host, and "
        "without migration, because the storage knows only the host's connection. Else use `ocfs2_ctl fence setup sbd`"
    )


def _require_reservations(path: str, agent: FenceAgent, timeout: float) -> None:
    tool = disk.tool_of(agent) or disk.SG_PERSIST
    try:
        answer = disk.send(path, agent.option(tool.option), tool, f"{tool.read} -c", timeout)
    except NotInstalled:
        raise
    except DeviceError as trouble:
        why = str(trouble)
    else:
        # mpathpersist 0.9.4 has denied this type for a LUN on which sg_persist reports and uses it.
        lacking = tool is disk.SG_PERSIST and "Write Exclusive, registrants only: 0" in answer
        why = 'it lacks the type "write exclusive, registrants only"' if lacking else ""
    if why:
        raise Failure(f"{path} does not support persistent reservations: {why}; use `ocfs2_ctl fence setup sbd`")


def _check_keys(engine: EngineUp, disks: Iterable[str], agent: FenceAgent, timeout: float, *, known: bool) -> list[str]:
    """Refuse names that give the same key; returns warnings of foreign keys, unless the setup is `known`."""
    owners: dict[int, str] = {}
    for node in engine.nodes:
        if (other := owners.setdefault(keys.hashed(engine.cluster, node.name), node.name)) != node.name:
            raise Failure(f"{other} and {node.name} would get the same key: give each a table with its own option key")
    tool, notes = disk.tool_of(agent) or disk.SG_PERSIST, []
    for path in disks:
        reading = disk.read(path, agent.option(tool.option), tool, timeout)
        if reading.error:
            raise Failure(f"cannot use the reservation of {path}: {reading.error}")
        if (foreign := sorted(reading.keys - owners.keys())) and not known:
            listed = " ".join(f"{key:#x}" for key in foreign)
            notes.append(f"WARNING: {path} has the keys {listed} of another program or host. A fence will remove them")
    return notes


def _multipath(wwids: Collection[str]) -> Iterator[Change]:
    """Have mpathpersist record this node's key. It does not preempt otherwise, and multipathd needs it for new paths.

    The setting has to be a default. mpathpersist 0.9.4 does not read the section of a single device.

    Raises:
        Failure: a fixed key is set. It would win over ours, or ours would take it from devices that depend on it.
    """
    for path in (MULTIPATH_CONF, *sorted(MULTIPATH_FILE.parent.glob("*.conf"))):
        for setting in key_settings(system_files.read(path)):
            if setting.value != FROM_FILE and (not setting.wwid or setting.wwid in wwids):
                raise Failure(
                    f"{path} line {setting.line} sets reservation_key {setting.value}, so multipathd takes no other"
                    ' key. Write "reservation_key file" there, and run this again. If that key is in use, keep it: give'
                    f' each node a [[fencing.device]] for fence_mpath with its own key, here key = "{setting.key:x}"'
                )
    text = "# Written by ocfs2_ctl fence setup scsi.\ndefaults {\n    reservation_key file\n}\n"
    change = edit_file(MULTIPATH_FILE, lambda _: text)
    if change.text != change.old_text:
        yield change
        yield Command("Have multipathd read it", ("multipathd", "reconfigure"))


def _shared_volumes(timeout: float) -> Iterator[str]:
    """The devices of the cluster filesystems that are mounted or configured, and of shared volume groups."""
    entries = (*mounted().values(), *read_table())
    for source in dict.fromkeys(entry.source for entry in entries if entry.is_cluster_volume):
        if _is_clustered(path := os.path.realpath(device_path(source))):
            yield path
    with suppress(DeviceError):  # there may be no LVM
        yield from topology.shared_volumes(("vgs",), timeout)


def _is_clustered(path: str) -> bool:
    with suppress(O2cbError):
        return not (read_gfs2_superblock(path) or read_superblock(path)).local
    return False
