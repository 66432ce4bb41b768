"""A sandbox cluster that runs for minutes: `python -m tests.soak [--minutes 5] [--seed N] [--nodes 3]`.

With real daemons, clients mount and unmount, and nodes lose power and return, all as the seed determines. Each round
ends settled, with everything unmounted and every node on. The memory and open descriptors of every daemon are sampled
then. At the end it checks:

- memory: the median of the last fifth of the samples is at most 1 % above that of the second;
- descriptors: equal in all samples of one run of a daemon, except the first, which precedes its first mount;
- invariants: the checkers of tests/invariants find no violation in the whole history.

A daemon that was started with its node is another run: its numbers are compared with each other, and all runs' medians
of memory with one another by the time at which they were taken. At least two nodes are never switched off.
"""

import argparse
import json
import random
import sys
import time
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import asdict, dataclass
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import Final

from libo2cb.sandbox.homes import NodeSettings
from tests.process.lab import DAEMONS, Daemon, Lab, Node, Volume, until

MIB: Final = 1 << 20
GROWTH: Final = 0.01
"""How much memory may grow from the second fifth of the samples to the last."""
FIFTHS: Final = 5
VOLUMES: Final = 2
RING: Final = 16 << 10
"""Bytes of the log buffer.

It is small, so that it is full long before the second fifth and does not look like a leak.
"""
SETTINGS: Final = NodeSettings(mount=60.0, grace=30.0, join_delay=20.0)


@dataclass(frozen=True, slots=True)
class Sample:
    """One sample of one daemon.

    Attributes:
        round: after how many rounds.
        node: where.
        daemon: which.
        pid: which run of it.
        rss: bytes of memory that are its own (anonymous; mapped files come and go with the machine's cache).
        fds: open descriptors.
    """

    round: int
    node: str
    daemon: str
    pid: int
    rss: int
    fds: int


@dataclass(frozen=True, slots=True)
class Memory:
    """The memory use of one run of a daemon, or of that daemon on all nodes that were never off.

    Attributes:
        second: median of the second fifth, bytes.
        last: of the last.
    """

    second: float
    last: float

    @property
    def growth(self) -> float:
        """The relative growth from the second fifth to the last."""
        return self.last / self.second - 1

    @property
    def kept(self) -> bool:
        """Whether the growth is within the limit."""
        return self.growth <= GROWTH


@dataclass(frozen=True, slots=True)
class Result:
    """The result of a soak test.

    Attributes:
        rounds: how many.
        actions: how often each action was performed.
        memory: by "node daemon", for those that ran throughout and have enough samples.
        leaks: a description of each difference in descriptors.
        invariants: the checkers' report; "" if no invariant was violated.
        samples: all that was measured.
    """

    rounds: int
    actions: dict[str, int]
    memory: dict[str, Memory]
    leaks: tuple[str, ...]
    invariants: str
    samples: tuple[Sample, ...]

    def kept(self) -> bool:
        """Whether all checks have passed."""
        return (
            bool(self.memory) and all(m.kept for m in self.memory.values()) and not self.leaks and not self.invariants
        )

    def text(self) -> str:
        """Format the result."""
        actions = ", ".join(f"{n} {what}" for what, n in sorted(self.actions.items()))
        lines = [f"{self.rounds} rests; {actions}"]
        for who, m in sorted(self.memory.items()):
            output = "ok" if m.kept else f"GROWS by more than {GROWTH:.0%}"
            lines.append(
                f"memory {who}: {m.second / MIB:.2f} MiB in the second fifth, {m.last / MIB:.2f} in the last"
                f" ({m.growth:+.2%}): {output}"
            )
        if not self.memory:
            lines.append("memory: too few rests to say anything")
        lines += [f"descriptors: {leak}" for leak in self.leaks] or ["descriptors: exactly equal at rest"]
        lines.append(self.invariants or "0 invariants violated")
        return "\n".join(lines)


def fifths(values: list[int]) -> Memory | None:
    """The medians of the second and the last fifth; None of fewer than ten values."""
    size = len(values) // FIFTHS
    if size < 2:
        return None
    return Memory(median(values[size : 2 * size]), median(values[-size:]))


def leaks(samples: Iterable[Sample]) -> tuple[str, ...]:
    """Where the descriptors of one run of a daemon differ between two samples, ignoring its first."""
    runs: dict[tuple[str, str, int], list[Sample]] = defaultdict(list)
    for s in samples:
        runs[s.node, s.daemon, s.pid].append(s)
    return tuple(
        f"{node} {daemon} (pid {pid}) has {b.fds} at rest {b.round}, and had {a.fds} at rest {a.round}"
        for (node, daemon, pid), run in sorted(runs.items())
        for a, b in pairwise(run[1:])
        if a.fds != b.fds
    )


