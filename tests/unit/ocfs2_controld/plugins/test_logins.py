"""What a daemon announces, remembers and shows of the logins of fences."""

import asyncio
import time
from unittest.mock import Mock

import pytest

from libo2cb.engine.port import ChannelMembers, Delivered
from libo2cb.fence.scsi import iscsi_sessions, record
from libo2cb.fence.scsi.rules import Registration
from libo2cb.fence.scsi.sessions import HeldWrite, goes_on_unwanted
from libo2cb.status.schema import Lost, Ocfs2Report
from ocfs2_controld.core.cluster import Fence, FencePhase
from ocfs2_controld.core.events import WritesHeld
from ocfs2_controld.plugins.reservations import login_watcher, own_sessions, unanswered_logins, view
from ocfs2_controld.plugins.reservations.exchange import KeyExchange
from ocfs2_controld.plugins.reservations.login_memory import LoginMemory
from protocol.frozen import EMPTY, FrozenMap, replace
from protocol.group import Group, GroupTable
from protocol.identity import Life
from protocol.reservations import Announcement, Session, Unanswered, decode, encode
from tests.support.waiting import eventually
from tests.unit.ocfs2_controld.plugin_support import A, B, C, state_of

SESSION = Session("iqn.n3", "iqn.disks", 1, 1)
SECOND = replace(SESSION, number=2)
HELD = FrozenMap({3: HeldWrite(frozenset({SESSION}), 100.0)})
VICTIM = Life(3, "boot")
REPORT = Ocfs2Report.model_construct(waits=(), groups=(), unfenced=(Lost(name="n3", number=3, life="3/boot"),))


def after_the_failure(*fenced):
    state = state_of(A, B)
    state.table = GroupTable(FrozenMap({"fs": Group((Life(1, "boot"),), lost=(VICTIM,))}), fenced)
    assert state.complete
    return state


class Daemon:
    """The parts of n1's plugin, on a channel that only records."""

    def __init__(self):
        self.channel = Mock(start=self._start)
        self.posted = []
        context = Mock(guard=lambda callback: callback, channel=lambda _: self.channel, post=self.posted.append)
        self.exchange = KeyExchange(context, lambda: None, lambda it: self.logins.adopt(it))  # noqa: PLW0108 (not made yet)
        self.logins = LoginMemory(context, self.exchange, lambda: None)
        self.watcher = login_watcher.LoginWatcher(context, self.logins)
        self.sessions = own_sessions.OwnSessions(context, self.exchange, self.logins, self.watcher)

    async def _start(self, receive):
        self.receive = receive
        receive(Mock(ChannelMembers, members=(A, B)))

    async def join(self, inherited=None, state=None):
        self.watcher.start()
        if inherited:
            self.logins.inherit(inherited)
        self.logins.update(state or after_the_failure())
        await self.exchange.announce(1, Announcement(1))
        return self

    @property
    def announced(self):
        return decode(self.channel.send.call_args.args[0])


def test_a_held_write_is_remembered_until_the_fence_is_over():
    assert unanswered_logins.still_needed(HELD, after_the_failure()) == HELD
    assert unanswered_logins.still_needed(HELD, after_the_failure(VICTIM)) == EMPTY
    starting = after_the_failure()
    starting.table = None
    assert unanswered_logins.still_needed(HELD, starting) == HELD


def test_an_unanswered_login_is_announced_and_shown_and_needs_an_operator_after_a_minute():
    async def scenario():
        daemon = await Daemon().join()
        daemon.watcher.unanswered(3, frozenset({SESSION}), time.monotonic() - 10)
        await eventually(lambda: daemon.announced.unanswered == (Unanswered(3, (SESSION,)),))
        report = daemon.logins.extend_report(REPORT)
        (wait,), (lost,) = report.waits, report.unfenced
        assert (lost.code, lost.held) == (wait.code, wait.why)
        assert (wait.code, wait.node, wait.needs_operator, wait.seconds >= 10) == ("write_held", 3, False, True)
        await daemon.exchange.announce(1, Announcement(1, registering=True))
        assert daemon.announced.unanswered
        daemon.logins.update(after_the_failure(VICTIM))
        assert not daemon.announced.unanswered
        assert daemon.logins.extend_report(REPORT) is REPORT

    asyncio.run(scenario())
    late = unanswered_logins.explain("n3", unanswered_logins.PATIENCE_SECONDS).reason
    assert late.needs_operator
    assert "ocfs2_ctl fence ack n3" in late.do
    assert ("perhaps on another LUN" in late.why, "it resets each node" in late.do) == (True, True)


