"""Translates dlm.conf into controld.toml. The result is that whole file, with explanations as comments."""

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import PurePath
from typing import Final

from libo2cb.config import ConfigError, parse
from libo2cb.config.fencing import VERBOSE_OPTIONS, option_name
from libo2cb.config.values import PASSWORD_LIKE
from libo2cb.dlm_conf import Arguments, DlmConf, OldDevice, Setting
from libo2cb.wording import shown

_KEYS: Final = {"post_join_delay": ("timeouts", "join_delay"), "port": ("cluster", "port")}
_DEBUG: Final = ("daemon_debug", "debug_logfile", "plock_debug")
_FIXED: Final = {
    "enable_plock": ("1", "POSIX locks are always cluster-wide; the mount option localflocks makes them local"),
    "enable_startup_fencing": ("1", "a node that was never seen is always fenced before the first mount"),
    "enable_quorum_fencing": ("1", "a fence always needs quorum"),
    "enable_quorum_lockspace": ("1", "joins and recovery always need quorum"),
    "repeat_failed_fencing": ("1", "a failed fence is always repeated, after fencing.retry"),
    "enable_helper": ("1", "`ocfs2_ctl grow` refreshes logical volumes on the other nodes; no other command is run"),
    "plock_rate_limit": ("0", "POSIX locks have no rate limit"),
    "bind_all": ("0", "the DLM uses one address of each node"),
    "mark": ("0", "the DLM's packets get no mark"),
    "log_debug": ("0", "the kernel's debug messages stay off"),
    "protocol": ("tcp", "the DLM always uses TCP; for redundant networks use a bond"),
}
"""Options for which these daemons have one behaviour: the value that means the same, and the behaviour."""
_OWNERSHIP: Final = "who keeps the POSIX locks of a file is decided automatically"
_NO_EQUIVALENT: Final = {
    "plock_ownership": _OWNERSHIP,
    "drop_resources_time": _OWNERSHIP,
    "drop_resources_count": _OWNERSHIP,
    "drop_resources_age": _OWNERSHIP,
    "enable_concurrent_fencing": "the order of fences cannot be configured",
    "foreground": "the daemons always run in the foreground",
    "lockspace": "lockspaces keep the kernel's resource directory",
    "master": "all nodes have the same weight",
    "node": "the DLM's packets get no mark",
}
_RENAMED: Final = {"ipaddr": "ip", "login": "username", "passwd": "password", "port": "plug"}
"""Options of fence agents whose names in the examples of dlm.conf(5) are deprecated."""


def translate(conf: DlmConf, names: Mapping[int, str]) -> str:
    """The text of controld.toml.

    Args:
        conf: dlm.conf.
        names: of the nodes, by id, as far as they are known.
    """
    tables: dict[str, dict[str, object]] = {"engine": {"kind": "corosync"}, "kernel": {"driver": "dlm"}}
    remarks = [f"line {s.line}: {shown(s.name)}: {_setting(s, tables)}" for s in conf.settings]
    devices = [*_devices(conf, names, remarks)]
    tables["fencing"] = {"kind": "agents" if devices else "manual"}
    if not conf.devices:
        remarks.append("There is no fence device, so dlm_controld left fencing to Pacemaker or did without.")
    if not devices:
        remarks.append("Fencing is manual until you set it up: a failed node's volumes wait for `ocfs2_ctl fence ack`.")
    parts = [f"[{name}]\n{_lines(keys)}" for name, keys in tables.items()] + devices
    try:
        parse("\n\n".join(parts))
    except ConfigError as error:
        remarks += [f"Correct this below: {problem.key}: {shown(problem.text, 200)}" for problem in error.problems]
    head = ["/etc/ocfs2/controld.toml in place of dlm.conf. Nothing has been changed.", *dict.fromkeys(remarks)]
    head.append("Keep corosync.conf and the volumes. The steps are in migration.md, under From dlm_controld.")
    return "\n\n".join(["\n".join(f"# {line}" for line in head), *parts])


