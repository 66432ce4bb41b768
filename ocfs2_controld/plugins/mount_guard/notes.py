"""Counts the boots that have ended uncleanly soon after a mount with errors=panic. Pure.

A panic leaves no time to record anything. So a note is stored before the mount, and is changed once the mount has
proved harmless. The next boot counts a note that it finds unchanged.
"""

import json
from collections.abc import Iterable
from dataclasses import asdict
from typing import Final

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


@frozen
class Note:
    """What this node remembers of a volume that it mounts with errors=panic.

    Attributes:
        crashes: the boots in a row that have ended soon after its mount.
        boot: the boot that is using it; empty if none is.
        counts: the end of that boot would now be such a crash.
        mounted: that boot's mount has been seen to succeed.
        until: when that mount has proved harmless, on that boot's monotonic clock.
    """

    volume: Place
    crashes: tuple[str, ...] = ()
    boot: str = ""
    counts: bool = False
    mounted: bool = False
    until: float = 0.0

    @property
    def is_held(self) -> bool:
        """Whether the volume has to stay unmounted."""
        return len(self.crashes) >= MAX_CRASHES and not self.boot

    def found_in(self, boot: str) -> "Note":
        """The note as a daemon of this boot takes it over."""
        if self.boot == boot:
            return self
        return Note(self.volume, (*self.crashes, self.boot) if self.counts else self.crashes)

    def mounting(self, boot: str, now: float) -> "Note":
        """The note that has to be on the disk before a mount proceeds."""
        return Note(self.volume, self.crashes, boot, counts=True, until=now + UNSEEN_SECONDS)

    def seen_mounted(self, boot: str, now: float) -> "Note":
        """The note once the mount table has the volume."""
        return self if self.mounted else replace(self.mounting(boot, now), mounted=True, until=now + TRIAL_SECONDS)

    def at(self, now: float, *, in_use: bool, fenced: bool) -> "Note":
        """The note at this moment. A mount that has failed proves nothing, so it leaves the count as it was."""
        if not self.boot:
            return self
        if not in_use:
            return Note(self.volume, () if self.mounted else self.crashes)
        if now >= self.until:
            return replace(self, crashes=(), counts=False)
        return replace(self, counts=not fenced)

    def without(self, boot: str) -> "Note":
        """The note once an earlier boot is known to have ended by a fence."""
        return replace(self, crashes=tuple(each for each in self.crashes if each != boot))


def expects_fence(state: State, fs: str) -> bool:
    """Whether this node knows that it is fenced, or is about to be.

    That the others have fenced it afterwards shows nothing, since they also fence a node that has panicked.
    """
    if state.fencing.self_fenced or state.reset is not None or "drill" in state.fencing.unready:
        return True
    local = state.local(fs)
    if local.usage is not Usage.USED or local.running or local.found_running:
        return False
    return not state.engine.quorate or (state.engine.two_node and bool(unfenced(state, state.group(fs).lost)))


def encode(notes: Iterable[Note]) -> str:
    """The content of their file."""
    return json.dumps({"version": VERSION, "notes": [*map(asdict, notes)]})


def decode(content: bytes) -> tuple[Note, ...] | None:
    """The notes in a file; None if it is damaged, or from a later release."""
    return decode_versioned(content, VERSION, lambda fields: read(fields["notes"], tuple[Note, ...]))
