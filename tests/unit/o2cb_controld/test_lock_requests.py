"""Lock requests, the transition tables, and controller behaviour that would be too long for a transcript."""

import math
from errno import EBUSY, EINVAL, ENOENT, ENOSPC, ESHUTDOWN

import pytest

from libo2cb.daemon import replacement
from libo2cb.engine.port import Configured, ConfiguredNode, EngineDown, EngineUp, Members, ShutdownAsked
from libo2cb.events import Event, Log
from libo2cb.kernel.o2cb.port import NodeEntry
from libo2cb.status import facts as status
from libo2cb.status.process import DaemonRun
from libo2cb.status.verdict import Verdict, findings
from o2cb_controld import actions as do
from o2cb_controld import changes, lock_requests, shutdown
from o2cb_controld import events as ev
from o2cb_controld.drivers import DRIVERS, dlm
from o2cb_controld.state import Cause, LockState, Phase, Pin, ShutdownPhase, Slot, State, Step, Tree
from o2cb_controld.status.report import Facts, build
from protocol.frozen import FrozenMap, replace
from protocol.identity import Life, NodeIdentity, Ring
from protocol.ordering import Forgotten, Queued, Waiting
from protocol.ordering import Refused as LockRefused
from tests.support.o2cb_states import CONFIGURED, N1, N2, run, settled, standing

FACTS = Facts(DaemonRun("0.1.0", 1, "i", "b", 0.0), 1.0)


def logged(actions: list[do.Action], event: Event) -> list[Log]:
    return [a for a in actions if isinstance(a, Log) and a.event is event]


def without_logs(actions: list[do.Action]) -> list[do.Action]:
    return [a for a in actions if not isinstance(a, Log | do.WakeAt | do.Ready | do.NotReady)]


@pytest.mark.parametrize("table", [changes.NODE, lock_requests.REQUEST, shutdown.SHUTDOWN], ids=lambda t: t.name)
def test_transition_table_is_complete_and_renders_as_markdown(table: object) -> None:
    drawing = table.markdown()  # type: ignore[attr-defined]
    assert all(f"| **{s.name}** |" in drawing for s in table.states)  # type: ignore[attr-defined]


@pytest.mark.parametrize("phase", list(Phase), ids=lambda p: p.name)
@pytest.mark.parametrize("cue", list(changes.Input), ids=lambda c: c.name)
def test_transition_ends_in_a_phase_that_the_table_lists(phase: Phase, cue: changes.Input) -> None:
    for members in ((1, 2), (1,)):
        s = Step(settled(*members), 0.0)
        if phase is Phase.ABSENT:
            continue
        if phase is Phase.CORRECT:
            s.clear_slot(2)
        else:
            s.state.slots = FrozenMap({2: Slot(phase, "n2")})
        changes.dispatch(s, 2, cue, Cause(Pin.KERNEL, errno=EBUSY))
        assert s.state.phase(2) in (phase, *changes.NODE[phase, cue].to)


def test_lock_of_an_existing_node_is_granted_at_once() -> None:
    state, actions = run(settled(), ev.LockRequested(7, 1, N2))
    assert without_logs(actions) == [do.Grant(7, 1, 2)]
    state, _ = run(state, ev.GrantSent(7, 1))
    assert not state.requests


def test_renamed_node_delays_no_lock() -> None:
    """The daemon was replaced under live mounts by one that has another name for a node."""
    state, _ = run(
        State("links", 7777),
        EngineUp("prod", 1, (ConfiguredNode(1, "db1", N1.address), ConfiguredNode(2, "db2", N2.address))),
        ev.KernelRead(("prod",), (standing(N1, local=True), standing(N2))),
        Members(Ring(4, 1), True, (1, 2), (1, 2), ()),
        ev.LockBusy(1),
        ev.LockBusy(2),
    )
    assert state.ready
    state, actions = run(state, ev.LockRequested(7, 1, N2), now=60.0)
    assert do.Grant(7, 1, 2) in actions
    report = build(state, 60.0, FACTS)
    assert [(n.name, n.tree, n.queue) for n in report.nodes] == [("db1", "ok", None), ("db2", "ok", None)]
    assert report.waits == ()