class Soak:
    """One run.

    Args:
        lab: its settled cluster.
        seed: determines all actions.
    """

    def __init__(self, lab: Lab, seed: int) -> None:
        self._lab = lab
        self._random = random.Random(seed)  # noqa: S311 (reproducible from the seed)
        self._volumes = [lab.volume(f"v{i}") for i in range(VOLUMES)]
        self._mounted: set[tuple[str, Volume]] = set()
        self._steady = set(list(lab.nodes)[:2])
        self._samples: list[Sample] = []
        self._actions: dict[str, int] = defaultdict(int)
        self._rounds = 0

    def run(self, seconds: float) -> Result:
        """Run for this long, and finish the last round."""
        end = time.monotonic() + seconds
        self._rest()
        while time.monotonic() < end:
            self._round()
            self._rest()
        memory: dict[str, Memory] = {}
        for name in sorted(self._steady):
            for daemon in DAEMONS:
                values = [s.rss for s in self._samples if (s.node, s.daemon) == (name, daemon)]
                found = fifths(values[1:])
                if found is not None:
                    memory[f"{name} {daemon}"] = found
        invariants = self._lab.violations(at_rest=True)
        return Result(self._rounds, dict(self._actions), memory, leaks(self._samples), invariants, tuple(self._samples))

    # A round.

    def _round(self) -> None:
        """Perform some actions, and then restore the cluster: all nodes on, nothing mounted."""
        self._rounds += 1
        for _ in range(self._random.randint(2, 5)):
            self._random.choice((self._mount, self._mount, self._unmount, self._read))()
        if len(self._lab.nodes) > len(self._steady) and self._random.random() < 0.25:
            self._death()
        while self._mounted:
            self._unmount()

    def _node(self) -> Node:
        return self._lab[self._random.choice(sorted(self._lab.nodes))]

    def _mount(self) -> None:
        node, volume = self._node(), self._random.choice(self._volumes)
        if (node.name, volume) in self._mounted:
            return
        node.mount(volume, f"/{volume.label}")
        self._mounted.add((node.name, volume))
        self._actions["mounts"] += 1

    def _unmount(self) -> None:
        if not self._mounted:
            return
        name, volume = self._random.choice(sorted(self._mounted, key=lambda it: (it[0], it[1].label)))
        self._lab[name].umount(f"/{volume.label}")
        self._mounted.discard((name, volume))
        self._actions["unmounts"] += 1

    def _read(self) -> None:
        assert self._node().tool("hb_ctl", "-I").wait() in range(256)
        self._actions["looks at status"] += 1

    def _death(self) -> None:
        """A node loses power, the others recover, and it comes back, sometimes at another address."""
        name = self._random.choice(sorted(set(self._lab.nodes) - self._steady))
        self._lab.power_off(name)
        self._mounted = {it for it in self._mounted if it[0] != name}
        self._actions["deaths"] += 1
        # Not before it is fenced: a device acts on a node, and would power the new boot off.
        self._lab.rest()
        address = f"127.0.0.{100 + self._actions['deaths'] % 100}" if self._random.random() < 0.5 else None
        self._lab.power_on(name, address)
        self._lab[name].ready()

    # Sampling.

    def _rest(self) -> None:
        self._lab.rest()
        until("all nodes have dropped the unmounted volumes", self._is_empty)
        self._lab.rest()
        for node in self._lab.nodes.values():
            for daemon in DAEMONS:
                self._samples.append(self._sample(node, daemon))

    def _is_empty(self) -> bool:
        reports = [node.ocfs2() for node in self._lab.nodes.values()]
        return all(r is not None and not r.groups for r in reports)

    def _sample(self, node: Node, daemon: Daemon) -> Sample:
        pid = node.process(daemon).pid
        fds = until(f"the descriptors of {daemon} on {node.name} have settled", lambda: _settled_descriptors(pid))
        return Sample(self._rounds, node.name, daemon, pid, _own_memory(pid), fds)


def _own_memory(pid: int) -> int:
    fields = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines() if ":" in line)
    return int(fields["RssAnon"].split()[0]) * 1024


def _settled_descriptors(pid: int) -> int | None:
    """The number of open descriptors, once it is stable after the clients that asked for reports have gone."""
    looks = []
    for _ in range(4):
        with suppress(FileNotFoundError):
            looks.append(frozenset(p.name for p in Path(f"/proc/{pid}/fd").iterdir()))
        time.sleep(0.02)
    return len(looks[0]) if len(set(looks)) == 1 else None


def soak(minutes: float, seed: int, nodes: int) -> Result:
    """Run a cluster for this many minutes."""
    with Lab.up(nodes, SETTINGS, daemons=False, seed=seed) as lab:
        for node in lab.nodes.values():
            with node.home.config.open("a") as config:
                config.write(f"\n[status]\nring = {RING}\n")
            for daemon in DAEMONS:
                node.start(daemon)
        for node in lab.nodes.values():
            node.ready()
        return Soak(lab, seed).run(minutes * 60)


def main() -> int:
    """The command."""
    parser = argparse.ArgumentParser(prog="python -m tests.soak", description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--minutes", type=float, default=5.0, help="duration (default: 5)")
    parser.add_argument("--seed", type=int, default=1, help="random seed (default: 1)")
    parser.add_argument("--nodes", type=int, default=3, help="number of nodes; two always stay on (default: 3)")
    parser.add_argument("--samples", type=Path, help="write all samples to this file, as JSON lines")
    options = parser.parse_args()
    if options.nodes < 2:
        parser.error("at least two nodes are required")
    result = soak(options.minutes, options.seed, options.nodes)
    print(result.text())
    if options.samples is not None:
        lines = (json.dumps(asdict(sample)) for sample in result.samples)
        options.samples.write_text("".join(f"{each}\n" for each in lines))
    return 0 if result.kept() else 1


if __name__ == "__main__":
    sys.exit(main())
