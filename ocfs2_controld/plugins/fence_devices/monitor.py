"""Tests the other nodes' fence devices at startup, periodically and on request. Status shows the failures.

A node's own devices are tested by the other nodes, which would use them. Many machines cannot reach their own BMC.
"""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from typing import Final

from libo2cb.events import Event, log
from libo2cb.fence.method import FenceContext, FenceMethod
from libo2cb.fence.methods import method_for
from libo2cb.fence.tester import SOCKET, outcome
from libo2cb.status.schema import FenceTest, Ocfs2Report
from libo2cb.threads import in_thread
from ocfs2_controld.core.cluster import Engine, FencePhase
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State
from ocfs2_controld.fence import calls
from protocol.frozen import replace
from protocol.group import Equipment

FIRST_RETRY: Final = 10.0
"""Seconds before a failed test is retried. The device may allow only one session, held by another node's test."""
MAX_RETRY: Final = 3600.0
"""Cap on the doubling retry delay. It backs off because devices lock an account after many wrong passwords."""
AFTER_A_CALL: Final = 60.0
"""Seconds for which corosync may still list a node that a fence has switched off."""


class FenceMonitor(Plugin):
    """Tests the fence devices of the other nodes."""

    def __init__(self, context: PluginContext) -> None:
        super().__init__(context)
        config = context.config
        self._interval = config.fencing.test_every
        self._path = config.sockets.run / SOCKET
        self._log = context.logger.write
        self._state: State | None = None
        self._engine = Engine()
        self._fence_running = False
        self._peers: dict[str, bool] = {}  # whether each is a member
        self._diskless: frozenset[str] = frozenset()  # as each node has last declared it
        self._results: dict[str, list[FenceTest]] = {}
        self._switch_ports: dict[str, list[str]] = {}
        self._due: dict[str, float] = {}
        self._pauses: dict[str, float] = {}
        self._targets: set[int] = set()
        self._postponed: dict[str, float] = {}
        self._clients: list[asyncio.StreamWriter] = []
        self._method: FenceMethod | None = None  # kept while tests follow each other, so that they share their readings
        self._wakeup = asyncio.Event()
        self._server: asyncio.Server | None = None

    async def start(self) -> None:
        """Start testing as soon as corosync has reported the nodes."""
        self._server = await asyncio.start_unix_server(self._on_connection, self._path)
        self._path.chmod(0o600)
        self.context.spawn(self._watch())

    def update(self, state: State) -> None:
        """Follow the membership and the running fences.

        The devices of a node that joins are tested again, because only now can we check that they report it as on.
        """
        if self._state is not None and len(state.fencing.unready) < len(self._state.fencing.unready):
            # A disk that was late at boot has appeared. Its failed test would be shown for up to an hour.
            self._due |= dict.fromkeys(self._due.keys() & self._pauses.keys(), 0.0)
            self._wakeup.set()
        if self._state is None or state.present is not self._state.present:
            self._follow_declarations(state)
        self._state = state
        fences = any(fence.phase is FencePhase.RUNNING for fence in state.fences.values())
        targets = calls.known_targets(state)
        if state.engine is self._engine and (fences, targets) == (self._fence_running, self._targets):
            return
        engine = self._engine = state.engine
        self._fence_running = fences
        if engine.up and engine.ring is not None:
            peers = {n.name: n.number in engine.members for n in engine.nodes if n.number != engine.local}
            stayed = {name for name, member in peers.items() if self._peers.get(name) in {member, True}}
            self._due = {name: self._due[name] if name in stayed else 0.0 for name in peers}
            self._peers = peers
        self._postpone(targets)
        self._wakeup.set()

    def _follow_declarations(self, state: State) -> None:
        """Test a node again when it declares that it has no shared disk, or takes that back."""
        declared = {state.engine.name(n): peer.equipment is Equipment.DISKLESS for n, peer in state.present.items()}
        if changed := {name for name, diskless in declared.items() if diskless != (name in self._diskless)}:
            self._diskless ^= changed
            self._due |= dict.fromkeys(self._due.keys() & changed, 0.0)
            self._wakeup.set()

    def _postpone(self, targets: set[int]) -> None:
        """Put off the test for a member that may just have been fenced, whose device would rightly report it as off.

        While corosync still lists that node, such an answer would be taken for a fault of the device.
        """
        later = asyncio.get_running_loop().time() + AFTER_A_CALL
        for node in targets | self._targets:
            self._postponed[self._engine.name(node)] = float("inf") if node in targets else later
        self._postponed = {name: until for name, until in self._postponed.items() if self._peers.get(name)}
        self._targets = targets

    async def close(self) -> None:
        """Stop testing."""
        if self._server is not None:
            self._server.close()
        self._answer()

    def extend_report(self, report: Ocfs2Report) -> Ocfs2Report:
        """Add the latest test results to the report."""
        tests = tuple(test for name in self._peers for test in self._results.get(name, ()))
        if self._state is not None:
            do = "give all nodes the same shared disks: ocfs2_ctl fence setup sbd DEVICE"
            tests += tuple(outcome(report.local_name or "", "sbd", why, do) for why in self._other_disks(self._state))
            tests += tuple(self._ignored_ports(self._state, report.local_name or ""))
        return report.model_copy(update={"fencing": report.fencing.model_copy(update={"tests": tests})})

    def _ignored_ports(self, state: State, local: str) -> Iterator[FenceTest]:
        """Yield a failed test for each switch port that would not be used to fence a peer, so that status warns early.

        Of two nodes, a port is not used if the target lacks that fence device: it would not notice its fence, and would
        fence back.
        """
        for machine in filter(None, (state.fencing.machines.get(peer.life) for peer in state.present.values())):
            context = FenceContext(two_node=state.engine.two_node, target_agents=machine.agents)
            for agent in filter(context.target_ignores, self._switch_ports.get(machine.name, ())):
                why = f"{agent} is not used to fence {machine.name}, which lacks that device and would fence back"
                yield outcome(local, agent, why, "give both nodes the same [[fencing.device]] tables in controld.toml")

    def _other_disks(self, state: State) -> Iterator[str]:
        """Yield a warning for each node whose sbd watches other disks than ours, even if it has a slot on ours."""

        def configured(node: str) -> list[str | None]:
            tables = self.context.config.fencing.devices_of(node)
            return [dict(table.options).get("devices") for table in tables if table.is_sbd]

        if not (ours := state.fencing.watches):
            return
        own = configured(state.engine.name(state.engine.local))
        for peer in state.present.values():
            machine = state.fencing.machines.get(peer.life)
            if machine and (others := set(machine.watches or ()) - set(ours)) and configured(machine.name) == own:
                yield (
                    f"the fence disks differ, so a fence can fail: the sbd of {machine.name} watches"
                    f" {' and '.join(sorted(others))}, and this node's watches {' and '.join(ours)}"
                )

    def _on_connection(self, _: asyncio.StreamReader, asker: asyncio.StreamWriter) -> None:
        self._clients.append(asker)
        self._due = dict.fromkeys(self._due, 0.0)
        self._wakeup.set()

    def _answer(self) -> None:
        while self._clients:
            self._clients.pop().close()

    async def _watch(self) -> None:
        clock = asyncio.get_running_loop().time
        while True:
            if self._wakeup.is_set():
                self._method = None
            self._wakeup.clear()
            self._postponed = {name: until for name, until in self._postponed.items() if until > clock()}
            due = {name: max(at, self._postponed.get(name, 0.0)) for name, at in self._due.items()}
            # A test must not take the device's only session from a fence.
            name = None if self._fence_running else min(due, key=due.__getitem__, default=None)
            if name is None or due[name]:
                self._answer()
            if name is not None and due[name] <= clock():
                self._due[name] = float("inf")
                pause = await self._test(name)
                if name in self._due:
                    self._due[name] = min(self._due[name], clock() + pause)
                continue
            self._method = None
            with suppress(TimeoutError):
                async with asyncio.timeout_at(None if name is None else due[name]):
                    await self._wakeup.wait()

    async def _test(self, name: str) -> float:
        """Test a node's devices, and return the seconds until the next test."""
        runs, config, engine = self._peers[name], self.context.config, self._engine
        context = replace(self.context.fence_context(engine), diskless=self._diskless)
        method = self._method = self._method or method_for(config.fencing, context)
        try:
            self._switch_ports[name] = await in_thread(partial(method.switch_ports, name), f"fence test {name}")
            tests = await in_thread(partial(method.test, name), f"fence test {name}")
        except OSError as error:
            self._log(log(Event.FENCE_TESTED, "error", name=name, ok=False, cause=str(error)))
            return FIRST_RETRY
        if self._peers.get(name) != runs:
            return 0.0
        self._results[name] = tests
        for test in tests:
            level = "info" if test.ok else "error"
            self._log(log(Event.FENCE_TESTED, level, name=name, agent=test.agent, ok=test.ok, cause=test.text))
        pause = self._pauses.pop(name, FIRST_RETRY)
        if all(test.ok for test in tests):
            return self._interval
        self._pauses[name] = min(2 * pause, MAX_RETRY)
        return min(pause, self._interval)
