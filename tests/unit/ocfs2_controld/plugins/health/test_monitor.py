import asyncio
from types import SimpleNamespace

from ocfs2_controld.plugins.health import monitor
from ocfs2_controld.plugins.health.problems import Lockspace
from ocfs2_controld.plugins.health.sample import Filesystem, LockRecovery, Sample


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
