"""Parses dlm_controld's /etc/dlm/dlm.conf, as described in dlm.conf(5)."""

import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from libo2cb.config.reading import refuse
from libo2cb.wording import describe_invisible, shown

MAX_STATEMENTS: Final = 4096
"""For scale: 128 nodes with nine fence devices each need 2,304."""
_SECTIONS: Final = ("lockspace", "master", "node")


@dataclass(frozen=True, slots=True)
class Setting:
    """A NAME=VALUE line, or a line that starts with lockspace, master or node."""

    line: int
    name: str
    value: str


@dataclass(frozen=True, slots=True)
class Arguments:
    """The KEY=VALUE arguments for a fence agent, from one line."""

    line: int
    values: dict[str, str]


@dataclass(slots=True)
class OldDevice:
    """A fence device.

    Attributes:
        name: devices whose names match up to a colon are switched together. Empty for fence_all.
        agent: the program.
        arguments: the arguments common to all its nodes.
        nodes: by node id, the arguments from the node's "connect" line.
        unfence: whether a node unfences itself at startup.
    """

    name: str
    agent: str
    arguments: Arguments
    nodes: dict[int, Arguments] = field(default_factory=dict)
    unfence: bool = False


@dataclass(slots=True)
class DlmConf:
    """The file's contents, in order.

    Attributes:
        settings: those that are in force.
        devices: by name. A further device of the same name has its line in the key too.
        ignored: for each line that dlm_controld does not use, the line that it uses instead.
    """

    settings: list[Setting] = field(default_factory=list)
    devices: dict[str, OldDevice] = field(default_factory=dict)
    ignored: dict[int, int] = field(default_factory=dict)


def is_off(value: str) -> bool:
    """Whether dlm_controld takes a value for "off". It reads a number, so "yes" is off too."""
    return not re.match(r"[+-]?0*[1-9]", value)


def is_dlm_conf(path: Path, text: str) -> bool:
    """Whether a file is a dlm.conf rather than o2cb's cluster.conf, whose stanzas start with "NAME:"."""
    if re.search(r"^[ \t]*(?:cluster|node|heartbeat)[ \t]*:", text, re.MULTILINE | re.IGNORECASE):
        return False
    typical = r"^[ \t]*(?:device[ \t]|fence_all\b|lockspace[ \t]|enable_\w|log_debug|post_join_delay|protocol)"
    return "dlm" in path.name or re.search(typical, text, re.MULTILINE) is not None


def parse_dlm_conf(text: str, path: Path) -> DlmConf:
    """Parse the text; `path` is used in errors. Errors never quote an agent's arguments, which may contain a password.

    Raises:
        ConfigError: gives the line of the first error.
    """
    conf = DlmConf()
    lines = [(number, line.strip()) for number, line in enumerate(text.split("\n"), 1)]
    lines = [(number, line) for number, line in lines if line and not line.startswith("#")]
    if len(lines) > MAX_STATEMENTS:
        refuse(path, f"has more than {MAX_STATEMENTS} settings: is it the right file?")
    for number, line in lines:
        try:
            _read_line(conf, number, re.split(r"\s#", line, maxsplit=1)[0].rstrip())
        except ValueError as error:
            refuse(path, str(error), number)
    _drop_overridden(conf)
    return conf


def _drop_overridden(conf: DlmConf) -> None:
    """The last line for a setting counts. dlm_controld reads no device after a fence_all."""
    last = {setting.name: setting.line for setting in conf.settings if setting.name not in _SECTIONS}
    conf.ignored |= {it.line: last[it.name] for it in conf.settings if last.get(it.name, it.line) != it.line}
    conf.settings = [setting for setting in conf.settings if setting.line not in conf.ignored]
    if for_all := conf.devices.get(""):
        others = (device for device in conf.devices.values() if device is not for_all)
        conf.ignored |= {device.arguments.line: for_all.arguments.line for device in others}
        conf.devices = {"": for_all}


def _read_line(conf: DlmConf, number: int, line: str) -> None:
    if found := describe_invisible(" ".join(line.split())):
        raise ValueError(f"contains an invisible character, {found}: retype it")
    match re.sub(r"^fence_all\s*=", "fence_all ", line).split():
        case ["fence_all", agent, *words]:
            _add(conf, OldDevice("", agent, _arguments(number, words)))
        case ["device", name, agent, *words] if "=" not in name + agent:
            _add(conf, OldDevice(name, agent, _arguments(number, words)))
        case ["connect", name, *words] if "=" not in name:
            _connect(conf, name, _arguments(number, words))
        case ["unfence", name]:
            _device(conf, name).unfence = True
        case ["unfence_all" | "unfence_all=1"]:
            _device(conf, "").unfence = True
        case [word, *words] if word in _SECTIONS:
            conf.settings.append(Setting(number, word, " ".join(words)))
        case _ if setting := re.fullmatch(r"(\w+)\s*=\s*(\S*)", line):
            conf.settings.append(Setting(number, setting[1].lower(), setting[2].strip("\"'")))
        case _:
            raise ValueError(
                "is neither NAME=VALUE nor a complete device, connect, unfence, fence_all or lockspace line"
            )


def _arguments(number: int, words: list[str]) -> Arguments:
    pairs = [word.partition("=") for word in words]
    if not all(re.fullmatch(r"[A-Za-z0-9_][\w-]*", key) and equals for key, equals, _ in pairs):
        raise ValueError("agent arguments must be KEY=VALUE, without spaces inside")
    return Arguments(number, {key: value for key, _, value in pairs})


def _connect(conf: DlmConf, name: str, arguments: Arguments) -> None:
    """Of two lines for one node, the first counts."""
    if not re.fullmatch(r"[0-9]{1,10}", node := arguments.values.pop("node", "")):
        raise ValueError("connect needs node=NODEID")
    if (first := _device(conf, name).nodes.setdefault(int(node), arguments)) is not arguments:
        conf.ignored[arguments.line] = first.line


def _add(conf: DlmConf, device: OldDevice) -> None:
    if conf.devices and not device.name and "" not in conf.devices:
        raise ValueError("fence_all and device lines are mutually exclusive: remove one kind")
    conf.devices[f"{device.name} {device.arguments.line}" if device.name in conf.devices else device.name] = device


def _device(conf: DlmConf, name: str) -> OldDevice:
    """The latest of this name."""
    for device in reversed(conf.devices.values()):
        if device.name == name:
            return device
    wanted = f"device {shown(name)}" if name else "fence_all"
    raise ValueError(f'no line "{wanted} AGENT" comes before it')
