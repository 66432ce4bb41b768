"""Translates the fence devices of dlm.conf into [fencing] and its device tables. Pure."""

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby
from pathlib import PurePath
from typing import Any, Final, TypeAlias

from libo2cb.config.fencing import AGENTS_DELAY, VERBOSE_OPTIONS, option_name
from libo2cb.config.values import PASSWORD_LIKE
from libo2cb.ctl.convert.dlm_conf import Arguments, DlmConf, OldDevice, is_off
from libo2cb.engine.advice import TWO
from libo2cb.wording import shown

Table: TypeAlias = dict[str, Any]

_RENAMED: Final = {"ipaddr": "ip", "login": "username", "passwd": "password", "port": "plug"}
"""Options of fence agents whose names in the examples of dlm.conf(5) are deprecated."""
_PACEMAKER: Final = "dlm_stonith"
_NO_FENCE: Final = {
    "true": "fences nothing and reports success, so a failed node could still write; not carried over",
    "false": "always fails, so that each fence is confirmed by hand; that is manual fencing here",
}
"""Programs that dlm.conf(5) suggests in place of an agent."""
_MANUAL: Final = (
    "Fencing is manual: a failed node's volumes wait for `ocfs2_ctl fence ack`. See `ocfs2_ctl fence setup --help`."
)
_RESERVATIONS: Final = ("fence_scsi", "fence_mpath")


def translate(conf: DlmConf, names: Mapping[int, str], remarks: list[str]) -> tuple[Table, list[Table]]:
    """The keys of [fencing], and its devices. What became of each line is added to `remarks`."""
    devices = list(conf.devices.values())
    if any(setting.name == "enable_fencing" and is_off(setting.value) for setting in conf.settings):
        remarks += [f"{_where(it)}: left out: with enable_fencing=0 it was not in use" for it in devices]
        remarks.append(_MANUAL)
        return {"kind": "manual"}, []
    if not devices or any(_program(device) == _PACEMAKER for device in devices):
        remarks += _with_pacemaker(devices)
        return {"kind": "pacemaker"}, []
    if not (tables := [*_tables(devices, names, remarks)]):
        remarks.append(_MANUAL)
        return {"kind": "manual"}, []
    served = {table.get("node") for table in tables}
    if None not in served and (left := [shown(name) for name in names.values() if name not in served]):
        remarks.append(f"Add a device for {' and '.join(left)}: dlm.conf has none that could be carried over.")
    remarks.append("A fenced node stays off until you power it on.")
    return {"kind": "agents", **_choose_survivor(tables, remarks)}, tables


def _with_pacemaker(devices: Sequence[OldDevice]) -> Iterator[str]:
    if not devices:
        yield 'There is no fence device, so dlm_controld asked Pacemaker to fence. That is kind = "pacemaker".'
    for device in devices:
        if _program(device) == _PACEMAKER:
            yield f'{_where(device)}: asks Pacemaker to fence. That is kind = "pacemaker".'
        else:
            yield f"{_where(device)}: NO EQUIVALENT: two fencers can choose different survivors; give it to Pacemaker"
    yield "If Pacemaker does not run here, nothing was ever fenced: see `ocfs2_ctl fence setup --help`."


def _tables(devices: Sequence[OldDevice], names: Mapping[int, str], remarks: list[str]) -> Iterator[Table]:
    """A table for each device and node. A node's devices are tried in the order of the file."""
    connected: dict[int | None, list[OldDevice]] = {}
    for device in devices:
        if not device.name:
            connected.setdefault(None, []).append(device)
            continue
        for number in device.nodes:
            connected.setdefault(number, []).append(device)
        if not device.nodes:
            remarks.append(f"{_where(device)}: left out: no node is connected to it")
    for node, own in connected.items():
        level = 0
        for group in (list(each) for _, each in groupby(own, _parallel)):
            # One of two power supplies alone would pass for a fence.
            if unusable := [device for device in group if not _program(device).startswith("fence_")]:
                remarks += [_why_not(device, unusable[0]) for device in group]
                continue
            level += 1
            for device in group:
                remarks.append(f"{_where(device)}: is [[fencing.device]]")
                yield _table(device, node, level, names, remarks)


def _parallel(device: OldDevice) -> object:
    """Equal for devices that must all succeed if they follow each other: their names agree up to a colon."""
    base, colon, _ = device.name.partition(":")
    return base if colon else device.arguments.line


