"""What fences and fence devices prove, shared by the fence methods and the coordinator. Pure."""

from collections.abc import Iterable
from enum import Enum, auto
from typing import Final

from protocol.frozen import frozen


class Proof(Enum):
    """What a fence attempt has established."""

    NOTHING = auto()  # the attempt failed, and is retried
    OFF = auto()  # the target is off, or was reset
    STORAGE_LOST = auto()  # the target may still run, but a fresh read shows that it can write to no shared disk
    SELF_FENCED = auto()  # the caller is fenced itself; the target was not touched


class Verdict(Enum):
    """Whether a node is fenced. UNKNOWN permits neither a recovery nor a reset."""

    YES = auto()
    NO = auto()
    UNKNOWN = auto()


def is_fenced(levels: Iterable[Iterable[Verdict]]) -> Verdict:
    """A node is fenced if every device of one of its levels confirms it. This holds for oneself as for others.

    The answers are consumed only as far as they matter, so they may be produced by calling the devices.
    """
    result = Verdict.NO
    for level in levels:
        answers = set()
        for answer in level:
            answers.add(answer)
            if answer is Verdict.NO:
                break
        if answers == {Verdict.YES}:
            return Verdict.YES
        if answers and Verdict.NO not in answers:
            result = Verdict.UNKNOWN
    return result


@frozen
class FenceEffect:
    """The ways in which a node can be fenced and keep running.

    Attributes:
        askable: at a switch port or by its reservation key, which the node can ask about.
        opaque: by something that is not known to stop it and cannot be asked, such as a fence command.
        provisional: this is the worst case, and the fence method is about to know better.
    """

    askable: bool = False
    opaque: bool = False
    provisional: bool = False


STOPS: Final = FenceEffect()
"""Every fence stops the node, so a node that runs has not been fenced."""
ASKABLE: Final = FenceEffect(askable=True)
OPAQUE: Final = FenceEffect(opaque=True)