def test_unreachable_local_address_is_named_in_log_and_status() -> None:
    why, todo = "127.0.1.1 is a loopback address", "write another"
    lost = ConfiguredNode(1, "n1", "127.0.1.1", why, todo)
    state, actions = run(State("classic", 7777), EngineUp("prod", 1, (lost, CONFIGURED[1])))
    assert [dict(n.fields)["cause"] for n in logged(actions, Event.NOTE)] == [
        f"other nodes cannot reach n1: {why}; {todo}"
    ]
    there = NodeEntry("n1", 1, "127.0.1.1", 7777, local=True)
    read, members = ev.KernelRead(("prod",), (there, standing(N2))), Members(Ring(4, 1), True, (1, 2), (1, 2), ())
    state, actions = run(state, read, members, Configured((lost, CONFIGURED[1])))
    assert not logged(actions, Event.NOTE), "once"
    found = findings(status.Facts(o2cb=build(state, 0.0, FACTS)))
    assert (found[0].verdict, found[0].lines) == (Verdict.ACTION, (("why", why), ("do", todo)))
    assert "other nodes cannot reach n1" in found[0].head


@pytest.mark.parametrize(
    ("asked", "errno", "word"),
    [
        (NodeIdentity(0, "10.0.0.2", 7777, "n2"), EINVAL, "number 0"),
        (NodeIdentity(255, "10.0.0.2", 7777, "n2"), EINVAL, "254"),
        (NodeIdentity(2, "fe80::2", 7777, "n2"), EINVAL, "IPv6"),
        (NodeIdentity(2, "10.0.0.2", 7778, "n2"), EINVAL, "7778"),
        (NodeIdentity(9, "10.0.0.9", 7777, "n9"), ENOENT, "prod"),
    ],
)
def test_request_that_can_never_be_granted_is_refused(asked: NodeIdentity, errno: int, word: str) -> None:
    state, actions = run(settled(), ev.LockRequested(7, 1, asked))
    (output,) = without_logs(actions)
    assert isinstance(output, do.SendMessage)
    assert isinstance(output.message, LockRefused)
    assert output.message.errno == errno
    assert word in output.message.reason
    assert not state.requests


def test_nothing_is_granted_while_the_lock_is_or_may_be_held_exclusively() -> None:
    state, actions = run(settled(), Members(Ring(8, 1), True, (1,), (), (2,)))
    assert do.TryLock(2) in actions
    # n2 returns before the result: its entry is correct, but we may get the exclusive lock at any moment.
    state, actions = run(state, Members(Ring(12, 1), True, (1, 2), (2,), ()), ev.LockRequested(7, 1, N2))
    assert [type(a.message) for a in actions if isinstance(a, do.SendMessage)] == [Queued]
    state, actions = run(state, ev.LockTaken(2))
    assert without_logs(actions) == [do.Unlock(2), do.Grant(7, 1, 2)]


def test_nothing_is_granted_while_the_entry_has_another_identity() -> None:
    moved = (CONFIGURED[0], ConfiguredNode(2, "n2", "10.0.0.22"))
    new = NodeIdentity(2, "10.0.0.22", 7777, "n2")
    state, _ = run(settled(), Members(Ring(8, 1), True, (1,), (), (2,)), ev.LockBusy(2), Configured(moved))
    state, actions = run(state, Members(Ring(12, 1), True, (1, 2), (2,), ()), ev.LockRequested(7, 1, new))
    assert [type(a.message) for a in actions if isinstance(a, do.SendMessage)] == [Queued]
    _, actions = run(state, ev.LockRequested(7, 2, N2))
    assert [type(a.message) for a in actions if isinstance(a, do.SendMessage)] == [Queued]


def test_queue_reason_is_resent_only_when_it_changes() -> None:
    state, actions = run(State("links", 7777), ev.LockRequested(7, 1, N2))
    assert sum(isinstance(a, do.SendMessage) for a in actions) == 1
    state, actions = run(state, ev.Tick(), ev.Tick())
    assert not [a for a in actions if isinstance(a, do.SendMessage)]


def test_undeliverable_grant_is_retried_after_a_second() -> None:
    state, _ = run(settled(), ev.LockRequested(7, 1, N2))
    state, actions = run(state, ev.GrantUndeliverable(7, 1, 24))
    assert do.WakeAt(1.0) in actions
    assert [type(a.message) for a in actions if isinstance(a, do.SendMessage)] == [Queued]
    state, actions = run(state, ev.Tick(), now=0.5)
    assert not without_logs(actions)
    state, actions = run(state, ev.Tick(), now=1.0)
    assert without_logs(actions) == [do.Grant(7, 1, 2)]


def test_duplicate_request_id_closes_the_connection() -> None:
    state, actions = run(State("links", 7777), ev.LockRequested(7, 1, N2), ev.LockRequested(7, 1, N1))
    assert any(isinstance(a, do.DropConnection) for a in actions)
    assert logged(actions, Event.VIOLATION)
    assert len(state.requests) == 1
    state, _ = run(state, ev.ConnectionClosed(7))
    assert not state.requests
    assert not state.peers


