import asyncio
from types import SimpleNamespace

import pytest

from libo2cb.engine.port import ChannelMember
from ocfs2_controld.core.filesystem import Local
from ocfs2_controld.plugins.health import monitor
from ocfs2_controld.plugins.health.problems import Lockspace
from ocfs2_controld.plugins.health.sample import Filesystem, LockRecovery, Sample
from protocol.frozen import FrozenMap
from tests.engine.hubs import PATIENCE
from tests.unit.ocfs2_controld.plugin_support import state_of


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
        reported = [[replay.journal for replay in await judged.get()] for _ in range(3)]
        task.cancel()
        return reported

    judged = asyncio.Queue()
    watcher = monitor.Monitor(None, SimpleNamespace(read=read), None, lambda _, ended: judged.put_nowait(ended))
    watcher._lockspaces = {"vm": Lockspace(start=1)}
    assert asyncio.run(play()) == [[], [1], []]


@pytest.mark.parametrize("starts", [True, False], ids=["it starts again", "it stays stopped"])
def test_a_sample_waits_for_a_stopped_lockspace_but_not_for_ever(monkeypatch, starts):
    monkeypatch.setattr(monitor, "REPLAY_INTERVAL", 0.001)
    monkeypatch.setattr(monitor, "MAX_DELAY", 2 * PATIENCE if starts else 0.001)
    sampled, judged = [], asyncio.Event()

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
        await asyncio.wait_for(judged.wait(), PATIENCE)
        task.cancel()

    watcher = monitor.Monitor(None, SimpleNamespace(read=read), None, lambda *_: judged.set())
    asyncio.run(play())
    assert sampled[0] == ("second" if starts else None)
