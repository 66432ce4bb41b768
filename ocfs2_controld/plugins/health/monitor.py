"""Samples this node's kernel, probes its disks and its peers' ports, and finds the problems in the results."""

import asyncio
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from libo2cb.kernel.disks.block import device_node
from libo2cb.status.lockspaces import is_volume
from libo2cb.threads import in_thread
from ocfs2_controld.core.plugin import PluginContext
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.health.cuts import Cuts
from ocfs2_controld.plugins.health.disks import DiskProber
from ocfs2_controld.plugins.health.kernel import KernelReader
from ocfs2_controld.plugins.health.ports import PortTester
from ocfs2_controld.plugins.health.problems import (
    Lockspace,
    Observation,
    PortProbe,
    ProblemFinder,
    Reach,
    running_peers,
)
from ocfs2_controld.plugins.health.recoveries import ClusterView
from ocfs2_controld.plugins.health.replays import Replay, ReplayTracker
from ocfs2_controld.plugins.health.sample import Sample
from protocol.health import Problem

INTERVAL: Final = 2.0
REPLAY_INTERVAL: Final = 0.25
"""Seconds between two samples: normally, and while a journal replay is timed."""
MAX_DELAY: Final = 1.0
"""The longest that a sample waits for a change of the lockspaces.

Together with INTERVAL, it must not exceed problems.MAX_STEP.
"""
PROBE_INTERVAL: Final = 3.0
ANSWER_SECONDS: Final = 1.0
"""The time without an answer to a probe after which the previous one no longer shows that the port is open."""


