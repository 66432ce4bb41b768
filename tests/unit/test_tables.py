"""The transition tables of both controllers are complete, documented, and match what their rules do."""

import importlib
import pkgutil
import random
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from enum import Enum
from errno import EBUSY
from typing import Any

import pytest

import o2cb_controld
import ocfs2_controld
from libo2cb.daemon import replacement
from libo2cb.daemon.machine import Move, Table
from libo2cb.engine.port import ConfiguredNode
from libo2cb.kernel.o2cb.port import NodeEntry
from o2cb_controld import changes, lock_requests, shutdown
from o2cb_controld import state as o2
from o2cb_controld.topology import Nothing
from ocfs2_controld.core import events as ev
from ocfs2_controld.core import filesystem
from ocfs2_controld.core import table as phases
from ocfs2_controld.core.cluster import Channel, Engine, Fence, FencePhase
from ocfs2_controld.core.filesystem import Local, Role, Service, Session, Usage
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.links import mounts
from ocfs2_controld.drivers.links.driver import LINKS
from ocfs2_controld.drivers.links.holders import kind_of
from ocfs2_controld.drivers.links.state import MountState, mount_state, update
from ocfs2_controld.fence import coordinator
from ocfs2_controld.group import reconcile as change
from ocfs2_controld.mount import clients, requests
from ocfs2_controld.mount.clients import SESSIONS
from protocol.client import (
    ClientMessage,
    Fenced,
    Mount,
    MountResult,
    Replace,
    Status,
    Unmount,
)
from protocol.client import Fence as FenceNow
from protocol.frozen import FrozenMap
from protocol.group import (
    Claim,
    Group,
    GroupTable,
    HaveLock,
    Inside,
    Join,
    Leave,
    Lost,
    Phase,
    Refuse,
    Started,
    StartName,
    Statement,
    Stopped,
    View,
    ViewMember,
    Withdraw,
)
from protocol.group import Fenced as FencedMessage
from protocol.identity import Life, NodeIdentity, Ring
from tests import tables
from tests.cluster.kernel import Refusal
from tests.cluster.manual import ManualCluster
from tests.cluster.simulated import CLUSTER, uuid
from tests.simulation.scheduler import InvariantViolation, Run
from tests.support.ordering_walks import LINES, possible
from tests.support.settings import settings_for
from tests.transcripts.ordering_node import OrderingNode, ScriptedOcfs2
from tests.transcripts.regeneration import TranscriptError

F = uuid("F")
ROUNDS = 150
"""Random situations for each pair. Seeds are fixed: a failure can be repeated."""
SEEDS = range(16)

After = Callable[[Any, Any], Enum | None]
"""Returns the state after a rule, from its arguments and result; None if there is no state any more."""


def request_after(arguments, _):
    step, asked, *_ = arguments
    request = step.state.requests.get((asked.connection, asked.request))
    return o2.LockState.GONE if request is None else request.phase


def session_after(arguments, _):
    step, event = arguments
    session = step.state.sessions.get(event.connection)
    return None if session is None else session.role


def fence_after(arguments, _):
    step, life, _text = arguments
    fence = step.state.fences.get(life)
    return None if fence is None else fence.phase


WHERE: dict[str, tuple[object, Table[Any, Any, Any], After]] = {
    "PHASES": (phases, phases.PHASES, lambda _, group: group.phase),
    "USAGE": (mounts, mounts.USAGE, lambda of, _: of[0].state.local(of[1]).usage),
    "SESSIONS": (clients, clients.SESSIONS, session_after),
    "FENCING": (coordinator, coordinator.FENCING, fence_after),
    "NODE": (changes, changes.NODE, lambda of, _: of[0].state.phase(of[1])),
    "REQUEST": (lock_requests, lock_requests.REQUEST, request_after),
    "SHUTDOWN": (shutdown, shutdown.SHUTDOWN, lambda of, _: of[0].state.shutdown),
}
"""Each table by the name of its global."""
ENDS = {("SESSIONS", "CLOSED"), ("FENCING", "UNNEEDED"), ("FENCING", "TAKEN_OVER")}
"""Events after which there may be no state any more."""