@pytest.mark.parametrize("by", ["this node", "another"])
@pytest.mark.parametrize(
    ("members", "daemons", "answered", "why"),
    [
        ({1, 2}, (A, B), (), "the target has not finished a command of n3"),
        ({1, 2}, (A, B), (SESSION,), "the target has answered a login for n3, but none for another"),
        ({1, 2, 3}, (A, B), (), "n3 is in the cluster without ocfs2_controld, so no further login can show"),
        ({1, 2, 3}, (A, B), (SESSION,), "the target has answered, and the fence only waits for that node: n3"),
        ({1, 2, 3}, (A, B, C), (), "the target has not finished a command of n3"),
        ({1, 2, 3}, (A, B, C), (SESSION,), "the target has answered, and the fence only waits until the new boot"),
        ({1, 2}, (A, B), (SESSION, SECOND), None),
    ],
)
def test_status_says_no_more_than_is_known(by, members, daemons, answered, why):
    async def scenario():
        state = after_the_failure()
        state.engine = replace(state.engine, members=frozenset(members))
        daemon = await Daemon().join(state=state)
        daemon.logins.note_unanswered(3, frozenset({SESSION, SECOND}), time.monotonic())
        for member in daemons[1:]:
            said = (Unanswered(3, answered),) if by == "another" and member == B else ()
            daemon.receive(Delivered(member, encode(Announcement(member.node, answered=said))))
        if by == "this node" and answered:
            daemon.logins.note_answered(3, frozenset(answered))
            assert daemon.announced.answered == (Unanswered(3, answered),)
        waits = daemon.logins.extend_report(REPORT).waits
        assert [wait.why[: len(why)] for wait in waits] == [why] * bool(why)
        daemon.logins.note_unanswered(3, frozenset({SESSION, SECOND}), time.monotonic())
        assert not daemon.announced.answered

    asyncio.run(scenario())


def with_the_member(boot="boot", *, fenced=None):
    """n3 has the volume mounted. `fenced` is the boot that n1 is fencing as stuck."""
    state = state_of(A, B, C)
    state.table = GroupTable(FrozenMap({"fs": Group((Life(1, "boot"), Life(3, boot)))}))
    state.engine = replace(state.engine, members=frozenset({1, 2, 3}))
    if fenced:
        state.fences = FrozenMap({Life(3, fenced): Fence(FencePhase.RUNNING, stuck=True)})
    return state


@pytest.mark.parametrize(("announced", "is_so"), [("boot", True), ("new boot", False), ("", False)])
def test_only_the_boot_that_is_being_fenced_may_lose_its_sessions(announced, is_so):
    announcements = {3: Announcement(3, sessions=(SESSION,), boot=announced)}
    state = with_the_member(fenced="boot")
    assert view.cluster(state, {}, announcements, now=0.0).nodes[2].under_fence == is_so
    assert not view.cluster(state, {}, announcements, silent={3}, now=0.0).nodes[2].under_fence
    assert not view.cluster(with_the_member(), {}, announcements, now=0.0).nodes[2].under_fence


def test_the_login_for_a_member_is_remembered_for_as_long_as_that_boot_has_a_volume(tmp_path):
    async def scenario():
        fencer = await Daemon().join(state=with_the_member(fenced="boot"))
        fencer.logins.note_unanswered(3, frozenset({SESSION}), time.monotonic())
        said = fencer.announced
        assert unanswered_logins.shows_fence_of(VICTIM, said.unanswered)
        assert not unanswered_logins.shows_fence_of(Life(3, "new boot"), said.unanswered)
        empty = record.Record("boot", Registration(1), record.unknown_cluster(1))
        record.save(tmp_path, fencer.logins.for_record(empty))
        successor = await Daemon().join(record.load(tmp_path), with_the_member())
        assert successor.announced.unanswered == said.unanswered

        other = await Daemon().join(state=with_the_member())
        other.receive(Delivered(B, encode(said)))
        other.receive(Delivered(B, encode(Announcement(2, unanswered=(Unanswered(3, (SESSION,)),)))))
        assert other.announced.unanswered == said.unanswered
        cluster = view.cluster(with_the_member(), {}, {}, held=other.logins.held, now=0.0)
        assert goes_on_unwanted(3, cluster)
        other.logins.update(with_the_member("new boot"))
        assert not other.logins.held

    asyncio.run(scenario())


def test_a_member_keeps_and_passes_on_what_another_has_announced():
    async def scenario():
        daemon = await Daemon().join()
        daemon.receive(Delivered(B, encode(Announcement(2, unanswered=(Unanswered(3, (SESSION,)),)))))
        daemon.receive(Delivered(B, encode(Announcement(2))))  # from a new boot, which knows nothing
        assert daemon.announced.unanswered == (Unanswered(3, (SESSION,)),)
        cluster = view.cluster(after_the_failure(), {}, {}, held=daemon.logins.held, now=0.0)
        assert [node.unanswered for node in cluster.nodes] == [frozenset(), frozenset(), {SESSION}]

    asyncio.run(scenario())


