"""What the setups of SCSI and NVMe reservations share. They change no disk: the daemons register and reserve."""

import os
import re
import shlex
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeAlias

from libo2cb.command.common import Failure
from libo2cb.config import Config, Fencing
from libo2cb.config.fencing import FenceDevice
from libo2cb.ctl.check import panic
from libo2cb.ctl.check.volumes import shared_volume_groups
from libo2cb.ctl.setup import layers
from libo2cb.ctl.setup.changes import Change, Command, edit_configuration, edit_file
from libo2cb.ctl.setup.config_edit import Table
from libo2cb.ctl.setup.locate import name_silent_disks
from libo2cb.drivers import traits
from libo2cb.engine.advice import IF_DISKLESS_HERE
from libo2cb.engine.port import EngineUp
from libo2cb.errors import O2cbError
from libo2cb.fence import shared_disk
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.scsi import abort, keys, nvme, tables, tgt, topology
from libo2cb.fence.scsi.disk import Disk, named_disks
from libo2cb.fence.scsi.multipath import units
from libo2cb.fence.scsi.rules import NEW_HOST_ID, UNFENCE, Reading, if_gone
from libo2cb.fence.scsi.tools import SG_PERSIST, tool_of
from libo2cb.fence.secret_file import DeviceError, NotInstalled
from libo2cb.human import some
from libo2cb.kernel.disks import block, disk_names, silent_disks
from libo2cb.kernel.disks.gfs2_superblock import read_gfs2_superblock
from libo2cb.kernel.disks.superblock import read_superblock
from libo2cb.volumes.cached_disks import cached_array_disks, unprotected_neighbours
from libo2cb.volumes.fstab import device_path
from libo2cb.volumes.table import mounted, read_table
from libo2cb.volumes.write_cache import volatile_cache
from protocol.array_outage import RESET_SECONDS
from protocol.frozen import FrozenMap, frozen

BY_ID: Final = Path("/dev/disk/by-id")
_MULTIPATH_LINKS: Final = "dm-uuid-mpath-*"

CacheQuestion: TypeAlias = Callable[[Fencing, Mapping[str, Path]], bool | None]
"""Gives the new value of fencing.cache_survives, for the disks that report a volatile cache, which come by name."""


@frozen
class Kind:
    """What differs between the setups for SCSI and for NVMe.

    Attributes:
        command: the last word of its setup.
        title: for messages.
        links: those that udev makes from a disk's own identifier, best first.
        unnamed: what to do about a disk that has none.
    """

    command: str
    title: str
    links: tuple[str, ...]
    unnamed: str

    def has_table(self, table: FenceDevice) -> bool:
        """Whether a [[fencing.device]] of controld.toml is for reservations of this kind."""
        return topology.names_reservations(table) and (tables.NVME in table.agent) == (self is NVME)


SCSI: Final = Kind(
    "scsi",
    "SCSI",
    (_MULTIPATH_LINKS, *disk_names.SCSI_LINKS),
    "A virtual machine needs its own iSCSI connection. A LUN that is passed through works only with one such guest on"
    " each host, and without migration, because the storage knows only the host's connection. Else use"
    " `ocfs2_ctl fence setup sbd`",
)
NVME: Final = Kind(
    "nvme",
    "NVMe",
    (_MULTIPATH_LINKS, *disk_names.NVME_LINKS),
    "Give the namespace an NGUID or a UUID on the storage, or use `ocfs2_ctl fence setup sbd`",
)


@frozen
class Plan:
    """The setup of one node.

    Attributes:
        disks: the stable names of all shared disks.
        notes: what was found, for the operator.
        changes: what is to be done.
        needs_stuck: the changes make I/O wait for lost paths, which is only safe with timeouts.stuck.
        cache_survives: the answer that the other nodes need too; None if there is none, or no disk reports a cache.
    """

    disks: tuple[str, ...]
    notes: tuple[str, ...]
    changes: tuple[Change, ...]
    needs_stuck: bool = False
    cache_survives: bool | None = None


