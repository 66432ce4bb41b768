"""Can a sender read its own last message although nobody else ever gets it?

    python -m tests.real.corosync.last_message [--rounds 30] [--transport udpu] [--one-way]

The rule `joinfence` assumes so: a joiner may have received the message that makes it a member, and answered its client,
while the others never get that message. So they treat it as a member from the moment at which all have stopped for it.

Method: one group has members on three machines. The one on machine 3 sends numbered messages as fast as they are
delivered, so that each visit of the token takes some. Machine 3 is cut off at a random moment: in both directions at
once, or first outgoing and 20 ms later incoming (the token may then still arrive, and what is sent with it is lost).
The messages that machine 3 delivered to itself before it lost the others are compared with those that the others had
when they lost it; they never get one later. A message that is only in the first set was read alone.
"""

import argparse
import random
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from statistics import median

from tests.real.corosync.cluster import Cluster, Settings
from tests.real.corosync.cpg_listeners import CpgListener, Record

CUT = 3
"""The machine that is cut off. Not 1, because the ring's representative keeps the token while the ring is idle."""
LAG = 0.02
"""Seconds between the two halves of a one-way cut: far less than a token's time-out."""


@dataclass(frozen=True, slots=True)
class Cut:
    """What one cut has shown.

    Attributes:
        alone: how many of its messages machine 3 had read, and nobody else ever got.
        waited: seconds from the reading of the last of them to the moment at which machine 3 detected the cut;
            0 without one.
        agreed: whether the other two, if they lost machine 3 together, had received exactly the same messages.
    """

    alone: int
    waited: float
    agreed: bool


def measure(rounds: int, settings: Settings, seed: int, *, one_way: bool = False) -> list[Cut]:
    """Make this many cuts."""
    drawn = random.Random(seed)  # noqa: S311 (instants, not secrets)
    found = []
    with Cluster.up(3, settings) as cluster, ExitStack() as stack:
        talk = {CUT: ("--talk",)}
        recorders = {
            n: stack.enter_context(CpgListener.on(cluster, n, "last_message", *talk.get(n, ()))) for n in (1, 2, 3)
        }
        for _ in range(rounds):
            for recorder in recorders.values():
                recorder.members(1, 2, 3, since=max(0, len(recorder.records) - 1))
            since = {n: len(recorder.records) for n, recorder in recorders.items()}
            time.sleep(drawn.uniform(0.05, 0.15))  # any instant will do
            if one_way:
                cluster.mute(CUT)
                time.sleep(LAG)
            cluster.cut([CUT])
            found.append(
                _compare(recorders[CUT].lost(1, since[CUT]), [recorders[n].lost(CUT, since[n]) for n in (1, 2)])
            )
            if one_way:
                cluster.unmute(CUT)
            cluster.heal()
            for n, recorder in recorders.items():
                recorder.members(1, 2, 3, since=since[n])
    return found


def _compare(cut_off: Record, others: Sequence[Record]) -> Cut:
    reached = max(other["delivered"].get(str(CUT), 0) for other in others)
    alone = [(number, mono) for number, mono in cut_off["own"] if number > reached]
    waited = (cut_off["mono"] - alone[-1][1]) / 1e9 if alone else 0.0
    together = others[0]["members"] == others[1]["members"]
    return Cut(len(alone), waited, not together or others[0]["delivered"] == others[1]["delivered"])


def report(cuts: Sequence[Cut]) -> str:
    """Format the results."""
    some = [cut for cut in cuts if cut.alone]
    lines = [f"cuts {len(cuts)}; with messages that their sender alone has read {len(some)}"]
    if some:
        counts, waits = [cut.alone for cut in some], [cut.waited * 1000 for cut in some]
        lines.append(f"messages read alone, a cut: median {median(counts):.0f}, most {max(counts)}")
        lines.append(f"read before the sender detected the cut: {min(waits):.0f} to {max(waits):.0f} ms")
    lines.append(f"cuts after which the other two had not the same messages: {sum(not cut.agreed for cut in cuts)}")
    return "\n".join(lines)


def main() -> int:
    """The command."""
    parser = argparse.ArgumentParser(prog="python -m tests.real.corosync.last_message")
    parser.add_argument("--rounds", type=int, default=30)
    parser.add_argument("--transport", choices=("udpu", "knet"), default="udpu")
    parser.add_argument("--token", type=int, default=300, help="milliseconds")
    parser.add_argument("--one-way", action="store_true", help="cut outgoing traffic before incoming")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    settings = Settings(transport=options.transport, token=options.token)
    print(report(measure(options.rounds, settings, options.seed, one_way=options.one_way)))
    return 0


if __name__ == "__main__":
    sys.exit(main())
