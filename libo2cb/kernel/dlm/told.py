"""What fs/dlm says of its lockspaces, in events and in its log, and what follows from it: pure.

Neither says all. An event is sent once, to whoever listens; without a service manager (handover.py), a daemon that was
away has not heard it. Whether an event was answered, and whether a START was taken up, stands in the log alone. It
lasts, unless others say so much that the kernel overwrites it.

A kernel lets one join or leave through at a time, over all lockspaces: so it sends an event, logs "joining" or
"leaving", waits, and logs "done", before anything of the next one.
"""

import re
from collections import Counter
from typing import Final, TypeAlias

from libo2cb.kernel.dlm.port import Waits

Event: TypeAlias = tuple[str, Waits]
"""A lockspace, and what of it waits."""

WITHDRAW: Final = "withdraw"
"""Our name for "offline" with RELEASE_RECOVER set: GFS2 leaves after an error, with a journal that needs replay."""
ACTIONS: Final = {"online": Waits.JOIN, WITHDRAW: Waits.LEAVE, "offline": Waits.LEAVE}
"""The events that wait for an answer."""

_LINE: Final = re.compile(
    r"dlm: (?P<name>.*): (?:"
    r"(?P<event>joining|leaving) the lockspace group\.\.\."
    r"|group event done (?P<result>-?\d+)"
    r"|dlm_recover \d+(?P<done> generation .*)?"
    r"|(?:do_ls_recovery|dlm_recover) \d+ (?P<failed>error -?\d+|interrupted .*)"
    r"|(?P<unused>unused recovery .*)"
    r")",
    re.DOTALL,
)


class Told:
    """What was heard so far.

    Read all events, say so with `heard_all`, then read the log: then each event is known by the one or the other.
    """

    def __init__(self) -> None:
        self._unlogged: list[Event] = []
        """Events that were read, and that the log has not told yet."""
        self._unheard: list[Event] = []
        """Those that the log has told, and that will be read next time."""
        self._logged: Event | None = None
        """The last that the log has told, while it is not done."""
        self._clean: str | None = None
        """The lockspace whose leave was the last event read, if that event asked for no recovery."""
        self._answered = False
        self._ending: str | None = None
        self._recovering: set[str] = set()
        self._taken: Counter[str] = Counter()
        self._unused: Counter[str] = Counter()

    @property
    def waits(self) -> Event | None:
        """The event that waits for an answer."""
        if self._answered:
            return None
        return self._unlogged[-1] if self._unlogged else self._logged

    def leaves_cleanly(self, lockspace: str) -> bool:
        """Whether its leave is known not to be a withdraw. Only the event shows that, never the log."""
        return lockspace == self._clean and self.waits == (lockspace, Waits.LEAVE)

    def ending(self, lockspace: str) -> bool:
        """Whether its last event was answered so that the kernel takes it down."""
        return lockspace == self._ending

    def recovering(self, lockspace: str) -> bool:
        """Whether a START was taken up, and has not come to an end."""
        return lockspace in self._recovering

    def taken(self, lockspace: str) -> int:
        """How many STARTs of it were taken up since its join."""
        return self._taken[lockspace]

    def unused(self, lockspace: str) -> int:
        """How many were not, because the next one came too early."""
        return self._unused[lockspace]

    def heard(self, action: str, lockspace: str) -> Event | None:
        """An event was read; returns it where it is new."""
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
        """This event waits, unless the log tells otherwise."""
        self._unlogged.append(event)
        self._begin(event)

    def heard_all(self) -> None:
        """All events were read that the kernel had sent. What is still awaited was sent before we listened, or lost."""
        self._unheard.clear()

    def logged(self, text: str) -> Event | None:
        """A message of the log was read; returns the event that it tells of, where that is new."""
        found = _LINE.fullmatch(text)
        if found is None:
            return None
        name = found["name"].replace("/", "!")  # as sysfs calls it
        if found["event"]:
            return self._tell((name, Waits.JOIN if found["event"] == "joining" else Waits.LEAVE))
        if found["result"]:
            self._done(name, int(found["result"]))
        elif found["unused"]:
            self._unused[name] += 1
        elif found["done"] or found["failed"]:
            self._recovering.discard(name)
        else:
            self._recovering.add(name)
            self._taken[name] += 1
        return None

    def answered(self, result: int) -> None:
        """We have answered the event that waits; the log will say so later."""
        if self.waits is not None:
            self._end(self.waits, result)
        self._answered = True

    def stopped(self, lockspace: str) -> None:
        """Our STOP has returned: it has ended any recovery, which the log will say later."""
        self._recovering.discard(lockspace)

    def lost(self, standing: set[str]) -> None:
        """Something was not heard, and only these lockspaces stand: forget what may be over."""
        self._recovering.clear()
        self._clean = None
        for of in (self._taken, self._unused):
            for name in of.keys() - standing:
                del of[name]

    def _tell(self, event: Event) -> Event | None:
        self._logged = event
        if event in self._unlogged:
            del self._unlogged[: self._unlogged.index(event) + 1]
            return None
        self._unlogged.clear()
        self._unheard.append(event)
        self._begin(event)
        return event

    def _begin(self, event: Event) -> None:
        # The kernel is through with whatever was before.
        self._answered, self._ending = False, None
        if event[1] is Waits.JOIN:
            self._clean = None
            self._recovering.discard(event[0])
            del self._taken[event[0]]

    def _done(self, name: str, result: int) -> None:
        if self._logged is None or self._logged[0] != name:
            return  # its beginning was overwritten
        if not self._unlogged:  # else the next one has begun
            self._end(self._logged, result)
            self._answered = False
        self._logged = None

    def _end(self, event: Event, result: int) -> None:
        if event[1] is Waits.LEAVE or result < 0:
            self._ending = event[0]