@frozen
class Found:
    """The disks that one run of `fence setup scsi` or `fence setup nvme` makes fence disks.

    Attributes:
        units: their directories in sysfs, sorted by stable name.
        reasons: why each is included; empty if it was given.
        others: the disks of shared volumes that still need the other setup: NVMe ones for SCSI, and the reverse.
    """

    kind: Kind
    units: dict[str, Path]
    reasons: dict[Path, str]
    others: tuple[str, ...]

    def with_cache(self) -> dict[str, Path]:
        """Those of `units` that lie on an array and report a write cache."""
        return {name: unit for name, unit in self.units.items() if cached_array_disks(unit)}


@frozen
class Examined:
    """What the disks have answered.

    Attributes:
        notes: for the operator.
        options: those that the disks need in their [[fencing.device]].
    """

    notes: tuple[str, ...]
    options: FrozenMap[str, object]


def refuse_given_keys(old: Iterable[FenceDevice], path: Path) -> None:
    """Raise Failure if controld.toml sets the nodes' keys itself, which the setup's new section would change."""
    if any(map(topology.sets_keys, old)):
        raise Failure(f"{path} sets the nodes' keys, which must stay: add the disks to the option devices there")


def find(fencing: Fencing, kind: Kind, devices: Sequence[str], engine: EngineUp | None) -> Found:
    """The disks under these devices, those configured already, and those of the shared volumes that this node knows.

    Raises:
        Failure: one cannot be used.
    """
    sources = dict.fromkeys(_shared_volumes(fencing.timeout, engine), "holds a shared volume")
    configured = configured_disks(fencing, kind)
    sources |= dict.fromkeys(configured, "is already configured") | dict.fromkeys(devices, "")
    reasons: dict[Path, str] = {}
    others: dict[Path, None] = {}
    for source, why in sources.items():
        if source in configured and not Path(source).exists():
            do = f"attach it; {IF_DISKLESS_HERE}; {if_gone(source)}"
            raise Failure(f"{source} is configured, but this node has no such device: {do}")
        device = _block_device(source)
        if unshared := shared_disk.divergence(device):
            what = f"{source}, which {why}" if why else source
            raise Failure(f"reservations cannot fence {what}: {unshared}. Instead, {shared_disk.ALTERNATIVES}")
        ours = [unit for unit in units(device) if _kind_of(unit) is kind]
        if not ours and (source in devices or source in configured):
            other = _kind_of(device)
            do = f"ocfs2_ctl fence setup {other.command} {shlex.quote(source)}"
            raise Failure(f"{source} is not on {kind.title}. For {other.title}, run: {do}")
        reasons |= dict.fromkeys(ours, why)
        others |= dict.fromkeys(unit for unit in units(device) if unit not in ours)
    covered = configured_disks(fencing)
    left = tuple(block.device_node(unit.name) for unit in others if block.uncovered(unit, covered))
    return Found(kind, dict(sorted((_stable_name(unit, kind), unit) for unit in reasons)), reasons, left)


