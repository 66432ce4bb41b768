"""Follows the replay of failed nodes' journals. Pure.

Any surviving node may do the replay. OCFS2 logs its begin and end, on that node alone. GFS2 blocks its locks on every
node until all journals are replayed, and sends a uevent on the node that has done it.
"""

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from ocfs2_controld.plugins.health.problems import Lockspace
from ocfs2_controld.plugins.health.sample import Sample
from protocol.frozen import frozen

MAX_FINISHED: Final = 8
"""How many finished replays are remembered."""
WAIT_SECONDS: Final = 30.0
"""For how long after lock recovery a replay is expected. There is none for a node that had mounted as a spectator."""


@frozen
class Replay:
    """The replay of one journal.

    Attributes:
        lockspace: of its filesystem.
        node: the failed node; 0 if it is not known.
        began: when lock recovery had finished, or the replay was first seen.
        ended: None while it runs.
        journal: slot or journal id; None if it is not known.
    """

    lockspace: str
    node: int
    began: float
    ended: float | None = None
    journal: int | None = None


@dataclass(slots=True)
class _Volume:
    failed: set[int] = field(default_factory=set)
    journals: set[int] = field(default_factory=set)
    began: float | None = None


class ReplayTracker:
    """Tracks the journal replays that are running, and the last ones that have finished."""

    def __init__(self) -> None:
        self.running: tuple[Replay, ...] = ()
        self.finished: deque[Replay] = deque(maxlen=MAX_FINISHED)
        self._volumes: dict[str, _Volume] = {}

    @property
    def expecting(self) -> bool:
        """Whether a replay runs or is about to."""
        return any(volume.began is not None for volume in self._volumes.values())

    def note_failures(self, lockspaces: Mapping[str, Lockspace]) -> None:
        """Remember which nodes have failed. The controller may forget that again between two samples."""
        for name, space in lockspaces.items():
            if name in self._volumes and space.start is None:
                self._volumes[name].failed |= space.failed

    def update(self, now: float, lockspaces: Mapping[str, Lockspace], sample: Sample) -> list[Replay]:
        """Take in a sample, read while the lockspaces were as given. Returns the replays that have just finished."""
        known, self._volumes = self._volumes, {}
        running: list[Replay] = []
        ended: list[Replay] = []
        for name, filesystem in sample.filesystems.items():
            if name not in lockspaces or filesystem.withdrawn:
                continue
            volume = self._volumes[name] = known.get(name) or _Volume()
            # A volume's first sample may have old log lines, and the first mount of a GFS2 reports clean journals.
            if name in known and (volume.failed or not filesystem.gfs2):
                volume.journals.update(journal for lockspace, journal in sample.replayed if lockspace == name)
            volume.failed.update(filesystem.recovering)
            recovery = sample.recoveries.get(name)
            if lockspaces[name].start is None or recovery is None or not recovery.done:
                volume.began = None
            elif volume.failed or volume.journals:
                began = volume.began = now if volume.began is None else volume.began
                if filesystem.recovering or filesystem.blocked:
                    running += (Replay(name, node, began) for node in sorted(filesystem.recovering or volume.failed))
                elif (done := filesystem.gfs2 or bool(volume.journals)) or now - began > WAIT_SECONDS:
                    ended += _finished(name, volume, began, now) if done else ()
                    self._volumes[name] = _Volume()
        self.note_failures(lockspaces)
        self.running = tuple(running)
        self.finished.extend(ended)
        return ended


def _finished(name: str, volume: _Volume, began: float, now: float) -> list[Replay]:
    """Return the replays that have ended. A journal is matched to its node only if just one node has failed."""
    if not volume.failed:
        return [Replay(name, 0, began, now, journal) for journal in sorted(volume.journals)]
    journal = min(volume.journals) if len(volume.failed) == len(volume.journals) == 1 else None
    return [Replay(name, node, began, now, journal) for node in sorted(volume.failed)]