def _program(device: OldDevice) -> str:
    return PurePath(device.agent).name


def _called(device: OldDevice) -> str:
    return f"device {shown(device.name)}" if device.name else "fence_all"


def _where(device: OldDevice) -> str:
    return f"line {device.arguments.line}: {_called(device)}"


def _why_not(device: OldDevice, unusable: OldDevice) -> str:
    where, program = _where(device), shown(device.agent)
    if _program(device) in _NO_FENCE:
        return f"{where}: {program} {_NO_FENCE[_program(device)]}"
    if not _program(device).startswith("fence_"):
        return (
            f"{where}: NO EQUIVALENT: {program} is not a standard agent, and might mistake a test for a fence. If it"
            " really powers a node off, call it from a script in fencing.command, which passes"
            " node=$OCFS2_FENCE_NUMBER on standard input"
        )
    return f"{where}: left out: it fences only together with {_called(unusable)}"


def _table(device: OldDevice, node: int | None, level: int, names: Mapping[int, str], remarks: list[str]) -> Table:
    keys: Table = {}
    sources = [device.arguments]
    if node is not None:
        keys["node"] = names.get(node, f"NAME-OF-NODE-{node}")
        sources.append(device.nodes[node])
        if node not in names:
            remarks.append("Replace each NAME-OF-NODE-N by the name that this node id has in corosync.conf.")
    else:
        remarks.append("The agent of fence_all gets the node's name as its plug. dlm_controld gave it the node's id.")
    keys["agent"] = device.agent
    keys |= _options(sources, node, remarks)
    if level > 1:
        keys["level"] = level
    if device.unfence:
        keys["unfence"] = True
    remarks += _adapt(device, keys)
    return keys


def _adapt(device: OldDevice, keys: Table) -> Iterator[str]:
    """Add to a table what the manual recommends for its agent, and say what is left to the administrator."""
    where, program, options = _where(device), _program(device), keys.get("options", {})
    if program == "fence_scsi" and not options.keys() & {"key", "key_value"}:
        if options.keys() & {"plug", "nodename"}:
            yield f'{where}: its keys shift when a node is removed; see "Migrating keys" in recipes.md'
        else:  # dlm_controld named no node in a way that the agent knows, so no key is in use
            keys["options"] = options | {"key_value": "hash"}
    if program == "fence_sbd":
        yield f"{where}: run `ocfs2_ctl fence setup sbd` on each node: Debian's unit stops sbd under a mount"
    if device.unfence and program not in _RESERVATIONS:
        yield f"{where}: NO EQUIVALENT for unfencing at startup: run `ocfs2_ctl fence unfence` after each boot"


def _choose_survivor(tables: Sequence[Table], remarks: list[str]) -> Table:
    """Of two nodes, the one whose device has a delay was meant to survive. Our own delay would work against that."""
    delayed = [
        table for table in tables if re.fullmatch(r"0*[1-9][0-9]{0,3}", table.get("options", {}).get("delay", ""))
    ]
    survivors = {table.get("node") for table in delayed}
    if len({table.get("node") for table in tables}) != TWO or len(survivors) != 1:
        return {}
    seconds = max(int(table["options"].pop("delay")) for table in delayed)
    remarks.append("The option delay has become fencing.survivor and fencing.delay.")
    return {"survivor": survivors.pop(), "delay": max(seconds, int(AGENTS_DELAY))}


def _options(sources: list[Arguments], node: int | None, remarks: list[str]) -> Table:
    """The keys options and secrets, from the arguments of a device and those for one of its nodes."""
    keys: Table = {}
    options: Table = {}
    secrets = []
    for source in sources:
        for typed, value in source.values.items():
            name = _RENAMED.get(option_name(typed), option_name(typed))
            if PASSWORD_LIKE.fullmatch(name):
                secrets.append((name, source))
            elif name == "action" or name in VERBOSE_OPTIONS:
                remarks.append(f"line {source.line}: {name}: left out: a fence is always a silent power-off")
            else:
                options[name] = value
    if options:
        keys["options"] = options
    if secrets:
        own = f"-{node}" if any(source is not sources[0] for _, source in secrets) else ""
        keys["secrets"] = file = f"/etc/ocfs2/fence-{sources[0].line}{own}.secret"
        remarks += [f"line {it.line}: copy {name}=... into {file}, with mode 600" for name, it in secrets]
    return keys
