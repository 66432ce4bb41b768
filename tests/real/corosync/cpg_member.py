"""A bare CPG member that reports corosync's own events and their times, without any daemon.

    python -m tests.real.corosync.cpg_member GROUP [--talk] [--rounds N SIZE]

Run on a machine of a cluster; writes one JSON object a line, times are CLOCK_MONOTONIC in ns:

    {"joined": 1}                                       the first line: it has joined, as this node
    {"mono": ..., "members": [1, 2, 3], "left": [[3, 3]], "came": [], "delivered": {"1": 17}, "own": [[17, ...], ...]}

    left, came   node and corosync's reason: 1 JOIN, 2 LEAVE, 3 NODEDOWN, 4 NODEUP, 5 PROCDOWN
    delivered    for each sender the number of its last message that was delivered here before this change
    own          the last of our own messages that were delivered to us before it, each with its time

With --talk it sends messages without a pause, numbered from 1. With --rounds it sends that many messages, each after
the previous one was delivered, writes their round trips in ns as {"rounds": [...]}, and exits. It also exits with its
corosync.
"""

import argparse
import json
import select
import sys
import time
from collections import deque
from typing import Final

from libo2cb.engine.corosync.callbacks import Confchg, Message, TotemConfchg
from libo2cb.engine.corosync.cpg import Cpg
from libo2cb.engine.corosync.errors import CorosyncError

_KEPT: Final = 256
_BATCH: Final = 64
_ON_THE_WAY: Final = 200
_TALK_SIZE: Final = 1000
"""Bytes of a message of --talk: corosync puts many small ones into one packet."""


class CpgMember:
    """One member.

    Args:
        group: the CPG group.
    """

    def __init__(self, group: str) -> None:
        self.cpg = Cpg.open()
        self.node = self.cpg.local()
        self.members: list[int] = []
        self.delivered: dict[int, int] = {}
        self.own: deque[tuple[int, int]] = deque(maxlen=_KEPT)
        self.sent = 0
        self.cpg.join(group.encode())
        self._poll = select.poll()
        self._poll.register(self.cpg.fileno(), select.POLLIN)

    def listen(self, seconds: float | None) -> None:
        """Receive events, waiting up to this long; forever with None."""
        self._poll.poll(None if seconds is None else seconds * 1000)
        for event in self.cpg.take(_BATCH):
            now = time.monotonic_ns()
            match event:
                case Message(sender, payload):
                    number = int(payload[:16])
                    self.delivered[sender.node] = number
                    if sender.node == self.node:
                        self.own.append((number, now))
                case Confchg(members, left, joined):
                    first = not self.members
                    self.members = [it.node for it in members]
                    if first:
                        print_record(joined=self.node)
                    print_record(
                        mono=now,
                        members=self.members,
                        left=[[it.node, reason] for it, reason in left],
                        came=[[it.node, reason] for it, reason in joined],
                        delivered=self.delivered,
                        own=list(self.own),
                    )
                case TotemConfchg():
                    pass

    def send(self, size: int = 16) -> bool:
        """Send the next message; False if corosync cannot accept it now."""
        if self.cpg.mcast(f"{self.sent + 1:016d}".encode().ljust(size, b".")):
            self.sent += 1
            return True
        return False

    def talk(self) -> None:
        """Keep enough messages in flight that every visit of the token finds some."""
        while True:
            while self.sent - self.delivered.get(self.node, 0) < _ON_THE_WAY and self.send(_TALK_SIZE):
                pass
            self.listen(0.001)

    def rounds(self, count: int, size: int) -> list[int]:
        """The round-trip times of this many messages, in ns."""
        found = []
        for _ in range(count):
            began = time.monotonic_ns()
            while not self.send(size):
                self.listen(0.001)
            while self.delivered.get(self.node) != self.sent:
                self.listen(None)
            found.append(time.monotonic_ns() - began)
        return found


def print_record(**fields: object) -> None:
    """Write a line."""
    sys.stdout.write(json.dumps(fields) + "\n")
    sys.stdout.flush()


def main() -> int:
    """The command."""
    parser = argparse.ArgumentParser(prog="python -m tests.real.corosync.cpg_member")
    parser.add_argument("group")
    parser.add_argument("--talk", action="store_true", help="send messages continuously")
    parser.add_argument("--rounds", type=int, nargs=2, metavar=("N", "SIZE"), help="time N round trips, and exit")
    options = parser.parse_args()
    recorder = CpgMember(options.group)
    while not recorder.members:
        recorder.listen(None)
    if options.rounds:
        print_record(rounds=recorder.rounds(*options.rounds))
        return 0
    try:
        if options.talk:
            recorder.talk()
        while True:
            recorder.listen(None)
    except CorosyncError as gone:
        print_record(ended=str(gone))
        return 1


if __name__ == "__main__":
    sys.exit(main())
