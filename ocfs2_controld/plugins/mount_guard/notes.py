"""Counts the boots that have ended uncleanly soon after a mount that can cause a panic. Pure.

A panic leaves no time to record anything. So a note is stored before the mount, and is changed once the mount has
proved harmless. The next boot counts a note that it finds unchanged.

OCFS2 also panics without errors=panic, when its journal is aborted, as on a full array. Such boots are counted apart.
Their hold is timed: nobody has chosen that risk, a check is no cure, and power cuts look just the same.
"""

import json
from collections.abc import Collection
from dataclasses import asdict
from typing import Any, Final

from ocfs2_controld.core.filesystem import Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.status.reasons import unfenced
from protocol.damage import Place
from protocol.frozen import frozen, replace
from protocol.json_messages import decode_versioned, read

VERSION: Final = 1
MAX_CRASHES: Final = 3
TRIAL_SECONDS: Final = 300.0
UNSEEN_SECONDS: Final = 3600.0
"""After this time a mount counts as harmless although it was never seen, as one in another namespace is not."""
HOLD_SECONDS: Final = 1800.0
COUNTDOWN: Final = "array"
"""The key in `FencingState.unready` while this node counts down to a reset, because its array is away."""


@frozen
class Note:
    """What this node remembers of a volume whose mount can cause a panic.

    Attributes:
        crashes: the boots in a row that have ended soon after its mount.
        boot: the boot that is using it; empty if none is.
        counts: the end of that boot would now be such a crash.
        mounted: that boot's mount has been seen to succeed.
        until: when that mount has proved harmless, or the timed hold ends, on that boot's monotonic clock.
        timed: it is about mounts without errors=panic.
        held_in: the boot in which the timed hold is running; empty if none is.
    """

    volume: Place
    crashes: tuple[str, ...] = ()
    boot: str = ""
    counts: bool = False
    mounted: bool = False
    until: float = 0.0
    timed: bool = False
    held_in: str = ""

    @property
    def key(self) -> tuple[str, bool]:
        """A volume has at most one note of each kind."""
        return self.volume.lockspace, self.timed

    @property
    def is_held(self) -> bool:
        """Whether the volume has to stay unmounted."""
        return len(self.crashes) >= MAX_CRASHES and not self.boot

    def found_in(self, boot: str) -> "Note":
        """The note as a daemon of this boot takes it over."""
        if boot in {self.boot, self.held_in}:
            return self
        return self._idle((*self.crashes, self.boot) if self.counts else self.crashes)

    def mounting(self, boot: str, now: float) -> "Note":
        """The note that has to be on the disk before a mount proceeds."""
        return Note(self.volume, self.crashes, boot, counts=True, until=now + UNSEEN_SECONDS, timed=self.timed)

    def seen_mounted(self, boot: str, now: float) -> "Note":
        """The note once the mount table has the volume."""
        return self if self.mounted else replace(self.mounting(boot, now), mounted=True, until=now + TRIAL_SECONDS)

    def at(self, now: float, *, in_use: bool, fenced: bool) -> "Note":
        """The note at this moment. A mount that has failed proves nothing, so it leaves the count as it was."""
        if not self.boot:
            return self
        if not in_use:
            return self._idle(() if self.mounted else self.crashes)
        if now >= self.until:
            return replace(self, crashes=(), counts=False)
        return replace(self, counts=not fenced)

    def waited(self, boot: str, now: float) -> "Note":
        """The note with its timed hold begun or ended. After the end, one more crash renews it."""
        if not (self.timed and self.is_held):
            return self._idle(self.crashes) if self.held_in else self
        if not self.held_in:
            return replace(self, held_in=boot, until=now + HOLD_SECONDS)
        return self if now < self.until else self._idle(self.crashes[1 - MAX_CRASHES :])

    def without(self, boot: str) -> "Note":
        """The note once an earlier boot is known to have ended by a fence."""
        return replace(self, crashes=tuple(each for each in self.crashes if each != boot))

    def _idle(self, crashes: tuple[str, ...]) -> "Note":
        return Note(self.volume, crashes, timed=self.timed)


def expects_fence(state: State, fs: str) -> bool:
    """Whether this node knows that it is fenced, or is about to be, or is about to reset itself.

    That the others have fenced it afterwards shows nothing, since they also fence a node that has panicked.
    """
    if state.fencing.self_fenced or state.reset is not None or state.fencing.unready.keys() & {"drill", COUNTDOWN}:
        return True
    local = state.local(fs)
    if local.usage is not Usage.USED or local.running or local.found_running:
        return False
    return not state.engine.quorate or (state.engine.two_node and bool(unfenced(state, state.group(fs).lost)))


def encode(notes: Collection[Note]) -> str:
    """The content of their file. The timed ones have a list of their own."""
    plain, timed = ([asdict(it) for it in notes if it.timed == kind] for kind in (False, True))
    return json.dumps({"version": VERSION, "notes": plain, "timed": timed})


def decode(content: bytes) -> tuple[Note, ...] | None:
    """The notes in a file; None if it is damaged, or from a later release."""

    def build(fields: dict[str, Any]) -> tuple[Note, ...]:
        return read(fields["notes"] + fields.get("timed", []), tuple[Note, ...], optional=("timed", "held_in"))

    return decode_versioned(content, VERSION, build)
