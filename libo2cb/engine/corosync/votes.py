"""Reads from cmap keys the vote configuration (votequorum(5)) and this node's nodeid at its next start. No I/O.

A running corosync keeps the nodeid that it started with. A reload changes only the key (measured), so this node's
section in cmap then has a different number than the ring.
"""

import re
from collections.abc import Mapping
from typing import Final

from libo2cb.engine.corosync.callbacks import Value
from libo2cb.engine.votes import Votes

PREFIX: Final = "quorum."
_NODE: Final = re.compile(r"nodelist\.node\.(\d+)\.(nodeid|quorum_votes)")


def votes(keys: Mapping[str, Value]) -> Votes:
    """Return the vote configuration in these keys."""
    nodes = _nodes(keys)
    uneven = tuple(sorted((number, count) for number, count in nodes.items() if count != 1))
    device = 0
    if f"{PREFIX}device.model" in keys:
        device = _number(keys, f"{PREFIX}device.votes") or max(1, sum(nodes.values()) - 1)
    # With a quorum device, corosync ignores auto_tie_breaker (measured).
    breaks = _number(keys, f"{PREFIX}auto_tie_breaker") and not device
    return Votes(
        uneven=uneven,
        device=device,
        expected=_number(keys, f"{PREFIX}expected_votes"),
        breaker=_breaker(keys, sorted(nodes)) if breaks else 0,
        shrinking=bool(_number(keys, f"{PREFIX}last_man_standing")),
        together=bool(_number(keys, f"{PREFIX}wait_for_all", _number(keys, f"{PREFIX}two_node"))),
    )


def renumbered(keys: Mapping[str, Value], local: int) -> int:
    """Return the nodeid in this node's section if the running corosync has a different one, else 0."""
    position = keys.get("nodelist.local_node_pos")
    number = keys.get(f"nodelist.node.{position}.nodeid", 0) if isinstance(position, int) else 0
    return number if isinstance(number, int) and number != local else 0


def _nodes(keys: Mapping[str, Value]) -> dict[int, int]:
    """Return the votes of each nodeid."""
    found: dict[str, dict[str, int]] = {}
    for key, value in keys.items():
        if (match := _NODE.fullmatch(key)) is not None and isinstance(value, int):
            found.setdefault(match[1], {})[match[2]] = value
    return {node["nodeid"]: node.get("quorum_votes", 1) for node in found.values() if "nodeid" in node}


def _breaker(keys: Mapping[str, Value], numbers: list[int]) -> int:
    """Return the node whose side wins a tie: the lowest, the highest, or the first one listed."""
    setting = keys.get(f"{PREFIX}auto_tie_breaker_node", "lowest")
    first = setting.split()[:1] if isinstance(setting, str) else []
    if first and first[0].isdecimal():
        return int(first[0])
    ends = numbers[-1:] if first == ["highest"] else numbers[:1]
    return ends[0] if ends else 0


def _number(keys: Mapping[str, Value], key: str, unless: int = 0) -> int:
    value = keys.get(key, unless)
    return value if isinstance(value, int) else 0
