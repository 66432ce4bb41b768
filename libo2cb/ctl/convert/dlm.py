"""Translates dlm.conf into controld.toml. The result is that whole file, with explanations as comments."""

import json
import re
from collections.abc import Mapping
from typing import Final

from libo2cb.config import ConfigError, parse
from libo2cb.ctl.convert import fencing as convert_fencing
from libo2cb.ctl.convert.dlm_conf import DlmConf, Setting, is_off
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
    "protocol": ("tcp", "the DLM always uses TCP; for redundant networks use a bond or cluster.detour"),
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


def translate(conf: DlmConf, names: Mapping[int, str], command_line: str = "") -> str:
    """The text of controld.toml.

    Args:
        conf: dlm.conf.
        names: of the nodes, by id, as far as they are known.
        command_line: the options with which dlm_controld is started.
    """
    tables: dict[str, dict[str, object]] = {"engine": {"kind": "corosync"}, "kernel": {"driver": "dlm"}}
    remarks = [f"line {s.line}: {shown(s.name)}: {_setting(s, tables)}" for s in conf.settings]
    remarks += [
        f"line {n}: left out: dlm_controld uses line {used} instead" for n, used in sorted(conf.ignored.items())
    ]
    if command_line.strip():
        remarks.append("NOT TRANSLATED: DLM_CONTROLD_OPTS in /etc/default/dlm, whose options override dlm.conf.")
    tables["fencing"], found = convert_fencing.translate(conf, names, remarks)
    devices = [f"[[fencing.device]]\n{_lines(keys)}" for keys in found]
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
        return "the DLM always uses TCP. Where corosync has several links, SCTP used them all: see cluster.detour"
    if name in _KEYS:
        table, key = _KEYS[name]
        tables.setdefault(table, {})[key] = int(value) if re.fullmatch(r"[0-9]{1,9}", value) else value
        return f"is {table}.{key}"
    if name in _DEBUG:
        if value != "0":
            tables["log"] = {"level": "debug"}
        return 'is log.level = "debug", which goes to the journal' if value != "0" else "is the default log.level"
    if name == "enable_fencing":
        return 'would be fencing.kind = "none", which loses data; not carried over' if is_off(value) else "is [fencing]"
    if name in _FIXED:
        same, behaviour = _FIXED[name]
        return f"{'not needed' if value == same else 'NO EQUIVALENT'}: {behaviour}"
    return f"NO EQUIVALENT: {_NO_EQUIVALENT.get(name, 'it is not in dlm.conf(5)')}"


def _lines(keys: Mapping[str, object]) -> str:
    return "\n".join(_assignment(key, value) for key, value in keys.items())


def _assignment(key: str, value: object) -> str:
    """In TOML, which writes texts, numbers and truth values as JSON does."""
    name = key if key.isascii() else json.dumps(key, ensure_ascii=False)
    if isinstance(value, dict):
        return f"{name} = {{ {', '.join(_assignment(*item) for item in value.items())} }}"
    return f"{name} = {json.dumps(value, ensure_ascii=False)}"
