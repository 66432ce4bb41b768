"""Reads a corosync's ring from its log, or by asking it.

Reading the log needs no process, and works for a hung corosync. But the log is complete only until the first reload,
during which corosync drops the lines that it has not written yet. On a busy machine a ring can form at that moment and
never be logged. After a reload, corosync-quorumtool is therefore used, at about 7 ms a call.
"""

import re
from dataclasses import dataclass
from typing import Final

_MEMBERS: Final = re.compile(r"\[QUORUM\] Members\[\d+\]:((?: \d+)+)")
_QUORATE: Final = re.compile(r"This node is within the (non-)?primary component")
_FORMED: Final = re.compile(r"\[TOTEM \] A new membership \(([0-9a-f]+)\.([0-9a-f]+)\) was formed")
_RING: Final = re.compile(r"^Ring ID: +([0-9a-f]+)\.([0-9a-f]+)$", re.MULTILINE)
_YES: Final = re.compile(r"^Quorate: +Yes$", re.MULTILINE)
_NODE: Final = re.compile(r"^ *(\d+) +\d+ ", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Ring:
    """A ring.

    Attributes:
        members: nodeids, ascending.
        quorate: whether they are a quorum.
        name: as a daemon reports it: "1.40".
    """

    members: tuple[int, ...] = ()
    quorate: bool = False
    name: str = ""


def logged(log: str) -> Ring:
    """The last ring in a log."""
    members, output, formed = _MEMBERS.findall(log), _QUORATE.findall(log), _FORMED.findall(log)
    return Ring(
        tuple(int(each) for each in members[-1].split()) if members else (),
        bool(output) and not output[-1],
        _name(*formed[-1]) if formed else "",
    )


def answered(text: str) -> Ring | None:
    """The ring in the output of `corosync-quorumtool -s`; None if it has none."""
    ring = _RING.search(text)
    return (
        Ring(tuple(sorted(map(int, _NODE.findall(text)))), bool(_YES.search(text)), _name(*ring.groups()))
        if ring
        else None
    )


def _name(representative: str, sequence: str) -> str:
    return f"{int(representative, 16)}.{int(sequence, 16)}"