def test_pending_requests_are_limited_per_connection() -> None:
    s = Step(State("links", 7777), 0.0)
    for i in range(lock_requests.MAX_REQUESTS):
        lock_requests.handle_lock(s, ev.LockRequested(7, i, N2))
    lock_requests.handle_lock(s, ev.LockRequested(8, 0, N2))
    assert not any(isinstance(a, do.DropConnection) for a in s.actions), "the limit is per connection"
    lock_requests.handle_lock(s, ev.LockRequested(7, -1, N2))
    assert len(s.state.requests) == lock_requests.MAX_REQUESTS + 1
    assert any(isinstance(a, do.DropConnection) for a in s.actions)


def test_clients_are_notified_once_of_a_change_that_waits_for_their_lock() -> None:
    state, _ = run(settled(), ev.LockRequested(7, 1, N2), ev.GrantSent(7, 1))
    state, actions = run(state, Members(Ring(8, 1), True, (1,), (), (2,)), ev.LockBusy(2))
    assert [a.connection for a in actions if isinstance(a, do.SendMessage) and isinstance(a.message, Waiting)] == [7]
    state, actions = run(state, ev.Tick(), ev.LockBusy(2), now=1.0)
    assert not [a for a in actions if isinstance(a, do.SendMessage)]
    assert state.ready, "a queued change with a known reason must not prevent readiness"


def test_nothing_is_removed_before_the_first_membership() -> None:
    state, actions = run(
        State("links", 7777),
        EngineUp("prod", 1, CONFIGURED),
        ev.KernelRead(("prod",), (standing(N1, local=True), standing(N2))),
        ev.Tick(),
    )
    assert not [a for a in actions if isinstance(a, do.TryLock | do.RemoveNode)]
    assert not state.ready
    assert not state.slots


@pytest.mark.parametrize("answer", [ev.KernelRead(("other",), ()), ev.ClusterRefused(ENOSPC)])
def test_other_cluster_in_the_kernel_is_left_alone_and_named(answer: ev.ControllerEvent) -> None:
    events: list[ev.ControllerEvent] = [EngineUp("prod", 1, CONFIGURED)]
    if isinstance(answer, ev.ClusterRefused):
        events.append(ev.KernelRead((), ()))
    state, actions = run(State("links", 7777), *events, answer)
    assert do.Exit(1) in actions
    assert "prod" in str(logged(actions, Event.EXITING)[0].fields)
    assert state.shutdown is ShutdownPhase.ENDED


def test_an_engine_that_serves_another_cluster_than_configured_is_refused() -> None:
    _, actions = run(State("links", 7777, expected="mine"), EngineUp("prod", 1, CONFIGURED))
    assert do.Exit(1) in actions


def test_engine_returning_with_another_cluster_name_removes_nothing() -> None:
    state, actions = run(settled(), EngineUp("other", 1, CONFIGURED))
    assert not [a for a in actions if isinstance(a, do.Exit | do.TryLock)]
    assert not state.ready
    assert "other" in state.engine.reason


def test_a_signal_before_the_engine_has_answered_leaves_the_tree_alone() -> None:
    state, actions = run(State("links", 7777), ev.Signal("SIGTERM"), ev.ServiceLockResult(True))
    assert without_logs(actions) == [do.ClaimService(), do.FindUsers(None)]
    used, actions = run(state, ev.UsersFound(("F links n2",)))
    assert without_logs(actions) == [do.ReleaseService()]
    assert used.totals.refused_signals == (("SIGTERM", 1),)
    _, actions = run(state, ev.UsersFound(()))
    assert without_logs(actions) == [do.Exit(0)]


def test_shutdown_refuses_locks_and_is_abandoned_at_its_timeout() -> None:
    ask: list[ev.ControllerEvent] = [ev.Signal("SIGTERM"), ev.ServiceLockResult(True), ev.UsersFound(())]
    state, actions = run(settled(), *ask)
    assert do.TryLock(2) in actions
    assert do.TryLock(1) not in actions
    state, actions = run(state, ev.LockRequested(7, 1, N2))
    assert [
        a.message.errno for a in actions if isinstance(a, do.SendMessage) and isinstance(a.message, LockRefused)
    ] == [ESHUTDOWN]
    state, actions = run(state, ev.LockTaken(2), ev.LinksListed(2, ()), ev.CallFailed(2, EBUSY))
    state, actions = run(state, ev.Tick(), now=shutdown.TIMEOUT_SECONDS)
    assert do.ReleaseService() in actions
    assert "EBUSY" in str(logged(actions, Event.SIGNAL_REFUSED)[0].fields)
    assert state.shutdown is ShutdownPhase.RUNNING
    assert state.tree is Tree.EXISTS