class Monitor:
    """The loop that samples this node's kernel, and schedules the probes.

    Args:
        reader: reads the kernel.
        ports: probes the peers.
        judged: is called after each sample, with the problems and with the replays that have just finished.

    Attributes:
        replays: of journals.
        listener: gets each sample.
        view: gives what the controller and the other nodes know of the recoveries.
    """

    def __init__(
        self,
        context: PluginContext,
        reader: KernelReader,
        ports: PortTester,
        judged: Callable[[tuple[Problem, ...], list[Replay]], None],
    ) -> None:
        self.replays = ReplayTracker()
        self.listener: Callable[[Observation], None] | None = None
        self.view: Callable[[], ClusterView] = ClusterView
        self._context, self._reader, self._ports, self._judged = context, reader, ports, judged
        self._finder, self._cuts = ProblemFinder(), Cuts()
        self._local = 0
        self._lockspaces: Mapping[str, Lockspace] = {}
        self._mounts: dict[str, tuple[str, ...]] = {}
        self._sample = Sample()
        self._changed = asyncio.Event()
        self._busy_until = 0.0
        self._disks = DiskProber()
        self._probing: dict[int, asyncio.Task[None]] = {}
        self._port_probes: dict[int, PortProbe] = {}
        self._unanswered_since: dict[int, float] = {}

    def update(self, state: State) -> None:
        """Follow the controller's lockspaces, and the absences of their members."""
        self._local = state.engine.local
        self._cuts.update(state, self._context.now())
        lockspaces = {
            name: Lockspace(
                peers=frozenset(local.links) - {self._local},
                start=local.started if local.running else None,
                failed=frozenset(life.node for life in state.group(name).lost if not life.unknown),
                held=local.held,
            )
            for name, local in state.locals.items()
            if local.region
        }
        mounts = {name: state.local(name).mount_points for name in lockspaces}
        self._mounts = {name: points for name, points in mounts.items() if points and is_volume(name)}
        if lockspaces != self._lockspaces:
            self._lockspaces = lockspaces
            self.replays.note_failures(lockspaces)
            stopped = any(space.start is None for space in lockspaces.values())
            self._busy_until = time.monotonic() + (MAX_DELAY if stopped else REPLAY_INTERVAL)
            self._changed.set()

    async def run(self) -> None:
        """Take samples until cancelled, but none while there is nothing to watch."""
        replayed: tuple[tuple[str, int], ...] = ()
        while True:
            await self._give_way()
            self._changed.clear()
            lockspaces, readers = self._lockspaces, [x.pending for x in self._disks.collect().values() if x.pending]
            with suppress(OSError):  # no thread or descriptor to spare: try again next time
                read = partial(self._reader.read, lockspaces, self._mounts, readers, self._recovering())
                sample = await in_thread(read, "health")
                replayed += sample.replayed  # the kernel reports each only once
                self._sample = replace(sample, replayed=replayed)
                if lockspaces is self._lockspaces:  # or else the sample may be from before a STOP
                    self._judge()
                    replayed = ()
            await asyncio.sleep(REPLAY_INTERVAL)
            if not self.replays.expecting:
                idle = not (self._lockspaces or self._sample.filesystems)
                with suppress(TimeoutError):
                    async with asyncio.timeout(None if idle else INTERVAL - REPLAY_INTERVAL):
                        await self._changed.wait()

    def close(self) -> None:
        """End the disk probes."""
        self._disks.close()

    def probes(self, peer: int) -> bool:
        """Whether this node and a peer probe each other regularly, because they share a running lockspace."""
        return peer in self._probing

    def searching(self) -> list[int]:
        """The pids of the kernel's recovery threads that were computing at the last sample."""
        return [pid for pid, thread in self._sample.recovery_threads.items() if thread.runnable]

    async def _give_way(self) -> None:
        """Let a mount or a recovery finish first: a sample would compete with it for the interpreter lock."""
        limit = time.monotonic() + MAX_DELAY
        while (left := min(self._busy_until, limit) - time.monotonic()) > 0:  # noqa: ASYNC110 (the deadline moves)
            await asyncio.sleep(min(left, REPLAY_INTERVAL))

    def _recovering(self) -> set[str]:
        """Return the lockspaces whose recovery removes a node, or was unfinished at the previous sample."""
        found = set(self.view().removing)
        for name, recovery in self._sample.recoveries.items():
            if not recovery.done and name in self._lockspaces and self._lockspaces[name].start is not None:
                found.add(name)
        return found

    def _judge(self) -> None:
        now = time.monotonic()
        disks, paths = self._disks.collect(), {number: device_node(x.name) for number, x in self._sample.disks.items()}
        self._disks.probe(paths, now, PROBE_INTERVAL)
        self._probe_ports()
        ports, returned = self._port_states(now), self._cuts.excused(self._context.now())
        problems = self._finder.judge(
            now, self._lockspaces, self._sample, disks, ports, returned=returned, view=self.view()
        )
        # Refused writes lie in the past, so the listener, which decides on fences, does not hear of them.
        self._judged(problems + self._sample.refused, self.replays.update(now, self._lockspaces, self._sample))
        if self.listener:
            reached = frozenset(filter(self._ports.has_reached, self._probing))
            self.listener(Observation(self._context.now(), self._sample, disks, reached, problems))

    def _probe_ports(self) -> None:
        peers = running_peers(self._lockspaces).keys()
        for peer in self._probing.keys() - peers:
            self._probing.pop(peer).cancel()
            self._port_probes.pop(peer, None)
            self._unanswered_since.pop(peer, None)
        for peer in peers - self._probing.keys():
            self._probing[peer] = self._context.spawn(self._probe_port(peer))

    async def _probe_port(self, peer: int) -> None:
        while True:
            self._unanswered_since[peer] = time.monotonic()
            self._port_probes[peer] = await self._ports.probe(self._sample.endpoints, self._local, peer)
            del self._unanswered_since[peer]
            await asyncio.sleep(PROBE_INTERVAL)

    def _port_states(self, now: float) -> dict[int, PortProbe]:
        """Return the last probe of each peer's port, or UNDECIDED if it was open and the next one has no answer yet.

        A probe into a partition takes many seconds. Meanwhile it must not pass for a dead connection.
        """
        states = dict(self._port_probes)
        for peer, since in self._unanswered_since.items():
            if now - since >= ANSWER_SECONDS and (peer not in states or states[peer].reach is Reach.OPEN):
                states[peer] = PortProbe(Reach.UNDECIDED)
        return states