class Spy:
    """Stands in for a table, and checks where each rule leads."""

    def __init__(self, name: str) -> None:
        self.name = name
        _, self.table, self.after = WHERE[name]
        self.seen: set[tuple[Enum, Enum, Enum | None]] = set()

    def __getitem__(self, pair: tuple[Any, Any]) -> Move[Any, Any]:
        move = self.table[pair]

        def rule(*arguments: Any) -> Any:
            outcome = move.rule(*arguments)
            self.check_move(pair, move, self.after(arguments, outcome))
            return outcome

        return Move(rule, move.to)

    def check_move(self, pair: tuple[Enum, Enum], move: Move[Any, Any], end: Enum | None) -> None:
        state, event = pair
        self.seen.add((state, event, end))
        if end is None:
            assert (self.name, event.name) in ENDS, f"{self.name}: {state.name} has no state after {event.name}"
        else:
            ends = [x.name for x in move.to]
            assert end in (state, *move.to), f"{self.name}: {state.name} {event.name} leads to {end.name}, not {ends}"

    @property
    def unseen(self) -> list[str]:
        """The transitions that no situation has taken."""
        drawn = {(s, e, end) for s, e, move in self.table for end in move.to}
        return sorted(f"{s.name} {e.name} -> {end.name}" for s, e, end in drawn - self.seen)


@pytest.fixture
def spies(monkeypatch: pytest.MonkeyPatch) -> dict[str, Spy]:
    """All tables watched."""
    found = {name: Spy(name) for name in WHERE}
    for name, spy in found.items():
        monkeypatch.setattr(WHERE[name][0], name, spy)
    return found


FURTHER = {
    name: {(a.start, a.end) for a in arrows if a.end is not None}
    for name, arrows in (
        ("advance", tables.ADVANCE),
        ("change", tables.RECONCILE),
        ("answer", next(c.further for c in tables.CHAPTERS if c.table is SESSIONS)),
    )
}
"""Transitions outside the tables: those of `advance`, of `reconcile`, and of the replies to a waiting MOUNT."""


@pytest.fixture
def moved(monkeypatch: pytest.MonkeyPatch) -> dict[str, set[tuple[Enum, Enum]]]:
    """Transitions of these three kinds that are seen while the test runs."""
    found: dict[str, set[tuple[Enum, Enum]]] = {name: set() for name in FURTHER}
    step, reconcile, answer = phases._step, change.reconcile_group, requests.answer_mount

    def note(name: str, before: Enum, after: Enum) -> None:
        if before is not after:
            found[name].add((before, after))

    def spied_step(g: Group, fenced: tuple[Life, ...], name: StartName) -> Group:
        after = step(g, fenced, name)
        note("advance", g.phase, after.phase)
        return after

    def spied_reconcile(g: Group, *rest: Any) -> tuple[Group, tuple[Life, ...]]:
        after, out = reconcile(g, *rest)
        note("change", g.phase, after.phase)
        return after, out

    def spied_answer(s, fs, client, *rest, **role):
        session = s.state.sessions.get(client)
        before = None if session is None else session.role
        answer(s, fs, client, *rest, **role)
        if before is Role.WAITING:
            note("answer", before, s.state.sessions[client].role)

    monkeypatch.setattr(phases, "_step", spied_step)
    monkeypatch.setattr(change, "reconcile_group", spied_reconcile)
    monkeypatch.setattr(mounts, "answer_mount", spied_answer)
    return found


# the drawing


def test_every_table_of_both_daemons_is_drawn() -> None:
    found: dict[int, str] = {}
    for package in (ocfs2_controld, o2cb_controld):
        for info in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if not info.name.endswith("__main__"):
                values = vars(importlib.import_module(info.name)).items()
                found |= {id(value): f"{info.name}.{name}" for name, value in values if isinstance(value, Table)}
    assert set(found) == {id(c.table) for c in tables.CHAPTERS}, sorted(found.values())
    assert {id(table) for _, table, _ in WHERE.values()} == set(found)


