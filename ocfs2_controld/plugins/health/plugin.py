"""Connects the monitor and the join test to the controller, the other nodes, the log and status."""

import asyncio
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import chain
from typing import Final

from libo2cb.engine.port import ChannelDown, ChannelEvent, ChannelMembers, Delivered
from libo2cb.events import Event, log
from libo2cb.fence.stuck import fences_members
from libo2cb.human import listed
from libo2cb.status.schema import JournalReplay, KernelProblem, Ocfs2Report
from libo2cb.threads import in_thread
from ocfs2_controld.core.events import PortTested, PortTestsOffered
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.health import holds
from ocfs2_controld.plugins.health.fence_advice import Situation
from ocfs2_controld.plugins.health.joins import JoinTester, is_current
from ocfs2_controld.plugins.health.kernel import KernelReader
from ocfs2_controld.plugins.health.last_step import last_steps
from ocfs2_controld.plugins.health.messages import describe
from ocfs2_controld.plugins.health.monitor import Monitor
from ocfs2_controld.plugins.health.ports import PortTester
from ocfs2_controld.plugins.health.problems import Observation, Reach
from ocfs2_controld.plugins.health.recoveries import ClusterView
from ocfs2_controld.plugins.health.relief import Relief
from ocfs2_controld.plugins.health.replays import Replay
from ocfs2_controld.status.reasons import title
from protocol import health
from protocol.health import (
    OF_GFS2,
    Dropping,
    Joining,
    Kind,
    Message,
    Ping,
    Probed,
    ProbeMe,
    Problem,
    Problems,
    Trait,
    has_trait,
)

MAX_TEST_SECONDS: Final = 10.0
TEST_SHARE: Final = 0.7
"""The part of timeouts.join that the port test may take."""


