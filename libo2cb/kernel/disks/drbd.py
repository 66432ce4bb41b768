"""What a DRBD device does when it loses its peer, by the kernel's settings and by those in /etc/drbd.conf.

With two primaries and DRBD's defaults, each goes on with its own copy, and neither corosync nor the DLM notices. Two
settings prevent that: DRBD's quorum, and `fencing resource-and-stonith`. Whatever cannot be read counts as safe.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.kernel.disks import block

STONITH: Final = "resource-and-stonith"
_SECONDS: Final = 10.0
_TOKEN: Final = re.compile(r'"(?:[^"\\]|\\.)*"|#.*|[{};]|[^\s{};"#]+')


class Policy(NamedTuple):
    """The settings of a resource that decide what it does without its peer.

    Attributes:
        goes_on_alone: two primaries are allowed, and nothing stops their writes.
        needs_handler: two primaries are allowed, and writes wait until a handler has fenced the peer.
        handler: the command for that; only the configuration has it.
    """

    goes_on_alone: bool = False
    needs_handler: bool = False
    handler: str = ""


class Resource(NamedTuple):
    """The resource of a device.

    Attributes:
        running: its policy now.
        configured: the one that the next boot would give it; None if no file describes the resource.
    """

    name: str
    running: Policy
    configured: Policy | None


@dataclass
class _Section:
    """The words before a pair of braces, and what is between them."""

    head: list[str]
    statements: list[list[str]] = field(default_factory=list)
    sections: list["_Section"] = field(default_factory=list)

    def named(self, *kinds: str) -> list["_Section"]:
        return [section for section in self.sections if section.head and section.head[0] in kinds]

    def values(self, key: str) -> Iterator[str]:
        """Yield each value of a key at any depth, except in connections. A key without a value means yes."""
        for name, *words in self.statements:
            if name == key:
                yield " ".join(words) or "yes"
        for section in self.sections:
            if section.head[:1] != ["connection"]:
                yield from section.values(key)


def is_in_use() -> bool:
    """Whether this node has any DRBD device."""
    return any(block.BY_NAME.glob("drbd*"))


def below(device: Path) -> list[Path]:
    """Return the DRBD devices that a device is or lies on, as directories of sysfs."""
    if re.fullmatch(r"drbd\d+", device.name):
        return [device]
    return [found for lower in block.below(device) for found in below(lower)]


def resource_of(device: Path) -> Resource | None:
    """Ask DRBD's tools about one of its devices. Blocks, for a limited time."""
    shown, dumped = _output("drbdsetup", "show", "all"), _output("drbdadm", "dump", "all")
    return judge(device.name.removeprefix("drbd"), shown, dumped)


def judge(minor: str, shown: str, dumped: str) -> Resource | None:
    """Find a device's resource in the output of `drbdsetup show` and of `drbdadm dump`, of DRBD 8.4 or 9. Pure."""
    resources = _parse(shown).named("resource")
    running = next((each for each in resources if f"minor {minor}" in each.values("device")), None)
    if running is None:
        return None
    files = _parse(dumped)
    described = [each for each in files.named("resource") if each.head == running.head]
    configured = _policy(described[0], files.named("common")) if described else None
    # A device that has been disconnected, as after a split brain, has no settings for the network.
    has_peer = bool(running.named("connection", "_remote_host"))
    now = _policy(running, []) if has_peer else _policy(running, [*described, *files.named("common")], own_only=True)
    return Resource(running.head[-1], now, configured)


def _policy(resource: _Section, defaults: Sequence[_Section], *, own_only: bool = False) -> Policy:
    """Judge each connection of a resource.

    Args:
        defaults: the sections from which it inherits, the nearest first.
        own_only: it inherits only whether two primaries are allowed.
    """
    connections = resource.named("connection")
    nodes = len(resource.named("on", "floating")) or len(connections) + 1
    inherited = [] if own_only else defaults
    has_quorum = _is_majority(_setting("quorum", [resource, *inherited]), nodes)
    goes_on_alone = needs_handler = False
    for connection in connections or [resource]:
        if _setting("allow-two-primaries", [connection, resource, *defaults]) != "yes":
            continue
        if _setting("fencing", [connection, resource, *inherited]) == STONITH:
            needs_handler = True
        elif not has_quorum:
            goes_on_alone = True
    return Policy(goes_on_alone, needs_handler, _setting("fence-peer", [*connections, resource, *inherited]))


def _setting(key: str, sections: Sequence[_Section]) -> str:
    for section in sections:
        for value in section.values(key):
            return value
    return ""


def _is_majority(quorum: str, nodes: int) -> bool:
    """Whether only one side of a partition can have that quorum."""
    return quorum in {"majority", "all"} or (quorum.isdecimal() and 2 * int(quorum) > nodes)


def _parse(text: str) -> _Section:
    opened, words = [_Section([])], []
    for piece in _TOKEN.findall(text):
        if piece.startswith("#"):
            continue
        if piece not in {"{", "}", ";"}:
            words.append(piece.strip('"'))
            continue
        if piece == "{":
            opened[-1].sections.append(section := _Section(words))
            opened.append(section)
        elif words:
            opened[-1].statements.append(words)
        if piece == "}" and len(opened) > 1:
            opened.pop()
        words = []
    return opened[0]


def _output(*command: str) -> str:
    from libo2cb.programs import run_program  # noqa: PLC0415 (a plain status starts faster without it)

    with suppress(OSError):
        return run_program(command, _SECONDS).stdout
    return ""