def examine(fencing: Fencing, found: Found, agent: FenceAgent, engine: EngineUp | None) -> Examined:
    """Ask the disks what they support.

    Raises:
        Failure, DeviceError: one cannot be used.
    """
    if on_tgt := list(filter(tgt.serves, found.units)):
        raise Failure(f"reservations cannot fence {' and '.join(on_tgt)}: {tgt.FAULTS}. Instead, {tgt.INSTEAD}")
    disks = [Disk(name, "", agent, tool_of(agent) or SG_PERSIST, fencing.timeout) for name in found.units]
    known = any(map(topology.names_reservations, fencing.device))
    owners = _owners(engine) if engine else {}
    notes, warnings, options = [], [], dict[str, object]()
    for disk in disks:
        reading, why = _require_reservations(disk), found.reasons[found.units[disk.path]]
        notes.append(f"{disk.path} supports reservations{f' (it {why})' if why else ''}")
        if disk.lacks_only_abort(0, reading):
            options[tables.PLAIN_PREEMPT] = True
            notes.append(
                f"{disk.path} has no PREEMPT AND ABORT, so {tables.PLAIN_PREEMPT} is set: a fence removes the key, and"
                f" then waits {abort.UNSEEN_ABORT_SECONDS:g} s for the failed node's last writes"
            )
        if engine:
            warnings += _check_keys(reading, owners, engine, known=known)
    warnings += _foreign_data(fencing, found, engine)
    for why, do in topology.lvm_reservations(found.units, fencing.timeout):
        raise Failure(f"{why}. Run: {do}")
    if forgetful := [disk.path for disk in disks if not ((kept := disk.persistence()) and kept.capable)]:
        notes.append(
            f"WARNING: the keys on {' and '.join(forgetful)} may not survive a restart of the storage. So a node that"
            f" may have been fenced resets itself after {RESET_SECONDS} s without all paths, as all nodes do without"
            f" their only switch. After a restart of the storage, run on every node: {UNFENCE}"
        )
    if found.others:
        do = f"ocfs2_ctl fence setup {(SCSI if found.kind is NVME else NVME).command} {shlex.join(found.others)}"
        notes.append(f"WARNING: a shared volume is also on disks of another kind. For those, run: {do}")
    return Examined((*notes, *warnings), FrozenMap(options))


def ask_about_cache(fencing: Fencing, found: Found, ask: CacheQuestion | None) -> bool | None:
    """Whether the write cache of these disks survives a crash; None if there is no answer, or they report none."""
    cached = found.with_cache()
    if not cached:
        return None
    return ask(fencing, cached) if ask else fencing.cache_survives


def must_not_wait(config: Config, found: Found, engine: EngineUp | None, *, survives: bool | None) -> dict[str, str]:
    """Why I/O must not begin to wait for the array, by the names of the disks for which that is so.

    An early error protects the data if the array has lost its cache. So a disk with a volatile cache may wait only if
    the daemon's reset does that instead.
    """
    if survives or (survives is None and config.fencing.cache_survives):
        return {}
    protected = _protected_by_reset(config, found, engine)
    obstacles = {}
    for name, unit in found.units.items():
        exposed = unprotected_neighbours(unit, protected)
        if volatile_cache(unit) and unit not in protected:
            obstacles[name] = "it reports a volatile write cache, and no node resets itself for what it holds"
        elif exposed:
            titles = some([block.title(disk) for disk in exposed])
            obstacles[name] = f"{titles} would wait too, and no node resets itself for the volatile write cache there"
    return obstacles


def _protected_by_reset(config: Config, found: Found, engine: EngineUp | None) -> set[Path]:
    """The disks with a cache that hold a shared volume, or are blank and so about to get one."""
    cached = found.with_cache()
    if not cached or not traits(config.kernel.driver).lockspaces:
        return set()
    ours = _layers_of_shared_volumes(config.fencing, engine)
    protected = set()
    for name, unit in cached.items():
        with suppress(Failure):  # it cannot be read
            is_for_the_cluster = unit in ours or not _foreign_signatures(name, unit, ours)
            if is_for_the_cluster and not shared_disk.is_below_mirror(unit):
                protected.add(unit)
    return protected


