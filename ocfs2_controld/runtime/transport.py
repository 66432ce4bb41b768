"""CPG transport: splits outgoing envelopes into fragments, and reassembles incoming ones for the state machine."""

from collections.abc import Callable
from typing import Final, TypeAlias

from libo2cb.engine.port import ChannelDown, ChannelEvent, ChannelMembers, ChannelPort, ChannelRing, Delivered
from ocfs2_controld.core.events import BadMessageDelivered, MessageDelivered
from protocol.group import Assembler, BadEnvelope, Envelope, ViewMember, encode

MAX_EVENTS: Final = 100_000
"""Limit on events queued for the state machine."""

TransportEvent: TypeAlias = ChannelMembers | ChannelRing | ChannelDown | MessageDelivered | BadMessageDelivered


class Transport:
    """This daemon's end of the CPG group.

    Args:
        port: the CPG group.
        post: receives events, in delivery order.
        waiting: returns how many events are queued for the state machine.
        abandon: starts closing the port, when too many are queued.
    """

    def __init__(
        self,
        port: ChannelPort,
        post: Callable[[TransportEvent], None],
        waiting: Callable[[], int],
        abandon: Callable[[], None],
    ) -> None:
        self._port = port
        self._post = post
        self._waiting = waiting
        self._abandon = abandon
        self._abandoned = False
        self._assemblers: dict[ViewMember, Assembler] = {}
        self._serial = 0

    async def start(self) -> None:
        """Join the CPG group."""
        await self._port.start(self._on_channel_event)

    def send(self, envelope: Envelope) -> None:
        """Multicast an envelope, in as many fragments as it takes."""
        self._serial += 1
        for piece in encode(envelope, self._serial):
            self._port.send(piece)

    async def leave(self) -> None:
        """Leave the CPG group once all messages are sent. May be called twice."""
        await self._port.close()

    def _on_channel_event(self, event: ChannelEvent) -> None:
        if self._abandoned:
            return
        if self._waiting() >= MAX_EVENTS:
            self._give_up()
            return
        match event:
            case Delivered(sender, payload):
                self._assemble(ViewMember(sender.node, sender.pid), payload)
                return
            case ChannelMembers(members):
                here = {ViewMember(m.node, m.pid) for m in members}
                self._assemblers = {m: a for m, a in self._assemblers.items() if m in here}
            case ChannelDown():
                self._assemblers.clear()
            case ChannelRing():
                pass
        self._post(event)

    def _give_up(self) -> None:
        """Leave the CPG group for good. Peers see a failed daemon, and fence this node in time (invariant 8).

        A kernel call on A never returns, and the cluster carries on. A cannot skip a message, or its group table would
        diverge, and it cannot queue them all.
        """
        self._assemblers.clear()
        self._abandoned = True
        self._abandon()
        self._post(ChannelDown(f"{MAX_EVENTS} events are queued, too many to catch up: restart this daemon"))

    def _assemble(self, sender: ViewMember, payload: bytes) -> None:
        try:
            envelope = self._assemblers.setdefault(sender, Assembler()).feed(payload)
        except BadEnvelope as error:
            self._post(BadMessageDelivered(sender, str(error)))
            return
        if envelope is not None:
            self._post(MessageDelivered(sender, envelope))