def test_a_login_under_way_counts_as_unanswered_for_the_controller_and_the_next_daemon(tmp_path):
    async def scenario():
        daemon = await Daemon().join()
        daemon.watcher.begins(3, frozenset({SESSION}))
        daemon.watcher.sent(SESSION, Mock())
        await eventually(lambda: daemon.announced.logging_in == (Unanswered(3, (SESSION,)),))
        assert not daemon.announced.unanswered
        record.save(
            tmp_path, daemon.logins.for_record(record.Record("boot", Registration(1), record.unknown_cluster(1)))
        )
        daemon.watcher.ends(3)
        await eventually(lambda: daemon.posted == [WritesHeld(frozenset({3})), WritesHeld(frozenset())])

        successor = await Daemon().join(inherited := record.load(tmp_path))
        assert successor.posted == [WritesHeld(frozenset({3}))]
        assert successor.announced.unanswered == (Unanswered(3, (SESSION,)),)
        assert successor.logins.for_record(replace(inherited, waiting=frozenset())).waiting == {SESSION}

    asyncio.run(scenario())


def test_so_it_does_for_a_member_that_sees_its_daemon_leave():
    async def scenario():
        daemon = await Daemon().join()
        daemon.receive(Delivered(B, encode(Announcement(2, logging_in=(Unanswered(3, (SESSION,)),)))))
        daemon.receive(Mock(ChannelMembers, members=(A, B)))
        assert (daemon.logins.held, daemon.posted) == (EMPTY, [WritesHeld(frozenset({3}))])
        daemon.receive(Mock(ChannelMembers, members=(A,)))
        assert daemon.logins.held[3].sessions == {SESSION}
        daemon.logins.update(after_the_failure(VICTIM))
        assert daemon.posted[1:] == [WritesHeld(frozenset())]

    asyncio.run(scenario())


def test_the_next_daemon_inherits_held_writes_but_no_sessions(tmp_path):
    cluster = view.cluster(after_the_failure(), {}, {3: Announcement(3, sessions=(SESSION,))}, held=HELD, now=0.0)
    record.save(tmp_path, record.Record("boot", Registration(1), cluster, held=HELD, why_wait="why"))
    loaded = record.load(tmp_path)
    assert (loaded.held, loaded.why_wait, loaded.cluster.nodes[2].sessions) == (HELD, "why", None)


@pytest.mark.parametrize(("sender", "owed"), [(1, set()), (2, {SESSION})])
def test_a_second_fence_does_not_overtake_the_login_of_another_member(sender, owed):
    announced = {sender: Announcement(sender, logging_in=(Unanswered(3, (SESSION,)),))}
    cluster = view.cluster(after_the_failure(), {}, announced, now=0.0)
    assert [node.unanswered for node in cluster.nodes] == [set(), set(), owed]


def test_the_sessions_of_a_member_count_only_from_the_daemon_that_runs_there():
    state = after_the_failure()
    state.engine = replace(state.engine, members=frozenset({1, 2}))
    announced = {n: Announcement(n, sessions=(SESSION,)) for n in (1, 2, 3)}
    cluster = view.cluster(state, {}, announced, silent={2, 3}, now=0.0)
    assert [node.sessions for node in cluster.nodes] == [(SESSION,), None, (SESSION,)]


def test_the_announcement_follows_each_change_of_the_sessions(monkeypatch):
    present = {}
    monkeypatch.setattr(iscsi_sessions, "find", present.copy)
    monkeypatch.setattr(iscsi_sessions, "is_logged_in", lambda state: state == "LOGGED_IN")
    monkeypatch.setattr(iscsi_sessions, "mark_of_secret", lambda _: "mark")
    monkeypatch.setattr(own_sessions, "LOOK_SECONDS", 0.001)

    async def scenario():
        daemon = await Daemon().join()
        task = asyncio.create_task(daemon.sessions.follow())
        await eventually(lambda: daemon.announced.sessions == ())
        present[SESSION] = "FREE"
        await eventually(lambda: daemon.announced.sessions == (SESSION,))
        assert (daemon.announced.logged_in, daemon.announced.secrets) == ((), ("mark",))
        present[SESSION] = "LOGGED_IN"
        await eventually(lambda: daemon.announced.logged_in == (SESSION,))
        present.clear()
        await eventually(lambda: daemon.announced.sessions == ())
        task.cancel()

    asyncio.run(scenario())


def test_only_a_recent_acknowledgement_shows_that_the_array_is_running():
    async def scenario():
        daemon = await Daemon().join()
        daemon.watcher.heard(frozenset({"naa.1"}), time.monotonic() - login_watcher.HEARD_SECONDS)
        daemon.watcher.heard(frozenset({"naa.2"}), time.monotonic() + 3600)
        await eventually(lambda: daemon.watcher.running_arrays() == {"naa.2"})

    asyncio.run(scenario())
