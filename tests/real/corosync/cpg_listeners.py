"""Starts cpg_member.py on the machines of a cluster, and reads its output."""

import json
import os
import select
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final, Self

from tests.real.corosync.cluster import DEADLINE, Cluster
from tests.real.corosync.namespaces import environment
from tests.support.waiting import NotWithinError

Record = dict[str, Any]
NODEDOWN: Final = 3


class CpgListener:
    """One listener, and its output so far.

    Attributes:
        records: its lines, in order.
    """

    def __init__(self, process: "subprocess.Popen[bytes]") -> None:
        self.records: list[Record] = []
        self._process = process
        self._rest = b""

    @classmethod
    @contextmanager
    def on(cls, cluster: Cluster, number: int, group: str, *options: str) -> Iterator[Self]:
        """A listener on a machine that has joined a group. It is killed when the context is left."""
        command = (*cluster.prefix(number), sys.executable, "-m", "tests.real.corosync.cpg_member", group, *options)
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, env=environment()) as process:
            try:
                recorder = cls(process)
                recorder.until(f"the CPG listener on {number} joins", lambda output: "joined" in output)
                yield recorder
            finally:
                process.kill()

    def until(self, what: str, holds: Callable[[Record], bool], since: int = 0) -> Record:
        """Wait for a line that satisfies the condition, from line `since` on.

        Raises:
            NotWithinError: the deadline has passed.
        """
        end, looked = time.monotonic() + DEADLINE, since
        while True:
            for line in self.records[looked:]:
                if holds(line):
                    return line
            looked = len(self.records)
            self._read(what, end)

    def members(self, *numbers: int, since: int = 0) -> Record:
        """Wait until the group has exactly these members, and return that line."""
        wanted = sorted(numbers)
        return self.until(f"the members are {wanted}", lambda s: sorted(s.get("members", ())) == wanted, since)

    def lost(self, number: int, since: int) -> Record:
        """Wait until it reports that a node has left."""
        return self.until(f"{number} has left", lambda s: any(n == number for n, _ in s.get("left", ())), since)

    def _read(self, what: str, end: float) -> None:
        assert self._process.stdout is not None
        ready, _, _ = select.select([self._process.stdout], [], [], max(0.0, end - time.monotonic()))
        if not ready:
            last = {key: value for line in self.records[-1:] for key, value in line.items() if key != "own"}
            raise NotWithinError(f"not within {DEADLINE:.0f} s: {what}; its last record: {last}")
        data = os.read(self._process.stdout.fileno(), 1 << 20)
        if not data:
            raise NotWithinError(f"the CPG listener exited before {what}: exit code {self._process.wait()}")
        *lines, self._rest = (self._rest + data).split(b"\n")
        self.records += [json.loads(line) for line in lines]
