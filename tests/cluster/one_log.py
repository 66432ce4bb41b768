"""The membership of the O2CB engine, in place of the model of corosync: one ring at a time, which always has quorum.

The losing side of a partition is removed from the ring. Its nodes keep running and writing until they are fenced,
which is worse than on O2CB, where they reset themselves.
"""

from libo2cb.engine.o2cb.follower import VOTES
from libo2cb.engine.port import Configured, EngineUp
from libo2cb.sandbox.engine.model import Activity, Cluster, QueuedEvent
from protocol.frozen import replace


class OneLog(Cluster):
    """The model.

    Attributes:
        synced: rule 1 holds, so a node's last messages never vanish with it.
    """

    synced = True

    def cut(self, groups, *, unreceived=()):
        """The largest side survives, and in a tie the one with the lowest node (fs/ocfs2/cluster/quorum.c)."""
        up = {n for n, engine in self.engines.items() if engine.state is Activity.UP}
        sides = [up.intersection(group) for group in groups]
        survivors = max([*sides, up.difference(*sides)], key=lambda side: (len(side), -min(side, default=0)))
        for n in sorted(up - survivors):
            self.crash(n, unreceived=unreceived)

    def fast_restart(self, node, *, singleton=True, unreceived=()):
        self.crash(node, unreceived=unreceived)
        self.start_engine(node, singleton=singleton)

    def resume(self, node, *, singleton=True, merge=True, unreceived=()):
        """The node reads that it was removed, and joins again."""
        self.crash(node, unreceived=unreceived)
        self.start_engine(node, singleton=singleton, merge=merge)

    def _boot(self, node, *, unreceived=(), **_):
        newest = max(engine.sequence for engine in self.engines.values())
        self.engines[node] = replace(self.engines[node], sequence=newest)
        super()._boot(node, singleton=False, merge=True, unreceived=unreceived)

    def _quorate(self, _here):
        return True

    def _forget(self, ring, together, unreceived):
        super()._forget(ring, together, () if self.synced else unreceived)

    def _queue(self, key, queued):
        if isinstance(queued.event, EngineUp | Configured):
            queued = QueuedEvent(replace(queued.event, votes=VOTES))
        super()._queue(key, queued)