@pytest.mark.parametrize("when", ["group is live", "something is mounted", "node is held"])
def test_systemd_stop_of_a_daemon_in_use_exits_for_a_successor(when: str) -> None:
    stop: list[ev.ControllerEvent] = [ev.Signal("SIGTERM"), ev.Signal(replacement.SIGNAL), ShutdownAsked(4)]
    match when:
        case "group is live":
            state, actions = run(settled(), *stop, ev.ServiceLockResult(False))
        case "something is mounted":
            state, actions = run(settled(), *stop, ev.ServiceLockResult(True), ev.UsersFound(("F links n2",)))
            assert "F links n2" in str(logged(actions, Event.EXITING)[0].fields)
        case _:
            state, _ = run(settled(), *stop, ev.ServiceLockResult(True), ev.UsersFound(()))
            state, actions = run(state, ev.LockTaken(2), ev.LinksListed(2, ()), ev.CallFailed(2, EBUSY))
            state, actions = run(state, ev.Tick(), now=shutdown.TIMEOUT_SECONDS)
    assert [a for a in actions if isinstance(a, do.Exit)] == [do.Exit(replacement.EXIT_REPLACED)]
    assert [a.allow for a in actions if isinstance(a, do.AnswerShutdown)] in ([False], [])
    assert logged(actions, Event.REPLACED)
    assert state.shutdown is ShutdownPhase.ENDED


def test_unexpected_lock_result_is_counted_and_the_lock_released() -> None:
    state, actions = run(settled(), ev.LockTaken(2))
    assert without_logs(actions) == [do.Unlock(2)]
    assert state.totals.surprises == 1


def test_not_ready_while_an_obsolete_change_is_in_progress() -> None:
    # n2 leaves, and returns while its rmdir is in progress, so for a moment the tree looks correct.
    state, actions = run(
        settled(1, 2), Members(Ring(9, 1), True, (1,), (), (2,)), ev.LockTaken(2), ev.LinksListed(2, ())
    )
    assert any(isinstance(a, do.RemoveNode) for a in actions)
    assert not state.ready
    state, actions = run(state, Members(Ring(10, 1), True, (1, 2), (2,), ()))
    assert not state.ready
    state, _ = run(state, ev.NodeRemoved(2, "n2"))
    assert not state.ready, "the entry must be created again"


def test_states_with_the_same_future_compare_equal() -> None:
    """Times, counters and sent notices do not affect equality; the exhaustive search depends on that."""
    gone = Members(Ring(8, 1), True, (1,), (), (2,))
    back = Members(Ring(12, 1), True, (1, 2), (2,), ())
    first, _ = run(settled(), back, ev.LockRequested(7, 1, N2), ev.GrantSent(7, 1), now=math.inf)
    state = first
    for _ in range(3):
        state, _ = run(state, gone, ev.LockBusy(2), ev.Tick(), ev.LockBusy(2), back, now=math.inf)
        assert state == first
        assert hash(state) == hash(first)
    asked, _ = run(first, ev.LockRequested(7, 2, N2))
    assert asked != first
    assert asked.requests[7, 2].phase is LockState.GRANTED


def test_the_report_names_what_is_queued() -> None:
    state, _ = run(settled(), Members(Ring(8, 1), True, (1,), (), (2,)), ev.LockTaken(2), ev.LinksListed(2, ("F",)))
    state, _ = run(state, ev.Tick(), now=6.0)
    report = build(state, 6.0, FACTS)
    (n1, n2) = report.nodes
    assert (n1.tree, n2.tree, n2.member) == ("ok", "unwanted", False)
    assert n2.queue == "removal of n2: filesystem F still links it"
    assert n2.queue_seconds == 6.0
    assert [w.node for w in report.waits] == [2]
    assert report.ready


def test_with_the_classic_driver_no_lock_is_granted() -> None:
    state, _ = run(
        State("classic", 7777),
        EngineUp("prod", 1, CONFIGURED),
        ev.KernelRead(("prod",), (standing(N1, local=True), standing(N2))),
        Members(Ring(4, 1), True, (1, 2), (1, 2), ()),
    )
    _, actions = run(state, ev.LockRequested(7, 1, N2))
    [output] = without_logs(actions)
    assert isinstance(output, do.SendMessage)
    assert isinstance(output.message, LockRefused)
    assert "kernel.driver is classic" in output.message.reason


