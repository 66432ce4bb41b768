"""Plans the setup of fencing by SCSI reservations. It only reads the disks: the daemons register and reserve."""

import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.config import Config
from libo2cb.config.fencing import FenceDevice
from libo2cb.ctl.setup.changes import Change, Command, edit_configuration, edit_file
from libo2cb.ctl.setup.config_edit import Table
from libo2cb.engine.port import EngineUp
from libo2cb.errors import O2cbError
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.runner import execute
from libo2cb.fence.scsi import disk, keys, topology
from libo2cb.fence.secret_file import DeviceError
from libo2cb.kernel.superblock import read_superblock
from libo2cb.tools.common import Failure
from protocol.frozen import frozen

BY_ID: Final = Path("/dev/disk/by-id")
MULTIPATH_FILE: Final = Path("/etc/multipath/conf.d/ocfs2-controld.conf")
_STABLE_NAMES: Final = ("dm-uuid-mpath-*", "wwn-*", "scsi-3*", "scsi-2*")
"""Links that udev makes from the disk's own identifier, best first."""
_MULTIPATH: Final = "mpath-"
_GFS2_LOCK_PROTOCOL: Final = 65536 + 96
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
        config: the configuration.
        path: its file.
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
    units = {unit: why for source, why in sources.items() for unit in _units(_block_device(source))}
    if len({bool(_wwid(unit)) for unit in units}) > 1:
        single = next(unit.name for unit in units if not _wwid(unit))
        raise Failure(f"/dev/{single} is not a multipath device, unlike the others: run `multipath -a /dev/{single}`")
    names = {_stable_name(unit): unit for unit in units}
    multipath = any(map(_wwid, units))

    kind = "fence_mpath" if multipath else "fence_scsi"
    like = next((table for table in old if kind in table.agent), FenceDevice(agent=kind))
    agent = FenceAgent(like, fencing.timeout)
    answers = {name: _capabilities(name, agent, fencing.timeout) for name in sorted(names)}
    options: dict[str, object] = {**dict(like.options), "devices": ",".join(answers)}
    notes = [f"{name} supports reservations{f' (it {why})' if (why := units[names[name]]) else ''}" for name in answers]
    if not multipath:
        options["key_value"] = "hash"
    if not multipath and all(re.search(r"PTPL_C\): 1", answer) for answer in answers.values()):
        options["aptpl"] = True
    else:
        notes.append("if the storage loses its keys in a restart, run on every node: ocfs2_ctl fence unfence")
    if engine is not None:
        notes += _check_keys(engine, answers, agent, fencing.timeout, known=bool(old))

    # The disk decides between two nodes, so neither has to wait, unless the operator prefers one.
    undelayed = len(old) == len(fencing.device) and fencing.delay is None and fencing.survivor is None
    table = {"agent": like.agent, "options": options} | ({"secrets": str(like.secrets)} if like.secrets else {})
    changes: list[Change] = list(_multipath()) if multipath else []
    changes.append(edit_configuration(path, table, _is_replaced, {"delay": 0} if undelayed else {}))
    return Plan(tuple(answers), tuple(notes), tuple(changes))


def _is_replaced(table: Table) -> bool:
    return topology.names_reservations(FenceDevice.model_validate(table))


def _block_device(path: str) -> Path:
    if (device := topology.in_sysfs(path)) is None:
        raise Failure(f"{path} is not a block device" if Path(path).exists() else f"there is no device {path}")
    return device


def _wwid(device: Path) -> str:
    """That of a multipath device; empty for any other."""
    uuid = topology.attribute(device, "dm/uuid")
    return uuid.removeprefix(_MULTIPATH) if uuid.startswith(_MULTIPATH) else ""


def _units(device: Path) -> list[Path]:
    """The whole disks under a device, each with all its paths. A reservation always covers a whole LUN."""
    maps = {each.resolve() for leaf in topology.leaves(device) for each in leaf.glob("holders/*") if _wwid(each)}
    return [*maps, *(leaf for leaf in topology.leaves(device) if not any(map(_wwid, leaf.glob("holders/*"))))]


def _stable_name(unit: Path) -> str:
    for pattern in _STABLE_NAMES:
        for link in sorted(BY_ID.glob(pattern)):
            if topology.in_sysfs(str(link)) == unit and re.fullmatch(r"[\w.:-]+", link.name):
                return str(link)
    raise Failure(
        f"/dev/{unit.name} has no SCSI identifier in {BY_ID}, so it is not a shared SCSI disk. A virtual machine "
        "needs the LUN passed through, or its own iSCSI connection; else use `ocfs2_ctl fence setup sbd`"
    )


def _capabilities(path: str, agent: FenceAgent, timeout: float) -> str:
    """The answer to REPORT CAPABILITIES, from a disk that has what we need."""
    tool = disk.tool_of(agent) or disk.SG_PERSIST
    try:
        answer = disk.send(path, agent.option(tool.option), tool, f"{tool.read} -c", timeout)
    except DeviceError as trouble:
        if trouble.do.startswith("apt-get"):
            raise
        answer, why = "", str(trouble)
    else:
        # mpathpersist 0.9.4 has denied this type for a LUN on which sg_persist reports and uses it.
        lacking = tool is disk.SG_PERSIST and "Write Exclusive, registrants only: 0" in answer
        why = 'it lacks the type "write exclusive, registrants only"' if lacking else ""
    if why:
        raise Failure(f"{path} does not support persistent reservations: {why}; use `ocfs2_ctl fence setup sbd`")
    return answer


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


def _multipath() -> Iterator[Change]:
    """Have mpathpersist record this node's key. It does not preempt otherwise, and multipathd needs it for new paths.

    The setting has to be a default. mpathpersist 0.9.4 does not read the section of a single device.
    """
    text = "# Written by ocfs2_ctl fence setup scsi.\ndefaults {\n    reservation_key file\n}\n"
    change = edit_file(MULTIPATH_FILE, lambda _: text)
    if change.text != change.old_text:
        yield change
        yield Command("Have multipathd read it", ("multipathd", "reconfigure"))


def _shared_volumes(timeout: float) -> Iterator[str]:
    """The devices of the cluster filesystems that are mounted or in fstab, and of shared volume groups."""
    for table in ("--kernel", "--fstab"):
        command = ("findmnt", table, "--evaluate", "--noheadings", "--pairs", "--nofsroot", "--types", "ocfs2,gfs2")
        result = execute("findmnt", (*command, "--output", "FSTYPE,SOURCE"), timeout, kept=1 << 20)
        for kind, source in re.findall(r'^FSTYPE="(\w+)" SOURCE=(".+")$', result.output, re.MULTILINE):
            if _is_clustered(kind, path := shlex.split(source)[0]):
                yield path
    with suppress(DeviceError):  # there may be no LVM
        yield from topology.shared_volumes(("vgs",), timeout)


def _is_clustered(kind: str, path: str) -> bool:
    with suppress(O2cbError, OSError):
        if kind == "ocfs2":
            return not read_superblock(path).local
        with Path(path).open("rb") as volume:
            volume.seek(_GFS2_LOCK_PROTOCOL)
            return volume.read(len(b"lock_dlm")) == b"lock_dlm"
    return False