@pytest.mark.parametrize("chapter", tables.CHAPTERS, ids=lambda c: c.module)
def test_every_pair_is_decided_and_every_transition_drawn(chapter: tables.Chapter) -> None:
    decided = {(state, event) for state, event, _ in chapter.table}
    assert decided == {(s, e) for s in chapter.table.states for e in chapter.table.events}
    text = tables.diagram(chapter)
    for state, event, move in chapter.table:
        for end in move.to:
            label = f"{state.name} --> {end.name}: {event.name} ("
            assert (label in text) == (end is not state)
    assert text.startswith("```mermaid\nstateDiagram-v2\n")


def test_missing_pair_is_refused() -> None:
    moves = {(s, e): m for s, e, m in mounts.USAGE}
    del moves[Usage.IDLE, filesystem.MountEvent.MOUNT]
    with pytest.raises(ValueError, match=r"undecided pairs: \(IDLE, MOUNT\)"):
        Table("broken", Usage, filesystem.MountEvent, moves)


# random single situations

NODES = tuple(ConfiguredNode(i, f"n{i}", f"10.0.0.{i}") for i in (1, 2, 3))
RING = Ring(4, 1)
ME = Life(1, "b1")
LIVES = (ME, Life(2, "b2"), Life(3, "b3"))
START = StartName(RING, 1)


def some(r: random.Random, items: tuple[Any, ...]) -> tuple[Any, ...]:
    return tuple(x for x in items if r.random() < 0.5)


def a_group(r: random.Random, phase: Phase) -> Group:
    members = some(r, LIVES)
    joiner = r.choice((None, *LIVES))
    if phase is Phase.LOCK and joiner is None:
        joiner = ME
    away = some(r, members) if phase in (Phase.RUN, Phase.RECOVER) else ()
    lost = (Life(4, "b4"),) if phase is Phase.RECOVER and r.random() < 0.5 else ()
    queue = tuple(x for x in some(r, LIVES) if x not in members and x != joiner)
    return Group(members, lost, away, phase, joiner, some(r, members), queue, r.random() < 0.2, START)


def test_every_message_moves_a_group_as_the_table_says(
    spies: dict[str, Spy], moved: dict[str, set[tuple[Enum, Enum]]]
) -> None:
    r = random.Random(1)  # noqa: S311 (reproducible from the seed)
    for phase in Phase:
        for _ in range(ROUNDS * 4):
            g, sender, life = a_group(r, phase), r.choice(LIVES), r.choice(LIVES)
            start = r.choice((START, StartName(RING, 0)))
            word = r.choice(
                (
                    Join(F),
                    Withdraw(F),
                    Leave(F),
                    HaveLock(F, life),
                    Refuse(F, life, 1, "no"),
                    Stopped(F, start),
                    Started(F, start),
                    Lost(life, "gone"),
                    FencedMessage(Life(4, "b4"), "off"),
                )
            )
            phases.apply(GroupTable(FrozenMap({F: g}), named=START), RING, sender, word)
    assert not spies["PHASES"].unseen
    assert moved["advance"] == FURTHER["advance"]


def test_every_membership_change_moves_a_group_along_a_known_transition(
    moved: dict[str, set[tuple[Enum, Enum]]],
) -> None:
    r = random.Random(8)  # noqa: S311 (reproducible from the seed)
    for phase in Phase:
        for _ in range(ROUNDS * 4):
            here = tuple(x for x in LIVES if r.random() < 0.85) or LIVES
            view = View(RING, tuple(ViewMember(x.node, x.node) for x in here))
            group = a_group(r, phase)
            shared = GroupTable(FrozenMap({F: group}), named=START)
            statements = [
                Statement(
                    view=view,
                    life=x,
                    incarnation="i",
                    nonce=str(x),
                    identity=NodeIdentity(x.node, f"10.0.0.{x.node}", 7777, f"n{x.node}"),
                    blocks=b"",
                    configured=(1, 2, 3),
                    table=shared if r.random() < 0.95 else None,
                    claims=FrozenMap({F: Claim(Inside.MEMBER, r.random() < 0.7, START)} if x in group.members else {}),
                    away=(),
                    doubt=False,
                )
                for x in here
            ]
            change.reconcile(view, statements, LINKS.rules)
    assert moved["change"] == FURTHER["change"]


