"""Tracks lockspace state from fs/dlm's uevents and log messages. It does no I/O.

Neither source is complete. A uevent is sent once, so without a service manager (handover.py) a daemon that was not
running misses it. Only the log shows whether an event was answered and whether the kernel acted on a START. The log
persists, unless other messages overwrite it.

The kernel handles one join or leave at a time, across all lockspaces. It sends the uevent, logs "joining" or "leaving",
waits for the answer, and logs "done" before it begins the next.
"""

import re
from collections import Counter
from collections.abc import Iterable
from typing import Final, TypeAlias

from libo2cb.kernel.dlm.port import Waits
from libo2cb.kernel.log_prefixes import DLM

Event: TypeAlias = tuple[str, Waits]
"""A lockspace name and the kind of event."""

WITHDRAW: Final = "withdraw"
"""Our name for "offline" with RELEASE_RECOVER set: GFS2 leaves after an error, with a journal that needs replay."""
ACTIONS: Final = {"online": Waits.JOIN, WITHDRAW: Waits.LEAVE, "offline": Waits.LEAVE}
"""The uevent actions that need an answer."""

_LINE: Final = re.compile(
    rf"{DLM}(?:"
    r"(?P<event>joining|leaving) the lockspace group\.\.\."
    r"|group event done (?P<result>-?\d+)"
    r"|dlm_recover \d+(?P<done> generation .*)?"
    r"|(?:do_ls_recovery|dlm_recover) \d+ (?P<failed>error -?\d+|interrupted .*)"
    r"|(?:remove|prev removed) member (?P<gone>\d+).*"
    r"|(?P<unused>unused recovery .*)"
    r")",
    re.DOTALL,
)