@pytest.mark.parametrize("driver", ["links", "classic", "sandbox"])
def test_missing_kernel_module_is_waited_for_and_modprobe_advised(driver: str) -> None:
    state, actions = run(State(driver, 7777), EngineUp("prod", 1, CONFIGURED), ev.KernelReadFailed(ENOENT))
    assert not [a for a in actions if isinstance(a, do.Exit)]
    output = str(dict(logged(actions, Event.NOT_READY)[-1].fields)["cause"])
    assert ("modprobe ocfs2_nodemanager" in output) == (driver != "sandbox")
    state, actions = run(state, ev.Tick(), now=1.0)
    assert do.ReadKernel("prod") in actions
    state, actions = run(state, ev.KernelRead((), ()), now=1.0)
    assert do.MakeCluster("prod") in actions


def with_lives(*members: int) -> State:
    """A state in which this run has created both node entries."""
    state, _ = run(
        State("dlm", 7777, entry_boots=DRIVERS["dlm"].initial_entry_boots()),
        EngineUp("prod", 1, CONFIGURED),
        ev.KernelRead(("prod",), (standing(replace(N1, name="1"), local=True),)),
        Members(Ring(4, 1), True, members or (1, 2), (1, 2), ()),
        ev.LockTaken(2),
        ev.LinksListed(2, ()),
        ev.NodeMade(2, replace(N2, name="2"), False),
    )
    assert state.ready
    return state


def test_a_lock_whose_ring_arrives_after_the_listing_gets_another_listing_soon() -> None:
    linked = (ev.LockTaken(2), ev.LinksListed(2, ("F",)))
    state, actions = run(
        with_lives(),
        ev.LockRequested(7, 1, N2, Ring(12, 1)),
        Members(Ring(8, 1), True, (1, 2), (2,), ()),
        *linked,
        Members(Ring(12, 1), True, (1, 2), (), ()),
    )
    assert not [a for a in actions if isinstance(a, do.Grant)]
    state, actions = run(state, ev.Tick(), now=changes.RETRY_SECONDS)
    assert do.TryLock(2) in actions
    _, actions = run(state, *linked, now=changes.RETRY_SECONDS)
    assert [a for a in actions if isinstance(a, do.Grant)]


def test_forget_requires_the_dlm_driver_and_another_node() -> None:
    for before, number, why in ((settled(), 2, "kernel.driver is links here"), (with_lives(), 1, "this node itself")):
        state, actions = run(before, ev.ForgetRequested(7, Life(number, "b"), "F"))
        [dropped] = without_logs(actions)
        assert isinstance(dropped, do.DropConnection)
        assert why in dropped.why
        assert state.totals.violations == 1


def test_too_many_pending_forgets_close_the_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dlm, "MAX_FORGETS", 2)
    state, actions = run(
        with_lives(),
        *(ev.ForgetRequested(7, Life(2, "b"), f) for f in "FGH"),
        ev.ForgetRequested(8, Life(2, "b"), "F"),
    )
    assert [a.connection for a in actions if isinstance(a, do.DropConnection)] == [7]
    state, _ = run(state, ev.ConnectionClosed(7))
    assert state.entry_boots is not None
    assert [key[0] for key in state.entry_boots.forgets] == [8]


def test_forget_is_confirmed_only_after_the_entry_is_removed() -> None:
    state, actions = run(with_lives(), EngineDown("gone"), ev.ForgetRequested(7, Life(2, "b"), "F"))
    assert not without_logs(actions)
    state, actions = run(state, EngineUp("prod", 1, CONFIGURED), Members(Ring(8, 1), True, (1,), (), (2,)))
    assert do.TryLock(2) in actions
    _, actions = run(state, ev.LockTaken(2), ev.LinksListed(2, ()), ev.NodeRemoved(2, "2"))
    assert do.SendMessage(7, Forgotten(Life(2, "b"), "F")) in actions


def test_log_and_status_show_node_names_instead_of_kernel_numbers() -> None:
    state, actions = run(
        with_lives(), Members(Ring(8, 1), True, (1,), (), (2,)), ev.LockTaken(2), ev.LinksListed(2, ("F",))
    )
    assert [dict(a.fields)["name"] for a in logged(actions, Event.CHANGE_QUEUED)] == ["n2"]
    report = build(state, 6.0, FACTS)
    assert [(n.name, n.queue) for n in report.nodes] == [
        ("n1", None),
        ("n2", "removal of n2: filesystem F still links it"),
    ]