def a_local(r: random.Random, state: Usage) -> Local:
    """A filesystem of this usage. Client 1 is being served, or waits; 2 is another."""
    serving = state in (Usage.JOINING, Usage.MOUNTING, Usage.MOUNTING_AGAIN) or (
        state is Usage.WITHDRAWING and r.random() < 0.5
    )
    waiting = state in (Usage.RELEASING, Usage.LEAVING) and r.random() < 0.7
    services = {
        name: Service(kind_of(name), 7, 7.0, "x")
        for name in some(r, ("ocfs2", "/mnt/a", "fsck.ocfs2", "mine"))
        if state is Usage.USED or (state is Usage.MOUNTING_AGAIN and r.random() < 0.5)
    }
    mount = MountState(
        connection=1 if serving else None,
        waiting=1 if waiting else None,
        service=r.choice(("ocfs2", "/mnt/a", "fsck.ocfs2")),
        services=FrozenMap(services),
        gone=r.random() < 0.5,
        device=r.choice(("", "dev", "other")),
        deadline=r.choice((None, 5.0)),
    )
    points = some(r, ("/mnt/a", "/mnt/b"))
    return Local(state, region=state is not Usage.IDLE, mount_points=points, path="/dev/x", driver_state=mount)


def a_role(local: Local) -> Role:
    """The role of client 1, as its filesystem has it."""
    if local.usage in (Usage.MOUNTING, Usage.MOUNTING_AGAIN):
        return Role.MOUNTING
    return Role.WAITING if 1 in (mount_state(local).connection, mount_state(local).waiting) else Role.FREE


def a_state(r: random.Random, local: Local, fencing_kind: FencingKind = FencingKind.MANUAL) -> State:
    peers = {n: ev.Peer(n, 0, float(n), "x", trusted=True) for n in (1, 2)}
    sent = Session(peers[1], a_role(local), F, mount_state(local).service)
    member = ViewMember(1, 1)
    up = r.random() < 0.8
    return State(
        settings_for("b1", "i", 1, LINKS, fencing=fencing_kind),
        engine=Engine(up=up, cluster=CLUSTER if up else "", local=1, nodes=NODES, ring=RING, quorate=r.random() < 0.7),
        channel=Channel(ring=RING, members=(member,), change=r.choice((None, "c"))),
        table=GroupTable(FrozenMap({F: a_group(r, r.choice(tuple(Phase)))})) if r.random() < 0.7 else None,
        in_flight=frozenset({Join(F)} if r.random() < 0.2 else ()),
        locals=FrozenMap({F: local} if local.region else {}),
        mounts=FrozenMap({F: local.mount_points}),
        sessions=FrozenMap({1: sent, 2: Session(peers[2])}),
        service=r.choice((True, False, None)),
        kernel_read=True,
    )


def test_every_event_moves_a_filesystem_as_the_table_says(spies: dict[str, Spy]) -> None:
    r = random.Random(2)  # noqa: S311 (reproducible from the seed)
    others = {filesystem.MountEvent.MOUNT, filesystem.MountEvent.UNMOUNT}
    for state in Usage:
        for happening in filesystem.MountEvent:
            for _ in range(ROUNDS):
                local = a_local(r, state)
                if happening is filesystem.MountEvent.ADOPTED:
                    local.region = True
                    update(local, connection=None, waiting=None, services=FrozenMap())
                details = filesystem.Details(
                    connection=2 if happening in others else 1,
                    service=r.choice(("ocfs2", "/mnt/a", "fsck.ocfs2", "mine")),
                    code=r.choice((0, 5)),
                    text="a reason",
                    device=r.choice(("", "dev", "other")),
                    path="/dev/y",
                )
                mounts.dispatch(Step(a_state(r, local), 10.0), happening, F, details)
    assert not spies["USAGE"].unseen