def edit(
    fencing: Fencing,
    path: Path,
    found: Found,
    like: FenceDevice,
    options: Mapping[str, object],
    *,
    cache_survives: bool | None = None,
) -> Change:
    """The change of controld.toml that writes one [[fencing.device]] for all nodes, with these options added.

    It also records `cache_survives`, unless that is None.
    """
    kind, old = found.kind, list(filter(topology.names_reservations, fencing.device))
    if any(dict(each.options).get(tables.PLAIN_PREEMPT) for each in filter(kind.has_table, old)):
        options = {**options, tables.PLAIN_PREEMPT: True}  # it must also outlast a change to multipath
    table: dict[str, object] = {
        "agent": like.agent,
        "options": {**dict(like.options), "devices": ",".join(found.units), **options},
    }
    if like.secrets:
        table["secrets"] = str(like.secrets)
    # A fence needs the disks of both kinds, so they are no alternatives.
    if levels := [each.level for each in old if not kind.has_table(each)]:
        table["level"] = min(levels)

    def is_replaced(each: Table) -> bool:
        return kind.has_table(FenceDevice.model_validate(each))

    # The disk decides between two nodes, so neither has to wait, unless the operator prefers one.
    undelayed = len(old) == len(fencing.device) and fencing.delay is None and fencing.survivor is None
    settings: dict[str, object] = {"delay": 0} if undelayed else {}
    if cache_survives is not None:
        settings["cache_survives"] = cache_survives
    return edit_configuration(path, table, is_replaced, settings)


def reboot_after_a_panic(config: Config) -> Iterator[Change]:
    """The changes that set kernel.panic, now and in later boots. A value other than 0 is left as it is."""
    if panic.stays_in_a_panic(config):
        comment = "# Written by ocfs2_ctl fence setup. A node can panic when a fence takes its disks away."
        yield edit_file(panic.SYSCTL_FILE, lambda _: f"{comment}\nkernel.panic = {panic.REBOOT_SECONDS}\n")
        write = f"echo {panic.REBOOT_SECONDS} >{shlex.quote(str(panic.SETTING))}"
        yield Command(f"Make this node reboot {panic.REBOOT_SECONDS} s after a kernel panic", ("sh", "-c", write))


def configured_disks(fencing: Fencing, kind: Kind | None = None) -> list[str]:
    """The fence disks as controld.toml spells them: those of SCSI, of NVMe, or of both."""
    wanted = filter(kind.has_table if kind else topology.names_reservations, fencing.device)
    return [each for table in wanted for each in named_disks(dict(table.options))]


def _block_device(path: str) -> Path:
    if (device := block.in_sysfs(path)) is None:
        missing = f"there is no device {path}: connect the disk to this node first, and check its name with lsblk"
        raise Failure(f"{path} is not a block device" if Path(path).exists() else f"{missing}; {IF_DISKLESS_HERE}")
    return device


def _kind_of(device: Path) -> Kind:
    return NVME if nvme.lies_on_namespace(device) else SCSI


def _stable_name(unit: Path, kind: Kind) -> str:
    for link in disk_names.links_in(BY_ID, kind.links):
        if block.in_sysfs(str(link)) == unit and re.fullmatch(r"[\w.:-]+", link.name):
            return str(link)
    why = f"/dev/{unit.name} has no {kind.title} identifier in {BY_ID}, so it is not a shared {kind.title} disk"
    raise Failure(f"{why}. {kind.unnamed}")


def _require_reservations(disk: Disk) -> Reading:
    why = ""
    for path in disk.live_paths():
        try:
            why = disk.transport.lack(path)
            break
        except NotInstalled:
            raise
        except DeviceError as trouble:
            why = str(trouble)
    if why:
        raise Failure(f"{disk.path} does not support persistent reservations: {why}; use `ocfs2_ctl fence setup sbd`")
    if (reading := disk.read()).split:
        raise Failure(f"{reading.error}; use only paths that share their reservations, or `ocfs2_ctl fence setup sbd`")
    if reading.error:
        raise Failure(f"cannot use the reservation of {disk.path}: {reading.error}")
    return reading


def _owners(engine: EngineUp) -> dict[int, str]:
    """The nodes by their keys. Refuses names that give the same key."""
    owners: dict[int, str] = {}
    for node in engine.nodes:
        if (other := owners.setdefault(keys.hashed(engine.cluster, node.name), node.name)) != node.name:
            do = "give each node its own [[fencing.device]] section, with a different `key` in its options"
            raise Failure(f"{other} and {node.name} would get the same key: {do}")
    return owners


