"""Parses the classic stack's /etc/ocfs2/cluster.conf, whether written by o2cb or edited by hand.

A stanza is a "cluster:", "node:" or "heartbeat:" line followed by "key = value" lines. Indentation, blank lines,
comments, quotes and the case of keys are ignored.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NoReturn

from libo2cb.config.problems import ConfigError, Problem
from libo2cb.config.reading import refuse
from libo2cb.engine.corosync.addresses import is_ipv4
from libo2cb.kernel.limits import MAX_PORT, bad_cluster_name
from libo2cb.wording import shown
from protocol.identity import NodeIdentity

MAX_BYTES: Final = 1 << 20
MAX_NODE_NUMBER: Final = 254
_KEYS: Final = {
    "cluster": ("name", "node_count", "heartbeat_mode"),
    "node": ("name", "cluster", "number", "ip_address", "ip_port"),
    "heartbeat": ("cluster", "region"),
}


@dataclass(slots=True)
class OldCluster:
    """A cluster defined in the file.

    Attributes:
        name: as written in its stanza.
        counted: its node_count, if set.
        global_heartbeat: whether it uses dedicated heartbeat devices.
        nodes: in file order. Numbers start at 0.
    """

    name: str
    counted: int | None
    global_heartbeat: bool
    nodes: list[NodeIdentity] = field(default_factory=list)


@dataclass(slots=True)
class _Stanza:
    path: Path
    kind: str
    line: int
    values: dict[str, str] = field(default_factory=dict)
    lines: dict[str, int] = field(default_factory=dict)

    def refuse(self, key: str, why: str) -> NoReturn:
        raise ConfigError(self.path, (Problem(key, why, self.lines.get(key, self.line)),))

    def text(self, key: str) -> str:
        return self.values.get(key) or self.refuse(key, f"missing in this {self.kind}: add  {key} = VALUE")

    def name(self) -> str:
        if not re.fullmatch(r"[\w.+-]{1,64}", name := self.text("name")):
            self.refuse("name", f'"{shown(name)}" is not 1 to 64 letters, digits, dots, _ and -')
        return name

    def number(self, key: str, least: int, most: int) -> int:
        text = self.text(key)
        if not re.fullmatch(r"\d{1,9}", text) or not least <= int(text) <= most:
            self.refuse(key, f'"{shown(text)}" is not a number from {least} to {most}')
        return int(text)


def parse_cluster_conf(text: str, path: Path) -> list[OldCluster]:
    """Return the clusters that have nodes. `path` is used in error messages.

    Raises:
        ConfigError: gives the line and key of the first error.
    """
    stanzas = [*_stanzas(text, path)]
    clusters: dict[str, OldCluster] = {}
    for stanza in (s for s in stanzas if s.kind == "cluster"):
        name = stanza.name()
        if why := "it appears twice in the file" if name in clusters else bad_cluster_name(name):
            stanza.refuse("name", f"cluster {name}: {why}")
        counted = stanza.number("node_count", 0, MAX_NODE_NUMBER + 1) if "node_count" in stanza.values else None
        clusters[name] = OldCluster(name, counted, stanza.values.get("heartbeat_mode", "").lower() == "global")
    by_lower_case = {name.lower(): cluster for name, cluster in reversed(clusters.items())}
    for stanza in (s for s in stanzas if s.kind == "node"):
        name = stanza.text("cluster")
        cluster = clusters.get(name) or by_lower_case.get(name.lower())
        if cluster is None:
            stanza.refuse("cluster", f'no "cluster:" stanza has the name {shown(name)}')
        cluster.nodes.append(_node(stanza, cluster.nodes))
    return [c for c in clusters.values() if c.nodes] or refuse(path, 'has no "node:" stanza: is it the right file?')


def _node(stanza: _Stanza, others: list[NodeIdentity]) -> NodeIdentity:
    # The kernel reads 010 as ten, and corosync would read eight.
    address = re.sub(r"\b0+(?=\d)", "", stanza.text("ip_address"))
    if not is_ipv4(address):
        stanza.refuse("ip_address", f'"{shown(stanza.text("ip_address"))}" is not an IPv4 address')
    port = stanza.number("ip_port", 1, MAX_PORT) if "ip_port" in stanza.values else 7777
    node = NodeIdentity(stanza.number("number", 0, MAX_NODE_NUMBER), address, port, stanza.name())
    for other in others:
        for key, same in (
            ("name", other.name.lower() == node.name.lower()),
            ("number", other.number == node.number),
            ("ip_address", other.address == address),
        ):
            if same:
                stanza.refuse(key, f"node {other.name} has the same value: give each node its own")
    return node


def _stanzas(text: str, path: Path) -> Iterator[_Stanza]:
    stanza = None
    for number, typed in enumerate(text.split("\n"), 1):
        line = re.split(r"[#;]", typed)[0].strip()
        if not line:
            continue
        key, _, value = (part.strip() for part in line.partition("=" if "=" in line else ":"))
        key = key.lower()
        if key in _KEYS and not value and "=" not in line:
            yield (stanza := _Stanza(path, key, number))
        elif stanza is None:
            refuse(path, f'"{shown(line)}" comes before the first stanza, "cluster:" or "node:"', number)
        elif key not in _KEYS[stanza.kind]:
            known = ", ".join(_KEYS[stanza.kind])
            refuse(path, f'"{shown(line)}" is neither a stanza nor a KEY = VALUE of a {stanza.kind}: {known}', number)
        elif key in stanza.values:
            refuse(path, f'{key} is also set in line {stanza.lines[key]}: is a "node:" line missing?', number)
        else:
            stanza.values[key], stanza.lines[key] = value.strip("\"'"), number
