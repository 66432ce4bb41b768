"""The tests of `ocfs2_ctl validate` that change no data and reset nobody.

One node is tested at a time: many management controllers and power strips accept only one login.
"""

import time
from collections.abc import Iterator, Sequence
from typing import Final

from libo2cb.ctl.validation import clocks
from libo2cb.ctl.validation.daemons import Daemons
from libo2cb.ctl.validation.output import Output
from libo2cb.engine.advice import BRING_UP
from libo2cb.status.check_line import CheckLine, failed, skipped
from protocol.validation import INSPECTION_SECONDS, Clock, Step

TURN_SECONDS: Final = 1800.0
"""The daemon bounds each command and each wait of a turn, and always answers. Their number depends on the disks."""
_CLOCK_ROUNDS: Final = 5


def run(daemons: Daemons, output: Output) -> Iterator[CheckLine]:
    """Run all tests, and yield a line for each result."""
    nodes = sorted(daemons.present)
    for node, name in daemons.names.items():
        if node not in daemons.members.members:
            yield skipped("nodes", f"{name} is not tested, because it is not a member", BRING_UP)
        elif node not in nodes:
            what = f"{name} is not tested: its ocfs2_controld does not run"
            yield skipped("nodes", what, f"start it on {name}")
    output.progress("comparing the clocks")
    yield clocks.judge(_offsets(daemons, nodes))
    for node in nodes:
        name = daemons.name(node)
        output.progress(f"testing the network, the fence devices and the disks of {name}")
        found = daemons.ask_one(Step.INSPECTION, node, INSPECTION_SECONDS)
        if found:
            yield from found[0]
        else:
            yield failed("check", f"{name} has not answered", f"see ocfs2_ctl status on {name}")
    yield from _turns(daemons, nodes, output)


def _offsets(daemons: Daemons, nodes: Sequence[int]) -> dict[str, clocks.Offset]:
    """Measure by how much each node's clock differs from this one's.

    A daemon reads its clock between the request and the arrival of its answer.
    """
    offsets = dict.fromkeys(nodes, clocks.UNKNOWN)
    for _ in range(_CLOCK_ROUNDS):
        sent = time.time()
        answers = daemons.ask_all(Step.CLOCK, Clock)
        arrived = time.time()
        for node in answers.keys() & offsets.keys():
            offsets[node] = offsets[node].narrowed(answers[node].time - arrived, answers[node].time - sent)
    return {daemons.name(node): offset for node, offset in offsets.items()}


def _turns(daemons: Daemons, nodes: Sequence[int], output: Output) -> Iterator[CheckLine]:
    """Test the storage with each node in turn as the victim, whose key is removed and registered again.

    After an interrupted turn there are no others, because each of them could cost another reboot.
    """
    stopped = False
    for node in nodes:
        name = daemons.name(node)
        if stopped:
            yield skipped("storage", f"{name} was not the victim, because an earlier turn was interrupted")
            continue
        output.progress(f"testing the storage with {name}, unless that node uses it")
        if (found := daemons.ask_one(Step.TURN, node, TURN_SECONDS)) is None:
            do = f"see ocfs2_ctl status on {name}, which says whether it has to be rebooted"
            found = [failed("storage", f"{name} has not finished its turn as the victim", do)], True
        lines, stopped = found
        yield from lines
