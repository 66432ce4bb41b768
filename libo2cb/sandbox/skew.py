"""Decides when each stream may deliver: a seeded skew between a node's streams, or what `order` and `hold` force.

By default, a stream with new events waits a random time of up to MAX_SKEW and then delivers them all, so every
order between two streams occurs, as with corosync. With `order n1 A,B`, no stream of B on n1 delivers while a stream of
A there has undelivered or unacknowledged events. A held stream delivers nothing until it is released, and also blocks
the listeners ordered after it.
"""

from collections.abc import Collection
from random import Random
from typing import Final

from libo2cb.sandbox.engine.model import Key, ModelError, Stream

MAX_SKEW: Final = 0.0023  # seconds, as measured during a failure
MIN_STOP: Final = 0.003
MAX_STOP: Final = 0.055  # between PROCDOWN and the membership change, on a clean stop


class Skew:
    """Decides when events are delivered.

    Args:
        seed: random seed for the delays.

    Attributes:
        orders: maps a node to its (first, second) listener.
        holds: the held (node, listener, stream); None means both streams.
    """

    def __init__(self, seed: int) -> None:
        self._random = Random(seed)  # noqa: S311 (not used for security)
        self.orders: dict[int, tuple[str, ...]] = {}
        self.holds: set[tuple[int, str, Stream | None]] = set()

    def delay(self) -> float:
        """Return the seconds that a stream waits before it delivers."""
        return self._random.uniform(0, MAX_SKEW)

    def stop_time(self) -> float:
        """Return the seconds between a clean stop's phases; 0 if an order is forced, so that both queue together."""
        return 0.0 if self.orders else self._random.uniform(MIN_STOP, MAX_STOP)

    def singleton_time(self) -> float:
        """Return the seconds that a newly started corosync spends in its singleton ring."""
        return self._random.uniform(0.001, 0.010)

    def ring_first(self) -> bool:
        """Choose whether a joining process receives the ring event before its own join."""
        return self._random.random() < 0.5  # noqa: PLR2004 (a coin toss)

    def may(self, key: Key, busy: Collection[Key]) -> bool:
        """Return whether a stream may deliver. `busy` has the streams with undelivered or unacknowledged events."""
        if (key.node, key.listener, None) in self.holds or (key.node, key.listener, key.stream) in self.holds:
            return False
        order = self.orders.get(key.node, ())
        before = order[: order.index(key.listener)] if key.listener in order else ()
        return not any(b.node == key.node and b.listener in before for b in busy)

    def order(self, node: int, listeners: tuple[str, ...]) -> None:
        """Force a delivery order between listeners. An empty tuple restores the random skew."""
        if len(set(listeners)) != len(listeners) or not all(listeners):
            raise ModelError("an order must name each listener once: FIRST,SECOND")
        if listeners:
            self.orders[node] = listeners
        else:
            self.orders.pop(node, None)

    def hold(self, node: int, what: str) -> None:
        """Hold "LISTENER", "LISTENER.membership" or "LISTENER.channel"."""
        self.holds.add((node, *_held(what)))

    def release(self, node: int, what: str) -> None:
        """Release a hold. Naming a whole listener also releases the holds on its single streams."""
        listener, stream = _held(what)
        known = {h for h in self.holds if h[:2] == (node, listener) and stream in (None, h[2])}
        if not known:
            held = ", ".join(sorted(f"{w}.{s}" if s else w for n, w, s in self.holds if n == node)) or "nothing"
            raise ModelError(f"{what} is not held on this node; held there: {held}")
        self.holds -= known


def _held(what: str) -> tuple[str, Stream | None]:
    listener, dot, stream = what.partition(".")
    if not listener or (dot and stream not in list(Stream)):
        raise ModelError(f'"{what}" is neither LISTENER nor LISTENER.membership nor LISTENER.channel')
    return listener, Stream(stream) if dot else None
