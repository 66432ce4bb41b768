"""Combines the answers of a disk's paths into one reading. Pure.

Two gateways can serve one disk, and each keep keys of its own. A fence on one of them leaves the victim writing through
the other. So every path that answers has to show the same, and a path that has once differed has to answer.
"""

from collections.abc import Collection, Sequence
from typing import Final

from libo2cb.fence.scsi.rules import UNFENCE, Reading
from protocol.frozen import replace

ONE_STATE: Final = (
    "use only paths that share their reservations, or another fence method. After you have removed a path, run on"
    f" every node: {UNFENCE}"
)


def _shown(answer: Reading) -> tuple[frozenset[int], bool, int]:
    return answer.keys, answer.reserved, answer.holder


def agree(answers: Sequence[Reading]) -> bool:
    """Whether the paths that have answered show the same keys and reservation."""
    return len({_shown(each) for each in answers if not each.error}) <= 1


def combine(disk: str, answers: Sequence[Reading], earlier: Sequence[Reading] = ()) -> Reading:
    """The reading of a disk, from the answers of its paths.

    Another node can change the keys between two answers. So paths count as split only if the answers of an `earlier`
    round were the same as these.
    """
    working = tuple(each for each in answers if not each.error)
    if not working:
        return Reading(disk, error=answers[0].error)
    if agree(working):
        return replace(working[0], disk=disk, paths=working)
    if working != tuple(each for each in earlier if not each.error):
        return Reading(disk, error="the reservation keeps changing", paths=working)
    other = next(each for each in working if _shown(each) != _shown(working[0]))
    why = f"the paths of {disk} disagree, so a fenced node could still write: {_text(working[0])}, but {_text(other)}"
    return Reading(disk, error=why, paths=working, remedy=ONE_STATE)


def _text(answer: Reading) -> str:
    keys = f"the keys {' '.join(f'{key:#x}' for key in sorted(answer.keys))}" if answer.keys else "no key"
    holder = f" by {answer.holder:#x}" if answer.holder else ""
    return f"{answer.disk} has {keys} and is {f'reserved{holder}' if answer.reserved else 'not reserved'}"


def judge(reading: Reading, answered: Collection[str], doubted: frozenset[str]) -> tuple[Reading, frozenset[str]]:
    """Fail a reading if a path that has disagreed earlier is silent. Also return the paths that stay in doubt.

    Args:
        answered: the names of the paths in the reading.
        doubted: those of the paths that have disagreed, and have not agreed since.
    """
    if reading.split:
        return reading, doubted | frozenset(answered)
    if silent := sorted(doubted.difference(answered)):
        why = f"the paths of {reading.disk} have disagreed, and {silent[0]} has not answered since"
        do = f"repair that path; or, if you have removed it on all nodes: {UNFENCE}"
        return Reading(reading.disk, error=why, paths=reading.paths, remedy=do), doubted
    return reading, doubted if reading.error else frozenset()
