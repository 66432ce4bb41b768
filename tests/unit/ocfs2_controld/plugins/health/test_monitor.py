import asyncio
from types import SimpleNamespace

import pytest

from libo2cb.engine.port import ChannelMember
from ocfs2_controld.core.filesystem import Local
from ocfs2_controld.plugins.health import monitor
from ocfs2_controld.plugins.health.problems import Lockspace, PortProbe, Reach
from ocfs2_controld.plugins.health.sample import Endpoints, Filesystem, LockRecovery, Sample
from protocol.frozen import FrozenMap
from protocol.health import Kind
from tests.engine.hubs import PATIENCE
from tests.unit.ocfs2_controld.plugin_support import state_of

CONTEXT = SimpleNamespace(spawn=asyncio.ensure_future, now=lambda: 0.0)


def test_a_replay_is_not_lost_with_a_sample_during_which_the_lockspaces_changed(monkeypatch):
    for name in ("INTERVAL", "REPLAY_INTERVAL"):
        monkeypatch.setattr(monitor, name, 0.001)
    replays = iter([(), (("vm", 1),)])

    def read(*_):
        if replayed := next(replays, ()):
            watcher._lockspaces = {"vm": Lockspace(start=2)}
        return Sample({"vm": LockRecovery(done=True, asked=0)}, {"vm": Filesystem("8:0")}, replayed=replayed)

    async def play():
        task = asyncio.create_task(watcher.run())
        reported = [[replay.journal for replay in await checked.get()] for _ in range(3)]
        task.cancel()
        return reported

    checked = asyncio.Queue()
    watcher = monitor.Monitor(CONTEXT, SimpleNamespace(read=read), None, lambda _, ended: checked.put_nowait(ended))
    watcher._lockspaces = {"vm": Lockspace(start=1)}
    assert asyncio.run(play()) == [[], [1], []]


@pytest.mark.parametrize("starts", [True, False], ids=["it starts again", "it stays stopped"])
def test_a_sample_waits_for_a_stopped_lockspace_but_not_forever(monkeypatch, starts):
    monkeypatch.setattr(monitor, "REPLAY_INTERVAL", 0.001)
    monkeypatch.setattr(monitor, "MAX_DELAY", 2 * PATIENCE if starts else 0.001)
    sampled, checked = [], asyncio.Event()

    def read(lockspaces, *_):
        sampled.append(lockspaces["vm"].start)
        return Sample()

    def change(**fields):
        state = state_of(ChannelMember(1, 1), vm=(1,))
        state.locals = FrozenMap({"vm": Local(region=True, **fields)})
        watcher.update(state)

    async def play():
        change(running=False)
        task = asyncio.create_task(watcher.run())
        await asyncio.sleep(0)  # without the wait, a sample is under way now
        if starts:
            change(running=True, started="second")
        await asyncio.wait_for(checked.wait(), PATIENCE)
        task.cancel()

    watcher = monitor.Monitor(CONTEXT, SimpleNamespace(read=read), None, lambda *_: checked.set())
    asyncio.run(play())
    assert sampled[0] == ("second" if starts else None)


@pytest.mark.parametrize(("answers", "found"), [(True, {Kind.CONNECTION_DEAD}), (False, set())])
def test_retransmissions_are_a_dead_connection_only_while_the_port_answers(monkeypatch, answers, found):
    """In a partition the last probe has succeeded, and the next one takes long to fail."""
    clock, kinds, first = SimpleNamespace(now=0.0), set(), iter([True])
    monkeypatch.setattr(monitor, "time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr(monitor, "PROBE_INTERVAL", 0)

    async def probe(*_):
        if not next(first, answers):
            await asyncio.Event().wait()
        return PortProbe(Reach.OPEN)

    async def play():
        for clock.now in range(0, 30, 2):
            watcher._judge()
            await asyncio.sleep(0)

    watcher = monitor.Monitor(
        CONTEXT,
        None,
        SimpleNamespace(probe=probe),
        lambda problems, _: kinds.update(problem.kind for problem in problems),
    )
    watcher._lockspaces = {"vm": Lockspace(frozenset({2}), start=1)}
    watcher._sample = Sample(endpoints=Endpoints(7777, {2: "10.0.0.2"}), retransmits={"10.0.0.2": 5})
    asyncio.run(play())
    assert kinds == found