class KernelHealth(Plugin):
    """Reports what keeps I/O from proceeding, on this node and on those that share a lockspace with it."""

    _state: State

    def __init__(self, context: PluginContext, reader: KernelReader | None = None) -> None:
        super().__init__(context)
        self._reader = reader or KernelReader(run=context.config.sockets.run)
        self._channel = context.channel(health.CHANNEL)
        self._ports = PortTester(self._send)
        self._joins = JoinTester(self._ports, self._send, lambda: self._state, self._reaches_us)
        self._monitor = Monitor(context, self._reader, self._ports, self._sampled)
        self._monitor.view = self._view
        self._relief = Relief(context, self._reader.root)
        self._seen: tuple[object, ...] = ()
        self._daemons: set[int] = set()
        self._own: tuple[float, tuple[Problem, ...]] = (0.0, ())
        self._remote: dict[int, tuple[float, tuple[Problem, ...]]] = {}
        self._disks_back: dict[int, float] = {}  # when each node's last disk fault has ended
        self._objection: Callable[[int], str] | None = None
        self._logged: dict[tuple[Kind, int, str], Problem] = {}
        self._replaying: set[tuple[str, int]] = set()
        self._join: tuple[str, float] | None = None
        self._testing: asyncio.Task[None] | None = None
        self._answering: dict[int, asyncio.Task[None]] = {}

    async def start(self) -> None:
        """Open the kernel's log, and make the controller's joins wait for the test of the port."""
        self._reader.open()
        self.context.post(PortTestsOffered(offered=True))

    def update(self, state: State) -> None:
        """Follow the lockspaces, and test a join that waits for it."""
        self._state = state
        if not self._seen:
            self.context.spawn(self._run())
        seen = self._seen
        if not seen or state.locals is not seen[0] or state.table is not seen[1] or state.engine is not seen[2]:
            self._seen = state.locals, state.table, state.engine
            self._monitor.update(state)
            self._joins.update(state)
        if (join := state.driver.untested_join(state)) != self._join:
            if self._testing:
                self._testing.cancel()
            self._join = join
            self._testing = self.context.spawn(self._test(join[0])) if join else None

    def extend_report(self, report: Ocfs2Report) -> Ocfs2Report:
        """Add the problems and the replays, and show the GFS2 volumes that a node keeps stopped as stopped."""
        if not self._seen:
            return report
        now, replays = time.monotonic(), self._monitor.replays
        shown = tuple(self._shown(replay, now) for replay in (*replays.running, *reversed(replays.finished)))
        problems, held = tuple(self._problems()), self._held(self._own[1])
        groups = tuple(holds.as_stopped(group, problems) if group.fs in held else group for group in report.groups)
        added = {"kernel_problems": problems, "journal_replays": shown, "cache_drop": self._relief.last_drop()}
        return report.model_copy(update={**added, "groups": groups})

    def waive(self, lockspace: str) -> None:
        """End this node's finding writes_refused for a volume, with the next sample."""
        self._reader.refused_writes.waive(lockspace)

    def listen(self, listener: Callable[[Observation], None]) -> None:
        """Pass each sample on to another plugin."""
        self._monitor.listener = listener

    def consult(self, objection: Callable[[int], str]) -> None:
        """Ask another plugin before the fence of a node is advised."""
        self._objection = objection

    def situation(self) -> Situation:
        """The problems of all nodes as they are now, for advice that depends on more than one."""
        now, reports = time.monotonic(), {**self._remote, self._state.engine.local: self._own}
        problems = {
            node: [replace(problem, seconds=problem.seconds + now - at) for problem in found]
            for node, (at, found) in reports.items()
        }
        back = {node: now - at for node, at in self._disks_back.items()}
        return Situation(self._state, problems, fences_members(self.context.config.fencing), back, self._objection)

    async def on_failure(self) -> None:
        """Stop, and let joins go ahead without the test of the port."""
        self.context.post(PortTestsOffered(offered=False))
        await self.close()

    async def close(self) -> None:
        """Leave the channel. A test read that hangs is left behind."""
        self._monitor.close()
        await self._channel.close()
        self._reader.close()

    async def _run(self) -> None:
        await self._channel.start(self.context.guard(self._receive))
        await self._relief.start()
        await self._monitor.run()

    def _sampled(self, problems: tuple[Problem, ...], replayed: list[Replay]) -> None:
        self._judged(problems, replayed)
        ours = {name for name, local in self._state.locals.items() if local.region}
        steps = last_steps(self.situation().problems, ours)
        self._relief.update(self._state, steps, self._monitor.searching())
        if steps and self._relief.is_dropping:
            self._send(Dropping())

    # Other nodes.

    def _send(self, message: Message) -> None:
        self._channel.send(health.encode(message))

    def _receive(self, event: ChannelEvent) -> None:
        match event:
            case ChannelMembers():
                self._daemons = {member.node for member in event.members}
                self._remote = {node: told for node, told in self._remote.items() if node in self._daemons}
                self._ports.members_left([member for member, _ in event.left])
                if event.joined and self._own[1]:
                    self._send(Problems(self._own[1]))
            case ChannelDown():
                self._daemons, self._remote = set(), {}
            case Delivered():
                self._handle(event.sender.node, health.decode(event.payload))

    def _view(self) -> ClusterView:
        state = self._state
        removing = frozenset(name for name in state.locals if state.driver.removes_members(state, name))
        return ClusterView(removing, tuple(chain.from_iterable(problems for _, problems in self._remote.values())))

    def _handle(self, sender: int, message: Message | None) -> None:
        local = self._state.engine.local
        match message:
            case Problems() if sender != local:
                self._log_holds(sender, message.problems)
                self._follow_disks(sender, self._remote.get(sender, (0.0, ()))[1], message.problems)
                self._remote[sender] = time.monotonic(), message.problems
            case Dropping() if sender != local:
                self._relief.peer_is_dropping()
            case Joining():
                self._joins.announced(sender, message.lockspace)
            case Ping() if sender == local:
                self._ports.ping_delivered(message.serial)
            case ProbeMe() if message.node == local:
                if sender in self._answering:  # its earlier join is over
                    self._answering[sender].cancel()
                self._answering[sender] = self.context.spawn(self._probe_for(sender, message.serial))
            case Probed() if message.node == local:
                self._ports.answered(sender, message)

    async def _probe_for(self, joiner: int, serial: int) -> None:
        blocked = False
        with suppress(OSError):
            endpoints = await in_thread(self._reader.endpoints, "health")
            if is_current(self._state, endpoints, joiner):
                blocked = (await self._ports.probe(endpoints, self._state.engine.local, joiner)).reach is Reach.BLOCKED
        self._send(Probed(joiner, serial, blocked))

    def _reaches_us(self, peer: int) -> bool:
        """Whether a peer finds our port open: it has just said so, or it probes us regularly and reports nothing."""
        _, problems = self._remote.get(peer, (0.0, ()))
        if any(problem.port and problem.peer == self._state.engine.local for problem in problems):
            return False
        return self._ports.was_reached_by(peer) or (peer in self._daemons and self._monitor.probes(peer))

    async def _test(self, lockspace: str) -> None:
        why = do = ""
        if len(self._state.engine.members) > 1 and self._daemons and not self._joins.skip(lockspace):
            with suppress(OSError):  # TimeoutError is one
                async with asyncio.timeout(min(MAX_TEST_SECONDS, TEST_SHARE * self.context.config.timeouts.join)):
                    endpoints = await in_thread(self._reader.endpoints, "health")
                    why, do = await self._joins.test(lockspace, endpoints, self._daemons)
        self.context.post(PortTested(lockspace, why, do))

    # Log and status.

    def _judged(self, problems: tuple[Problem, ...], replayed: list[Replay]) -> None:
        held = self._held(problems)
        problems = tuple(problem for problem in problems if not holds.follows_from(problem, held))
        before, after = ({replace(problem, seconds=0.0) for problem in each} for each in (self._own[1], problems))
        self._follow_disks(self._state.engine.local, self._own[1], problems)
        self._own = time.monotonic(), problems
        if before != after:
            self._send(Problems(problems))
        present = {problem.subject: problem for problem in problems}
        for subject in sorted(self._logged.keys() - present.keys()):
            self._log_problem(Event.KERNEL_PROBLEM_ENDED, "info", self._logged.pop(subject))
        for subject in sorted(present.keys() - self._logged.keys()):
            self._logged[subject] = present[subject]
            level = "warning" if has_trait(present[subject].kind, Trait.WARNING) else "error"
            self._log_problem(Event.KERNEL_PROBLEM, level, present[subject])
        self._log_replays(replayed)

    def _follow_disks(self, node: int, before: tuple[Problem, ...], after: tuple[Problem, ...]) -> None:
        if _has_disk_fault(before) and not _has_disk_fault(after):
            self._disks_back[node] = time.monotonic()

    def _held(self, own: tuple[Problem, ...]) -> set[str]:
        return holds.held_lockspaces(chain(own, *(problems for _, problems in self._remote.values())))

    def _log_holds(self, node: int, problems: tuple[Problem, ...]) -> None:
        """Log that another node keeps a GFS2 volume stopped. This node may have logged a START that cannot finish."""
        known = self._held(self._own[1])
        for problem in problems:
            fs = problem.lockspaces[0]
            if problem.kind is Kind.SLOT_LOST and fs not in known and self._state.local(fs).region:
                shown = self._described(node, problem, self.situation())
                cause = f"{shown.summary}: {shown.why}; do: {shown.do}"
                self.context.logger.write(log(Event.GROUP_STOPPED, "error", fs=fs, cause=cause))

    def _log_problem(self, event: Event, level: str, problem: Problem) -> None:
        if problem.kind is not Kind.NODE_SILENT:  # that comes before most failures, which are logged anyway
            shown = self._described(self._state.engine.local, problem, self.situation())
            do = f"; do: {shown.do}" if shown.do else ""
            cause = f"{shown.what}: {shown.why}{do}" if event is Event.KERNEL_PROBLEM else shown.what
            fs = problem.lockspaces[0]
            label = self._state.local(fs).label or None
            entry = log(event, level, kind=problem.kind.value, fs=fs, label=label, peer=shown.peer, cause=cause)
            self.context.logger.write(entry)

    def _log_replays(self, replayed: list[Replay]) -> None:
        write, running = self.context.logger.write, {(x.lockspace, x.node) for x in self._monitor.replays.running}
        for lockspace, node in sorted(running - self._replaying):
            write(log(Event.JOURNAL_REPLAY_BEGUN, fs=lockspace, name=self._state.engine.name(node)))
        self._replaying = running
        for x in (self._shown(replay, time.monotonic()) for replay in replayed):
            write(log(Event.JOURNAL_REPLAYED, fs=x.lockspace, name=x.node, journal=x.journal, seconds=x.seconds))

    def _problems(self) -> Iterator[KernelProblem]:
        state, held, situation = self._state, self._held(self._own[1]), self.situation()
        local = state.engine.local
        yield from (self._described(local, problem, situation) for problem in situation.problems[local])
        for node in sorted(self._remote):
            for problem in situation.problems[node]:
                shared = any(node in state.local(name).links for name in problem.lockspaces)
                is_explained = holds.follows_from(problem, held) or situation.follows_from_long_work(problem)
                if (shared or has_trait(problem.kind, Trait.WHOLE_VOLUME)) and not is_explained:
                    yield self._described(node, problem, situation)

    def _described(self, node: int, problem: Problem, situation: Situation) -> KernelProblem:
        problem = situation.in_context(node, problem)
        engine, to_reset = self._state.engine, holds.reset_order(self._state, problem.lockspaces[0])
        lacking = ["timeouts.stuck"] if self.context.config.timeouts.stuck is None else []
        lacking += [] if situation.has_device else ["a fence device"]
        summary, reason = describe(problem, node, situation, to_reset, listed(lacking))
        return KernelProblem(
            kind=problem.kind.value,
            node=engine.name(node),
            lockspaces=problem.lockspaces,
            peer=engine.name(problem.peer) if problem.peer else None,
            seconds=problem.seconds,
            what=f"{', '.join(title(self._state, name) for name in problem.lockspaces)}: {summary}",
            summary=summary,
            why=reason.why,
            do=reason.do or None,
            needs_operator=reason.needs_operator,
            outage=situation.is_outage(node, problem),
            freezes=_freezes(problem),
        )

    def _shown(self, replay: Replay, now: float) -> JournalReplay:
        end = now if replay.ended is None else replay.ended
        return JournalReplay(
            lockspace=replay.lockspace,
            node=self._state.engine.name(replay.node) if replay.node else None,
            journal=replay.journal,
            done=replay.ended is not None,
            seconds=round(end - replay.began, 2),
            ago=now - end,
        )


def _freezes(problem: Problem) -> bool | None:
    """Return whether I/O waits for a problem; None if its kind says that."""
    if problem.kind is Kind.RECOVERY_LAST_STEP:
        return problem.detail == OF_GFS2
    if problem.kind is Kind.PORT_BLOCKED:
        return not problem.idle
    return None


def _has_disk_fault(problems: tuple[Problem, ...]) -> bool:
    return any(has_trait(problem.kind, Trait.DISK) for problem in problems)
