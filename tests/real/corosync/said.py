"""What a corosync says of its ring: in its log, or when it is asked.

The log costs no process, and a hung corosync still has one. But it is whole only until the first reload: while corosync
reads its configuration anew, it drops the lines that it has not written yet. On a busy machine a ring can be formed at
that moment and never be logged. From its first reload on, a corosync is asked: corosync-quorumtool costs some 7 ms.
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
    """The last one of a log."""
    members, said, formed = _MEMBERS.findall(log), _QUORATE.findall(log), _FORMED.findall(log)
    return Ring(
        tuple(int(each) for each in members[-1].split()) if members else (),
        bool(said) and not said[-1],
        _name(*formed[-1]) if formed else "",
    )


def answered(text: str) -> Ring | None:
    """That of an answer of `corosync-quorumtool -s`; None if it has none."""
    ring = _RING.search(text)
    return (
        Ring(tuple(sorted(map(int, _NODE.findall(text)))), bool(_YES.search(text)), _name(*ring.groups()))
        if ring
        else None
    )


def _name(representative: str, sequence: str) -> str:
    return f"{int(representative, 16)}.{int(sequence, 16)}"
