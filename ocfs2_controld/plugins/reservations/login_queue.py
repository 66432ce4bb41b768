"""Keeps up the proof that an array is running while it lets nobody log in. No I/O.

A login that waits for a held write keeps all others to its portal group waiting, even after its client has gone. A node
that loses its connection meanwhile would reset after 25 s, unless the connection of some waiting login shows that the
array has not crashed (plugins/array_outage). That connection ends with its daemon.

So a node joins the queue with a login of its own, if its previous daemon was in it, or if it needs that proof itself.
The login has this node's name and an ISID that no session has, and so replaces none.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from libo2cb.fence.scsi.login import Login
from protocol.frozen import replace
from protocol.reservations import Session

UNUSED_NUMBER: Final = 0
"""Linux numbers its sessions from 1."""


class LoginQueue:
    """The logins of this daemon.

    Attributes:
        waiting: for each portal group in which a login of this boot may still be waiting, the session of one.
    """

    def __init__(self) -> None:
        self.waiting: frozenset[Session] = frozenset()
        self._running: dict[Login, Session] = {}

    def add(self, session: Session, login: Login) -> None:
        """Note a login that has been sent."""
        self._running[login] = session
        if _group(session) not in map(_group, self.waiting):
            self.waiting |= {session}

    def collect(self) -> None:
        """Forget the logins that have ended. One that fails late shows no end of the queue: with CHAP, all do."""
        for login, session in self._running.copy().items():
            if not login.wait(0):
                continue
            del self._running[login]
            is_still_blocked = bool(login.error) and login.is_unanswered
            if not is_still_blocked and _group(session) not in map(_group, self._running.values()):
                self.waiting = frozenset(each for each in self.waiting if _group(each) != _group(session))

    def due(self, own: Mapping[Session, bool], held: Iterable[Session]) -> list[Session]:
        """Return the logins to send now.

        Args:
            own: this node's sessions, and whether each is logged in.
            held: the sessions of failed nodes for which some member's login has been unanswered.
        """
        joined, blocked = set(map(_group, self.waiting)), set(map(_group, held))
        running = set(map(_group, self._running.values()))
        due = {}
        for session, is_logged_in in own.items():
            group = _group(session)
            is_needed = group in joined or (group in blocked and not is_logged_in)
            if is_needed and group not in running:
                due[group] = replace(session, number=UNUSED_NUMBER)
        return list(due.values())


def _group(session: Session) -> tuple[str, int]:
    return session.target, session.group