def test_every_request_moves_a_connection_as_the_table_says(spies: dict[str, Spy]) -> None:
    r = random.Random(3)  # noqa: S311 (reproducible from the seed)
    for _ in range(ROUNDS * 60):
        local = a_local(r, r.choice(tuple(Usage)))
        s, fs = Step(a_state(r, local), 10.0), r.choice((F, F, F, uuid("G"), "rubbish"))
        service = r.choice((mount_state(local).service, "ocfs2", "mine"))
        message: ClientMessage = r.choice(
            (
                Mount("ocfs2", fs, CLUSTER, "/dev/x", service),
                MountResult(r.choice(("ocfs2", "ext4")), fs, r.choice((0, 5)), service),
                Unmount("ocfs2", fs, service),
                Fenced("n2", "*"),
                FenceNow("n2"),
                Replace(),
                Status(0, "OK"),
            )
        )
        connection = r.choice((1, 2))
        match r.randrange(10):
            case 0:
                clients.handle_event(s, ev.ClientClosed(connection))
            case 1:
                clients.handle_event(s, ev.BadClientRequest(connection, 22, "no word"))
            case _:
                clients.handle_event(s, ev.ClientRequest(connection, message, r.choice(("dev", "other"))))
    assert not spies["SESSIONS"].unseen
    assert {(s, e) for s, e, _ in spies["SESSIONS"].seen} == {(s, e) for s, e, _ in spies["SESSIONS"].table}


def test_every_input_moves_a_fence_as_the_table_says(spies: dict[str, Spy]) -> None:
    r = random.Random(4)  # noqa: S311 (reproducible from the seed)
    life = Life(2, "b2")
    for phase in FencePhase:
        for prod in coordinator.Input:
            for kind in FencingKind:
                commands = (FencePhase.ANNOUNCED, FencePhase.RUNNING, FencePhase.FAILED)
                if phase in commands and kind is not FencingKind.AUTOMATIC:
                    continue  # only a command runs, and the kind never changes
                state = replace(
                    a_state(r, Local(), kind),
                    fences=FrozenMap({life: Fence(phase, attempts=int(phase is not FencePhase.WAITING))}),
                )
                coordinator._dispatch(Step(state, 10.0), life, prod, "it says so")
    assert not spies["FENCING"].unseen


def a_tree(r: random.Random) -> o2.State:
    identities = tuple(NodeIdentity(n.number, n.address, 7777, n.name) for n in NODES)
    stands = [NodeEntry(i.name, i.number, i.address, 7777, i.number == 1) for i in identities]
    moved = NodeEntry("n2", 2, "10.0.0.22", 7777, local=False)
    bare = NodeEntry("n2", 0, "0.0.0.0", 0, local=False)  # noqa: S104 (not set)
    thief = NodeEntry("n3", 3, "10.0.0.2", 7777, local=False)
    second = r.choice(([], [stands[1]], [moved], [bare], [thief]))
    up = r.random() < 0.8
    return o2.State(
        "links",
        7777,
        engine=o2.Engine(up=up, cluster=CLUSTER, local=1, configured=NODES, members=(1, 2) if up else None),
        tree=o2.Tree.EXISTS,
        entries=tuple(sorted((stands[0], *second))),
        wanted=(identities[0], *((identities[1],) if r.random() < 0.6 else ())),
        shutdown=r.choice((o2.ShutdownPhase.RUNNING, o2.ShutdownPhase.EMPTYING)),
        peers=frozenset({1}),
    )