def _setting(setting: Setting, tables: dict[str, dict[str, object]]) -> str:
    """Enter a setting's equivalent into the tables, and say what became of it."""
    name, value = setting.name, setting.value.lower()
    if (name, value) == ("protocol", "detect"):
        return "not needed: the DLM always uses TCP, also where corosync has several links"
    if name in _KEYS:
        table, key = _KEYS[name]
        tables.setdefault(table, {})[key] = int(value) if re.fullmatch(r"[0-9]{1,9}", value) else value
        return f"is {table}.{key}"
    if name in _DEBUG:
        if value != "0":
            tables["log"] = {"level": "debug"}
        return 'is log.level = "debug", which goes to the journal' if value != "0" else "is the default log.level"
    if name == "enable_fencing":
        return 'would be fencing.kind = "none", which loses data; not carried over' if value == "0" else "is [fencing]"
    if name in _FIXED:
        same, behaviour = _FIXED[name]
        return f"{'not needed' if value == same else 'NO EQUIVALENT'}: {behaviour}"
    return f"NO EQUIVALENT: {_NO_EQUIVALENT.get(name, 'it is not in dlm.conf(5)')}"


def _devices(conf: DlmConf, names: Mapping[int, str], remarks: list[str]) -> Iterator[str]:
    """A table for each device and node. Devices are tried in the file's order; those with one base name together."""
    groups: dict[str, list[OldDevice]] = {}
    for device in conf.devices.values():
        groups.setdefault(device.name.partition(":")[0], []).append(device)
    levels: dict[int | None, int] = {}
    for group in groups.values():
        # One of two power supplies alone would pass for a fence.
        if unusable := [device for device in group if not PurePath(device.agent).name.startswith("fence_")]:
            remarks += [_why_not(device, unusable) for device in group]
            continue
        nodes = {device.name: [*device.nodes] if device.name else [None] for device in group}
        for node in {node for of_device in nodes.values() for node in of_device}:
            levels[node] = levels.get(node, 0) + 1
        for device in group:
            became = "is [[fencing.device]]" if nodes[device.name] else "left out: no node is connected to it"
            remarks.append(f"line {device.arguments.line}: {_called(device)}: {became}")
            for node in nodes[device.name]:
                yield _table(device, node, levels[node], names, remarks)


def _called(device: OldDevice) -> str:
    return f"device {shown(device.name)}" if device.name else "fence_all"


def _why_not(device: OldDevice, unusable: list[OldDevice]) -> str:
    where, program = f"line {device.arguments.line}: {_called(device)}", shown(device.agent)
    if PurePath(device.agent).name == "dlm_stonith":
        return f"{where}: NO EQUIVALENT: Pacemaker's fences do not count here; configure its devices in this file"
    if device in unusable:
        return (
            f"{where}: NO EQUIVALENT: {program} is not a standard agent, and might mistake a test for a fence; call it"
            " from a script in fencing.command, which passes node=$OCFS2_FENCE_NUMBER on standard input"
        )
    return f"{where}: left out: it fences only together with {_called(unusable[0])}"


def _table(device: OldDevice, node: int | None, level: int, names: Mapping[int, str], remarks: list[str]) -> str:
    keys: dict[str, object] = {}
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
    return f"[[fencing.device]]\n{_lines(keys)}"


def _options(sources: list[Arguments], node: int | None, remarks: list[str]) -> dict[str, object]:
    """The keys options and secrets, from the arguments of a device and those for one of its nodes."""
    keys: dict[str, object] = {}
    options: dict[str, object] = {}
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


def _lines(keys: Mapping[str, object]) -> str:
    return "\n".join(_assignment(key, value) for key, value in keys.items())


def _assignment(key: str, value: object) -> str:
    """In TOML, which writes texts, numbers and truth values as JSON does."""
    name = key if key.isascii() else json.dumps(key, ensure_ascii=False)
    if isinstance(value, dict):
        return f"{name} = {{ {', '.join(_assignment(*item) for item in value.items())} }}"
    return f"{name} = {json.dumps(value, ensure_ascii=False)}"