class LockspaceTracker:
    """Lockspace state derived from the uevents and log lines read so far.

    Read all uevents, call `end_uevents`, then read the log. In this order each event is seen in at least one of them.
    """

    def __init__(self) -> None:
        self._unlogged: list[Event] = []
        """Events received as uevents but not yet seen in the log."""
        self._unheard: list[Event] = []
        """Events seen in the log whose uevents the next read will return."""
        self._logged: Event | None = None
        """The last event seen in the log, until the log reports it done."""
        self._clean: str | None = None
        """The lockspace whose leave was the last event read, if that event asked for no recovery."""
        self._answered = False
        self._ending: str | None = None
        self._recovering: set[str] = set()
        self._unlinked: dict[str, set[int]] = {}
        """By lockspace, the members that were unlinked since its last complete recovery."""
        self._doubted: set[str] = set()
        """The lockspaces that may be removing a member, although the log does not show it."""
        self._taken: Counter[str] = Counter()
        self._unused: Counter[str] = Counter()

    @property
    def waits(self) -> Event | None:
        """The event that awaits an answer."""
        if self._answered:
            return None
        return self._unlogged[-1] if self._unlogged else self._logged

    def leaves_cleanly(self, lockspace: str) -> bool:
        """Return whether its pending leave is known not to be a withdraw. Only the uevent shows that, not the log."""
        return lockspace == self._clean and self.waits == (lockspace, Waits.LEAVE)

    def ending(self, lockspace: str) -> bool:
        """Return whether the kernel is releasing the lockspace, after a leave or a failed join."""
        return lockspace == self._ending

    def recovering(self, lockspace: str) -> bool:
        """Return whether a recovery has begun and not yet ended."""
        return lockspace in self._recovering

    def removing(self) -> frozenset[tuple[str, int]]:
        """Return the lockspace and node of each former member that a running recovery has yet to remove.

        A lockspace in doubt is included, with the node 0.
        """
        if not self._recovering and not self._doubted:
            return frozenset()
        members = {(name, node) for name in self._recovering for node in self._unlinked.get(name, ())}
        return frozenset(members | {(name, 0) for name in self._doubted})

    @property
    def doubted(self) -> frozenset[str]:
        """The lockspaces that may be removing a member, although the log does not show it."""
        return frozenset(self._doubted)

    def doubt(self, lockspaces: Iterable[str]) -> None:
        """Assume that these lockspaces are removing a member, until the log or `at_rest` says what they do."""
        self._doubted.update(lockspaces)

    def at_rest(self, lockspace: str) -> None:
        """Record that no recovery of a lockspace in doubt is running."""
        self._doubted.discard(lockspace)

    def taken(self, lockspace: str) -> int:
        """Return how many STARTs the kernel has acted on since the lockspace's join."""
        return self._taken[lockspace]

    def unused(self, lockspace: str) -> int:
        """Return how many STARTs the kernel dropped because the next one came too early."""
        return self._unused[lockspace]

    def note_uevent(self, action: str, lockspace: str) -> Event | None:
        """Record a uevent; return the event if it is new."""
        if action not in ACTIONS:
            return None
        event = (lockspace, ACTIONS[action])
        self._clean = lockspace if action == "offline" else None
        if event in self._unheard:
            del self._unheard[: self._unheard.index(event) + 1]
            return None
        self.expect(event)
        return event

    def expect(self, event: Event) -> None:
        """Treat this event as pending, unless the log shows otherwise."""
        self._unlogged.append(event)
        self._begin(event)

    def end_uevents(self) -> None:
        """Note that all uevents have been read. Any still expected predate our socket or were lost."""
        self._unheard.clear()

    def logged(self, text: str) -> Event | None:
        """Record a log message; return the event that it announces, if that is new."""
        found = _LINE.fullmatch(text)
        if found is None:
            return None
        name = found["name"].replace("/", "!")  # the name in sysfs
        if found["event"]:
            return self._announce((name, Waits.JOIN if found["event"] == "joining" else Waits.LEAVE))
        if found["result"]:
            self._done(name, int(found["result"]))
        elif found["unused"]:
            self._unused[name] += 1
        elif found["gone"]:
            self.unlinked(name, int(found["gone"]))  # an earlier daemon may have done that
        elif found["done"] or found["failed"]:
            self._doubted.discard(name)
            self._recovering.discard(name)
            if found["done"]:
                self._unlinked.pop(name, None)
        else:
            self._doubted.discard(name)
            self._recovering.add(name)
            self._taken[name] += 1
        return None

    def answered(self, result: int) -> None:
        """Record that we answered the pending event; the log confirms it later."""
        if self.waits is not None:
            self._end(self.waits, result)
        self._answered = True

    def stopped(self, lockspace: str) -> None:
        """Record that our STOP has returned. It ended any recovery; the log confirms that later."""
        self._recovering.discard(lockspace)
        self._doubted.discard(lockspace)

    def unlinked(self, lockspace: str, node: int) -> None:
        """Record that a member entry has been removed."""
        self._unlinked.setdefault(lockspace, set()).add(node)

    def lost(self, standing: set[str]) -> None:
        """Drop possibly stale state after messages were lost. `standing` names the lockspaces that still exist."""
        self._recovering.clear()
        self._doubted = self._doubted.union(self._unlinked) & standing
        self._clean = None
        for of in (self._taken, self._unused):
            for name in of.keys() - standing:
                del of[name]

    def _announce(self, event: Event) -> Event | None:
        self._logged = event
        if event in self._unlogged:
            del self._unlogged[: self._unlogged.index(event) + 1]
            return None
        self._unlogged.clear()
        self._unheard.append(event)
        self._begin(event)
        return event

    def _begin(self, event: Event) -> None:
        # The kernel has finished the previous event.
        self._answered, self._ending = False, None
        if event[1] is Waits.JOIN:
            self._clean = None
            self._recovering.discard(event[0])
            self._doubted.discard(event[0])
            self._unlinked.pop(event[0], None)
            del self._taken[event[0]]

    def _done(self, name: str, result: int) -> None:
        if self._logged is None or self._logged[0] != name:
            return  # the line that began the event was overwritten
        if not self._unlogged:  # otherwise the next event has begun
            self._end(self._logged, result)
            self._answered = False
        self._logged = None

    def _end(self, event: Event, result: int) -> None:
        if event[1] is Waits.LEAVE or result < 0:
            self._ending = event[0]
            self._unlinked.pop(event[0], None)
