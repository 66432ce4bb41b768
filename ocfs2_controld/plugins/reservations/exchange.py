"""The exchange of keys between the daemons.

A key that is derived from the configuration can be wrong: positions in the nodelist shift, and nodes take up a new
configuration one by one. So each daemon announces the key that it really has.
"""

from collections.abc import Callable
from typing import Final

from libo2cb.engine.port import ChannelDown, ChannelEvent, ChannelMember, ChannelMembers, Delivered
from libo2cb.events import Event, log
from ocfs2_controld.core.plugin import PluginContext
from protocol.framing import BadMessage
from protocol.frozen import replace
from protocol.reservations import CHANNEL, Announcement, Session, Unanswered, decode, encode

_AMENDED: Final = ("sessions", "logged_in", "secrets", "boots_from_iscsi", "unanswered", "logging_in", "answered")
"""The fields that change while the disks may hang, and so do not wait for the next reading."""


class KeyExchange:
    """Announces our key, and keeps the last announcement of each node.

    Args:
        changed: called after each event.
        received: called before that, with each announcement of another node.

    Attributes:
        announced: by node id. That of a lost node stays, because its fence needs it.
        present: the nodes whose announcement is from the daemon that runs there now.
        inherited: those whose announcement is only known from the previous daemon's record.
    """

    def __init__(
        self, context: PluginContext, changed: Callable[[], None], received: Callable[[Announcement], None]
    ) -> None:
        self.announced: dict[int, Announcement] = {}
        self.present: set[int] = set()
        self.inherited: frozenset[int] = frozenset()
        self._context = context
        self._changed = changed
        self._received = received
        self._amendments = Announcement(0)
        self._channel = context.channel(CHANNEL)
        self._ours: Announcement | None = None
        self._local = 0
        self._awaited: set[ChannelMember] | None = None
        self._delivered: Announcement | None = None

    @property
    def complete(self) -> bool:
        """Whether we have every member's announcement, and every member has our latest."""
        return self._awaited == set() and self._delivered == self._ours

    async def announce(self, local: int, ours: Announcement) -> None:
        """Announce our key if it has changed. The first call joins the group."""
        ours = self._amended(ours)
        before, self._ours, self._local = self._ours, ours, local
        self.announced[local] = ours
        if before is None:
            await self._channel.start(self._context.guard(self._receive))
        elif ours != before and self._awaited is not None:
            self._channel.send(encode(ours))

    def amend_sessions(
        self,
        sessions: tuple[Session, ...],
        *,
        logged_in: tuple[Session, ...],
        secrets: tuple[str, ...],
        boots_from_iscsi: bool,
    ) -> None:
        """Change these fields in our present announcement, and in all later ones."""
        changed = replace(self._amendments, sessions=sessions, logged_in=logged_in, secrets=secrets)
        self._amend(replace(changed, boots_from_iscsi=boots_from_iscsi))

    def amend_logins(
        self,
        *,
        unanswered: tuple[Unanswered, ...],
        logging_in: tuple[Unanswered, ...],
        answered: tuple[Unanswered, ...],
    ) -> None:
        """Likewise for these."""
        self._amend(replace(self._amendments, unanswered=unanswered, logging_in=logging_in, answered=answered))

    def _amended(self, ours: Announcement) -> Announcement:
        return replace(ours, **{name: getattr(self._amendments, name) for name in _AMENDED})

    def _amend(self, amendments: Announcement) -> None:
        self._amendments = amendments
        if self._ours is not None and (ours := self._amended(self._ours)) != self._ours:
            self._ours = self.announced[self._local] = ours
            if self._awaited is not None:
                self._channel.send(encode(ours))

    async def close(self) -> None:
        """Leave the group."""
        if self._ours is not None:
            self._ours = None
            await self._channel.close()

    def _receive(self, event: ChannelEvent) -> None:
        match event:
            case ChannelDown():
                self._awaited, self.present = None, set()
            case ChannelMembers() if self._ours is not None:
                self._note_departures({member.node for member in event.members})
                self._awaited, self.present = set(event.members), set()
                self._channel.send(encode(self._ours))
            case Delivered(sender, payload) if self._awaited is not None:
                self._awaited.discard(sender)
                self._take(sender.node, payload)
            case _:
                return
        self._changed()

    def _note_departures(self, members: set[int]) -> None:
        """Nobody will report the answer to a login whose daemon has gone, so it counts as unanswered."""
        for node, last in self.announced.copy().items():
            if node not in members and last.logging_in:
                self.announced[node] = replace(last, logging_in=())
                self._received(replace(last, unanswered=last.logging_in))

    def _take(self, node: int, payload: bytes) -> None:
        try:
            announcement = decode(payload)
        except BadMessage as error:
            self._context.logger.write(log(Event.VIOLATION, "warning", peer=f"nodeid {node}", cause=str(error)))
            return
        if node == self._local:
            self._delivered = announcement
        else:
            self.announced[node] = announcement
            self.inherited -= {node}
            self.present.add(node)
            self._received(announcement)
