"""Plans the setup of fencing by SCSI reservations. reservations.py has what it shares with NVMe."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from libo2cb.command.common import Failure
from libo2cb.config import Config, system_files
from libo2cb.config.fencing import FenceDevice
from libo2cb.ctl.setup import array_wait, reservations
from libo2cb.ctl.setup.changes import Change, Command, edit_file, require_programs
from libo2cb.ctl.setup.reservations import CacheQuestion, Plan
from libo2cb.engine.port import EngineUp
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.scsi import tables, topology
from libo2cb.fence.scsi.multipath import FROM_FILE, key_settings, wwid
from libo2cb.fence.scsi.tools import MPATHPERSIST, SG_PERSIST
from libo2cb.volumes.write_cache import volatile_cache

MULTIPATH_CONF: Final = Path("/etc/multipath.conf")
MULTIPATH_FILE: Final = Path("/etc/multipath/conf.d/ocfs2-controld.conf")


def plan(
    config: Config,
    path: Path,
    devices: Sequence[str],
    engine: EngineUp | None,
    ask: CacheQuestion | None = None,
) -> Plan:
    """Plan for the given devices, those configured already, and those of the shared volumes that this node knows.

    Args:
        devices: disks, or volumes on them.
        engine: the cluster; None if corosync does not run.
        ask: without it, fencing.cache_survives stays as it is.

    Raises:
        Failure, DeviceError: reservations cannot be used here.
    """
    fencing, kind = config.fencing, reservations.SCSI
    reservations.refuse_given_keys(filter(topology.names_reservations, fencing.device), path)
    found = reservations.find(fencing, kind, devices, engine)
    units = found.units.values()
    if len({bool(wwid(unit)) for unit in units}) > 1:
        single = next(unit.name for unit in units if not wwid(unit))
        raise Failure(f"/dev/{single} is not a multipath device, unlike the others: run `multipath -a /dev/{single}`")
    multipath = any(map(wwid, units))

    name = tables.MULTIPATH if multipath else tables.SCSI
    like = next((table for table in fencing.device if name in table.agent), FenceDevice(agent=name))
    agent = FenceAgent(like, fencing.timeout)
    programs = {tool.option.removesuffix("_path"): tool for tool in (SG_PERSIST, MPATHPERSIST)[: 1 + multipath]}
    require_programs({it: tool.package for it, tool in programs.items() if agent.option(tool.option) == it})
    examined = reservations.examine(fencing, found, agent, engine)
    options: dict[str, object] = {} if multipath else {"key_value": "hash"}
    if (aptpl := dict(like.options).get("aptpl")) is not None:
        options["aptpl"] = aptpl != "0"  # it stays true or false, and does not become text
    if multipath:
        _refuse_fixed_keys({wwid(unit) for unit in units})
        theirs = [file for file in _multipath_files() if file != MULTIPATH_FILE]
        choose = partial(array_wait.on_multipath, found.units, MULTIPATH_FILE, theirs, fencing.timeout)
    else:
        choose = partial(array_wait.on_single_paths, found.units, fencing.timeout)
    survives = reservations.ask_about_cache(fencing, found, ask)
    obstacles = reservations.must_not_wait(config, found, engine, survives=survives)
    waiting = choose(obstacles)
    if multipath and not survives:
        resetting = {}
        for disk, unit in found.units.items():
            if volatile_cache(unit) and disk not in obstacles:
                resetting[disk] = unit
        waiting = array_wait.outlasting_stalls(waiting, resetting)
    changes = (
        *_multipath_changes(waiting.retries, for_keys=multipath),
        *array_wait.iscsi_changes(waiting.iscsi),
        *reservations.reboot_after_a_panic(config),
        reservations.edit(fencing, path, found, like, {**options, **examined.options}, cache_survives=survives),
    )
    needs_stuck = bool(waiting.retries or waiting.iscsi)
    return Plan(tuple(found.units), (*examined.notes, *waiting.notes), changes, needs_stuck, survives)


def stop_waiting(names: Collection[str]) -> list[Change]:
    """The changes that take the wait for the array back from these disks."""
    rest = array_wait.without(names, MULTIPATH_FILE)
    return [*_multipath_changes(rest.retries, for_keys=False), *array_wait.iscsi_changes(rest.iscsi)]


def _multipath_files() -> list[Path]:
    return [MULTIPATH_CONF, *sorted(MULTIPATH_FILE.parent.glob("*.conf"))]


def _refuse_fixed_keys(wwids: Collection[str]) -> None:
    """Raise Failure if a fixed key is set. It would win over ours, or ours would take it from devices that need it."""
    for path in _multipath_files():
        for setting in key_settings(system_files.read(path)):
            if setting.value != FROM_FILE and (not setting.wwid or setting.wwid in wwids):
                raise Failure(
                    f"{path} line {setting.line} sets reservation_key {setting.value}, so multipathd takes no other"
                    ' key. Write "reservation_key file" there, and run this again. If that key is in use, keep it: give'
                    f' each node a [[fencing.device]] for fence_mpath with its own key, here key = "{setting.key:x}"'
                )


def _multipath_changes(retries: Mapping[str, str], *, for_keys: bool) -> Iterator[Change]:
    """Write our file with this no_path_retry for each WWID. Without `for_keys`, only if those have changed.

    The file also has mpathpersist record this node's key. It does not preempt otherwise, and multipathd needs the key
    for new paths. That has to be a default: mpathpersist 0.9.4 does not read the section of a single device.
    """
    before = array_wait.retries_in(MULTIPATH_FILE)
    text = f"{array_wait.HEADER}defaults {{\n    reservation_key file\n}}\n{array_wait.multipath_section(retries)}"
    change = edit_file(MULTIPATH_FILE, lambda _: text)
    if change.text != change.old_text and (for_keys or dict(retries) != before):
        # A device that is left without any no_path_retry would queue for ever, unless its table is loaded anew.
        scope = ("all",) if before.keys() - retries.keys() else ()
        yield change
        yield Command("Have multipathd read it", ("multipathd", "reconfigure", *scope))