def _check_keys(reading: Reading, owners: Mapping[int, str], engine: EngineUp, *, known: bool) -> list[str]:
    """Raise Failure if this node has another's NVMe host id. Warn of keys of no node, unless `known` is set."""
    twin = owners.get(reading.host_key or 0)
    if any(node.name == twin and node.number != engine.local for node in engine.nodes):
        raise Failure(f"this node reaches {reading.disk} with the NVMe host id of {twin}: {NEW_HOST_ID}")
    if known or not (foreign := sorted(reading.keys - owners.keys())):
        return []
    listed = " ".join(f"{key:#x}" for key in foreign)
    return [f"WARNING: {reading.disk} has the keys {listed} of another program or host. A fence will remove them"]


def _foreign_data(fencing: Fencing, found: Found, engine: EngineUp | None) -> Iterator[str]:
    """A warning for each new fence disk that holds something else than a shared volume. Its name may be mistyped."""
    configured = set(map(block.in_sysfs, configured_disks(fencing)))
    ours = _layers_of_shared_volumes(fencing, engine)
    effect = (
        "Once it is reserved, other machines will be unable to write to it: make sure that only this cluster uses it"
    )
    for name, unit in found.units.items():
        if unit in configured:
            continue
        try:
            signatures = " and ".join(_foreign_signatures(name, unit, ours))
        except Failure as failure:
            yield f"WARNING: {failure}. {effect}"
            continue
        if signatures:
            yield f"WARNING: {name} has the signature of {signatures}, and not that of a cluster volume. {effect}"


def _layers_of_shared_volumes(fencing: Fencing, engine: EngineUp | None) -> set[Path]:
    volumes = filter(None, map(block.in_sysfs, _shared_volumes(fencing.timeout, engine)))
    return {layer for volume in volumes for layer in block.layers(volume)}


def _foreign_signatures(name: str, unit: Path, ours: Collection[Path]) -> list[str]:
    """Those of a disk and its partitions. The table of a disk that has a shared volume does not count."""
    parts = {part: block.device_node(part.name) for part in _partitions(unit)}
    foreign = [path for part, path in parts.items() if part not in ours and not _is_clustered(path)]
    if len(foreign) == len(parts) and unit not in ours and not _is_clustered(name):
        foreign.insert(0, name)
    return list(dict.fromkeys(each for path in foreign for each in layers.signatures(path)))


def _partitions(unit: Path) -> list[Path]:
    """The kernel's, or those that kpartx has made of a multipath device."""
    mapped = (each.resolve() for each in unit.glob("holders/*") if block.attribute(each, "dm/uuid").startswith("part"))
    return sorted((*(each.parent for each in unit.glob("*/partition")), *mapped))


def _shared_volumes(timeout: float, engine: EngineUp | None) -> Iterator[str]:
    """The devices of the cluster filesystems that are mounted or configured, and of this cluster's volume groups."""
    entries = (*mounted().values(), *read_table())
    for source in dict.fromkeys(entry.source for entry in entries if entry.is_cluster_volume):
        if _is_clustered(path := os.path.realpath(device_path(source))):
            yield path
    silent = name_silent_disks()
    try:
        if engine:
            yield from topology.shared_volumes_of(engine.cluster, timeout)
        else:
            yield from topology.shared_volumes(("vgs",), timeout)
    except DeviceError:  # there may be no LVM
        if silent and shared_volume_groups():
            why = f"LVM cannot list the disks of its shared volume groups while {silent[0]} does not answer"
            raise Failure(f"{why}: {silent_disks.REMEDY}") from None


def _is_clustered(path: str) -> bool:
    with suppress(O2cbError):
        return not (read_gfs2_superblock(path) or read_superblock(path)).local
    return False
