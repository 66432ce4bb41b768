"""A model of o2hb on one region, after fs/ocfs2/cluster/heartbeat.c. Time passes in whole seconds."""

from dataclasses import dataclass, field
from itertools import count
from math import inf

from libo2cb.engine.o2cb.witness import Slot

THRESHOLD = 9
PERIOD = 2
DEAD = THRESHOLD * PERIOD
WRITE_TIMEOUT = DEAD - PERIOD
LIVE_THRESHOLD = 2


@dataclass
class Heartbeat:
    """The heartbeat of one node.

    Attributes:
        delay: after how many seconds its next write reaches the disk, and completes.
        write: the write in flight: its content, and those two times.
        reset_at: the write timeout.
        negotiate_at: when it starts to report that the disk hangs.
        hung: on the lowest live node, the nodes that have reported a hang.
        samples: by node, the last slot read, and for how many reads it has changed and stayed equal.
    """

    generation: int
    next_beat: float
    delay: tuple[float, float] = (0, 0)
    write: tuple[Slot, float, float] | None = None
    reset_at: float = inf
    negotiate_at: float = inf
    hung: set[int] = field(default_factory=set)
    live: set[int] = field(default_factory=set)
    samples: dict[int, tuple[Slot, int, int]] = field(default_factory=dict)


class Region:
    """The region, and the heartbeats of all nodes."""

    def __init__(self, size):
        self.now = 0
        self.slots = dict.fromkeys(range(1, size + 1), Slot(0, 0, 0))
        self.beating: dict[int, Heartbeat] = {}
        self._generations = count(1)

    def start(self, node):
        self.beating[node] = Heartbeat(next(self._generations), self.now)

    def stop(self, node, *, written=True):
        """A clean stop. It cancels the timer first, and does not repeat its last write if that fails."""
        del self.beating[node]
        if written:
            self.slots[node] = Slot(self.now, 0, DEAD)

    def tick(self):
        """Advance by one second; return the nodes that reset themselves."""
        self.now += 1
        for node, heartbeat in self.beating.items():
            self._beat(node, heartbeat)
        for node, heartbeat in self.beating.items():
            if self.now >= heartbeat.negotiate_at and heartbeat.live:
                self._negotiate(node, heartbeat)
        reset = [node for node, heartbeat in self.beating.items() if self.now >= heartbeat.reset_at]
        for node in reset:
            del self.beating[node]
        return reset

    def _beat(self, node, heartbeat):
        if heartbeat.write is None and self.now >= heartbeat.next_beat:
            self._sample(heartbeat)
            lands, completes = heartbeat.delay
            heartbeat.write = Slot(self.now, heartbeat.generation, DEAD), self.now + lands, self.now + completes
            heartbeat.delay, heartbeat.next_beat = (0, 0), self.now + PERIOD
        if heartbeat.write is not None:
            slot, lands, completes = heartbeat.write
            if self.now >= lands:
                self.slots[node] = slot
            if self.now >= completes:
                heartbeat.write = None
                self._arm(heartbeat)

    def _sample(self, heartbeat):
        for node, slot in self.slots.items():
            last, changed, equal = heartbeat.samples.get(node, (slot, 0, 0))
            changed, equal = (changed + 1, 0) if slot.stamp != last.stamp else (changed, equal + 1)
            if node not in heartbeat.live:
                if changed >= LIVE_THRESHOLD:
                    heartbeat.live.add(node)
            elif slot.generation != last.generation:
                heartbeat.live.remove(node)
            elif equal >= THRESHOLD:
                heartbeat.live.remove(node)
                changed = 0
            else:
                changed = 0
            heartbeat.samples[node] = slot, changed, equal

    def _arm(self, heartbeat):
        heartbeat.reset_at, heartbeat.negotiate_at = self.now + WRITE_TIMEOUT, self.now + WRITE_TIMEOUT // 2
        heartbeat.hung.clear()

    def _negotiate(self, node, heartbeat):
        """The lowest live node restarts all timers once every live node has reported."""
        master = self.beating.get(min(heartbeat.live))
        if master is not None:
            master.hung.add(node)
        if master is not heartbeat:
            heartbeat.negotiate_at = inf
        elif master.hung == master.live:
            for each in master.live & self.beating.keys():
                self._arm(self.beating[each])
