"""dlm_controld's /etc/dlm/dlm.conf, as dlm.conf(5) describes it."""

import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from libo2cb.config.reading import refuse
from libo2cb.wording import shown, unseen

MAX_STATEMENTS: Final = 4096
"""128 nodes with nine fence devices of their own take 2,304."""
_SECTIONS: Final = ("lockspace", "master", "node")


@dataclass(frozen=True, slots=True)
class Setting:
    """A line NAME=VALUE, or one that begins with lockspace, master or node."""

    line: int
    name: str
    value: str


@dataclass(frozen=True, slots=True)
class Arguments:
    """The KEY=VALUE words of one line, for a fence agent."""

    line: int
    values: dict[str, str]


@dataclass(slots=True)
class OldDevice:
    """A fence device.

    Attributes:
        name: devices whose names agree before a colon are switched together. Empty for fence_all.
        agent: the program.
        arguments: for all of its nodes.
        nodes: by node id, the arguments of its line "connect".
        unfence: whether a node switches itself on at its start.
    """

    name: str
    agent: str
    arguments: Arguments
    nodes: dict[int, Arguments] = field(default_factory=dict)
    unfence: bool = False


@dataclass(slots=True)
class DlmConf:
    """The file, in its order. The devices are by name."""

    settings: list[Setting] = field(default_factory=list)
    devices: dict[str, OldDevice] = field(default_factory=dict)


def is_dlm_conf(path: Path, text: str) -> bool:
    """Whether a file is this one and not o2cb's cluster.conf, which has stanzas that begin with "NAME:"."""
    if re.search(r"^[ \t]*(?:cluster|node|heartbeat)[ \t]*:", text, re.MULTILINE | re.IGNORECASE):
        return False
    typical = r"^[ \t]*(?:device[ \t]|fence_all\b|lockspace[ \t]|enable_\w|log_debug|post_join_delay|protocol)"
    return "dlm" in path.name or re.search(typical, text, re.MULTILINE) is not None


def parse_dlm_conf(text: str, path: Path) -> DlmConf:
    """What the text says; path is named in errors. No error quotes an agent's arguments, which may hold a password.

    Raises:
        ConfigError: names the line of the first mistake.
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
    return conf


def _read_line(conf: DlmConf, number: int, line: str) -> None:
    if found := unseen(" ".join(line.split())):
        raise ValueError(f"holds a character that cannot be seen, {found}: type it anew")
    match re.sub(r"^fence_all\s*=", "fence_all ", line).split():
        case ["fence_all", agent, *words]:
            _add(conf, OldDevice("", agent, _arguments(number, words)))
        case ["device", name, agent, *words] if "=" not in name + agent:
            _add(conf, OldDevice(name, agent, _arguments(number, words)))
        case ["connect", name, *words] if "=" not in name:
            arguments = _arguments(number, words)
            if not re.fullmatch(r"[0-9]{1,10}", node := arguments.values.pop("node", "")):
                raise ValueError("connect needs node=NODEID")
            _device(conf, name).nodes[int(node)] = arguments
        case ["unfence", name]:
            _device(conf, name).unfence = True
        case ["unfence_all" | "unfence_all=1"]:
            _device(conf, "").unfence = True
        case [word, *words] if word in _SECTIONS:
            conf.settings.append(Setting(number, word, " ".join(words)))
        case _ if setting := re.fullmatch(r"(\w+)\s*=\s*(\S*)", line):
            conf.settings.append(Setting(number, setting[1].lower(), setting[2].strip("\"'")))
        case _:
            raise ValueError("is no NAME=VALUE, and no complete line device, connect, unfence, fence_all or lockspace")


def _arguments(number: int, words: list[str]) -> Arguments:
    pairs = [word.partition("=") for word in words]
    if not all(re.fullmatch(r"[A-Za-z0-9_][\w-]*", key) and equals for key, equals, _ in pairs):
        raise ValueError("the arguments of an agent are words KEY=VALUE, without blanks inside")
    return Arguments(number, {key: value for key, _, value in pairs})


def _add(conf: DlmConf, device: OldDevice) -> None:
    if earlier := conf.devices.get(device.name):
        raise ValueError(f"{shown(device.name) or 'fence_all'} is defined in line {earlier.arguments.line} too")
    if conf.devices and (not device.name or "" in conf.devices):
        raise ValueError("fence_all and lines device exclude each other: remove one kind")
    conf.devices[device.name] = device


def _device(conf: DlmConf, name: str) -> OldDevice:
    if name not in conf.devices:
        wanted = f"device {shown(name)}" if name else "fence_all"
        raise ValueError(f'no line "{wanted} AGENT" comes before it')
    return conf.devices[name]