def test_every_result_moves_a_node_change_as_the_table_says(spies: dict[str, Spy]) -> None:
    r = random.Random(5)  # noqa: S311 (reproducible from the seed)
    rest = (o2.Phase.ABSENT, o2.Phase.CORRECT)
    wishes = (changes.Input.MATCHES, changes.Input.DIFFERS, changes.Input.DEFERRED)
    for phase in o2.Phase:
        for cue in changes.Input:
            for _ in range(ROUNDS):
                s = o2.Step(a_tree(r), 10.0)
                if isinstance(s.state.need(2), Nothing) != (cue is changes.Input.MATCHES) and cue in wishes:
                    continue  # the wanted state comes from the difference
                if phase in rest and s.state.phase(2) is not phase:
                    continue  # and so does which of the two idle phases applies
                if phase not in rest:
                    directory = r.choice(("n2", "n3"))
                    cause = r.choice((None, o2.Cause(o2.Pin.LOCK)))
                    s.state.slots = FrozenMap({2: o2.Slot(phase, directory, cause)})
                changes.dispatch(s, 2, cue, o2.Cause(o2.Pin.KERNEL, ("F",), r.choice((EBUSY, 5))))
    assert not spies["NODE"].unseen


def test_every_input_moves_a_lock_request_as_the_table_says(spies: dict[str, Spy]) -> None:
    for phase in o2.LockState:
        for cue in lock_requests.Input:
            for reason in ("", "as before"):
                s = o2.Step(o2.State("links", 7777), 10.0)
                request = o2.Request(1, 1, NodeIdentity(2, "10.0.0.2", 7777, "n2"), phase, "as before")
                if phase is not o2.LockState.GONE:  # a request that is over is in no list
                    s.state.requests = o2.Requests({(1, 1): request})
                lock_requests.dispatch(s, request, cue, reason, 5)
    assert not spies["REQUEST"].unseen


def test_every_input_moves_o2cb_controlds_shutdown_as_the_table_says(spies: dict[str, Spy]) -> None:
    r = random.Random(6)  # noqa: S311 (reproducible from the seed)
    wishes = (o2.ExitRequest(signal="SIGTERM"), o2.ExitRequest(signal=replacement.SIGNAL), o2.ExitRequest(question=1))
    for state in o2.ShutdownPhase:
        for cue in shutdown.Input:
            for _ in range(20):
                s = o2.Step(a_tree(r), 10.0)
                s.state.shutdown, s.state.exit_requests = state, some(r, wishes)
                s.state.tree = r.choice((o2.Tree.EXISTS, o2.Tree.UNREAD))
                shutdown.dispatch(s, cue, "a reason")
    assert not spies["SHUTDOWN"].unseen


# whole simulated runs


def live(spies: dict[str, Spy]) -> None:
    """A plain run, runs with all kinds of faults, and walks of o2cb_controld."""
    cluster = ManualCluster(3)
    cluster.used("ocfs2")
    cluster.client(2, "F")
    cluster.settle()
    cluster.umount(2, "F")
    cluster.settle()
    for seed in SEEDS:
        # Other tests check the invariants. A wrong cell raises another kind of AssertionError.
        with suppress(InvariantViolation):
            Run(seed, steps=250).go()
    r = random.Random(7)  # noqa: S311 (reproducible from the seed)
    for _ in range(40):
        sim = OrderingNode(ScriptedOcfs2)
        sim.command("running n1 n2")
        for _ in range(40):
            line = r.choice(LINES)
            if possible(sim, line):
                with suppress(Refusal, TranscriptError):
                    sim.command(line)
    assert all(spy.seen for spy in spies.values())


@pytest.mark.long
def test_simulated_runs_follow_the_tables_and_the_further_transitions(
    spies: dict[str, Spy], moved: dict[str, set[tuple[Enum, Enum]]]
) -> None:
    live(spies)
    for name, arrows in FURTHER.items():
        assert moved[name] <= arrows, f"{name}: not drawn: {moved[name] - arrows}"
        assert moved[name], f"{name}: the runs were too short"


def test_wrong_cell_is_detected() -> None:
    spy = Spy("USAGE")
    pair = Usage.IDLE, filesystem.MountEvent.MOUNT
    with pytest.raises(AssertionError, match="IDLE MOUNT leads to MOUNTING"):
        spy.check_move(pair, mounts.USAGE[pair], Usage.MOUNTING)
    with pytest.raises(AssertionError, match="no state after MOUNT"):
        spy.check_move(pair, mounts.USAGE[pair], None)
