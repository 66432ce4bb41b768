"""The simulated cluster in which F is a GFS2 volume that replays journals, watched by the product's JournalWatch.

The first mounter replays, and after a failure the lowest survivor does. Each step of that is the choice ("gfs2", N).
The last write of a replay takes almost 30 s. No kernel may start with a new member before that has ended.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from libo2cb.kernel.dlm.calls import Calls
from libo2cb.kernel.dlm.journals import JournalWatch
from libo2cb.kernel.dlm.port import Journals, Lockspace
from libo2cb.kernel.tree import DirectoryEntry, EntryType
from ocfs2_controld.core.events import Event
from ocfs2_controld.drivers.dlm.kernel import LockspaceCalls
from protocol.frozen import FrozenMap
from tests.cluster.dlm.gfs2 import GFS2
from tests.cluster.dlm.invariants import DlmInvariantCluster
from tests.cluster.dlm.kernel import Gfs2Mount
from tests.cluster.dlm.port import ModelPort
from tests.cluster.dlm.simulated import _never
from tests.cluster.invariants import InvariantViolation
from tests.cluster.simulated import PORT, Choice, SimNode

WRITE_SECONDS = 29.9


def change(node: SimNode, **fields: object) -> None:
    node.kernel = replace(node.kernel, gfs2=replace(node.kernel.gfs2, **fields))


class ReplayPort(ModelPort):
    """Calls the watch where DlmLockspaces does, and is its view of /sys."""

    def __init__(self, node: SimNode, cluster: "ReplayCluster") -> None:
        super().__init__(node)
        self._cluster = cluster

    def listdir(self, _path: str) -> list[DirectoryEntry]:
        return [DirectoryEntry(f"demo:{GFS2}", EntryType.DIRECTORY)]

    def read(self, path: str) -> bytes:
        mount = self._node.kernel.gfs2
        files = {"first": int(mount.first), "first_done": 0, "block": int(mount.blocked and not mount.first)}
        files["status"] = f"Journal Checked: {int(bool(mount.members) and not mount.first)}"
        return f"{(files | {'proto_name': 'lock_dlm'})[path.rpartition('/')[2]]}\n".encode()

    @contextmanager
    def _watch(self) -> Iterator[JournalWatch]:
        watch = JournalWatch(Calls(self))
        watch.known = dict(self._node.kernel.gfs2.watched)
        yield watch
        change(self._node, watched=FrozenMap(watch.known))

    def _is_watched(self, lockspace: str) -> bool:
        return lockspace == GFS2 and self._node.kernel.gfs2 is not None

    def log(self, line: str) -> None:
        if self._cluster.overflows:
            self.overflow()
            return
        if self._cluster.keeps_log:
            self._node.kernel = replace(self._node.kernel, log=(*self._node.kernel.log, line))
        with self._watch() as watch:
            watch.logged([line], self._cluster.now)
        self.look()

    def overflow(self) -> None:
        self._node.kernel = replace(self._node.kernel, log=())
        with self._watch() as watch:
            watch.logged([], self._cluster.now, whole=False)
        self.look()

    def look(self) -> None:
        with self._watch() as watch:
            for name in filter(watch.is_at_rest, watch.busy()):
                watch.came_to_rest(name)

    def take_over(self) -> None:
        watch = JournalWatch(Calls(self), [GFS2])
        watch.logged(self._node.kernel.log, self._cluster.now)
        change(self._node, watched=FrozenMap(watch.known))
        self.look()

    def journals(self, lockspace: str) -> Journals | None:
        if not self._is_watched(lockspace):
            return None
        with self._watch() as watch:
            return watch.journals(lockspace, self._cluster.now, recovering=watch.is_recovering(lockspace))

    def _shown(self, name: str) -> Lockspace:
        return replace(super()._shown(name), gfs2=self._is_watched(name))

    def identify(self, lockspace: str) -> int:
        number = super().identify(lockspace)
        if lockspace == GFS2:
            self._node.kernel = replace(self._node.kernel, gfs2=Gfs2Mount())
            with self._watch() as watch:
                watch.created(lockspace)
            self.log(f"dlm: {GFS2}: joining the lockspace group...")
        return number

    def unlink(self, lockspace: str, number: int, *, recover: bool = False) -> None:
        super().unlink(lockspace, number)
        if lockspace == GFS2 and (mount := self._node.kernel.gfs2):
            change(self._node, lost=mount.lost or recover, members=mount.members - {number})
            with self._watch() as watch:
                watch.unlinked(lockspace, failed=recover, may_have_withdrawn=watch.hides_withdraws(lockspace))


class ReplayCluster(DlmInvariantCluster):
    """The cluster.

    Attributes:
        keeps_log: whether a daemon that starts finds earlier lines in the kernel's log.
        overflows: whether each line is overwritten before the daemon has read it.
        crashed: whether a first mounter finds dirty journals.
    """

    keeps_log = crashed = True
    overflows = False

    def _executor(self, node: SimNode) -> LockspaceCalls:
        port = ReplayPort(node, self)
        return LockspaceCalls(port, port, PORT, _never)

    def _found(self, node: SimNode) -> list[Event]:
        if node.kernel.gfs2:
            ReplayPort(node, self).take_over()
        return super()._found(node)

    def _stopped(self, node: SimNode, fs: str) -> None:
        if fs == GFS2 and node.kernel.gfs2:
            change(node, blocked=True)
        super()._stopped(node, fs)

    def _started(self, node: SimNode, fs: str) -> None:
        if fs == GFS2:
            mount, members = node.kernel.gfs2, node.kernel.members(fs)
            unfinished = mount.replay or self.now < mount.writes_until
            if unfinished and (new := members - mount.members):
                raise InvariantViolation(f"invariant 19: n{min(new)} may repeat the replay of n{node.number}")
            first = not mount.members and len(members) == 1
            replays = self.crashed if first else mount.lost and node.number == min(mount.members, default=0)
            replay = mount.replay or ("due" if replays else "")
            change(node, members=members, lost=False, first=mount.first or first, replay=replay)
        super()._started(node, fs)

    def _ended(self, node: SimNode, fs: str) -> None:
        if fs == GFS2:
            node.kernel = replace(node.kernel, gfs2=None)
        super()._ended(node, fs)

    def steps_of_gfs2(self) -> list[Choice]:
        """The kernels that can go on with their recovery."""
        blocked = (n for n, node in self.nodes.items() if node.kernel.gfs2 and node.kernel.gfs2.blocked)
        return [("gfs2", str(n)) for n in blocked if self.nodes[n].kernel.runs(GFS2)]

    def advance_gfs2(self, node: SimNode) -> None:
        port, prefix = ReplayPort(node, self), f"gfs2: fsid=demo:{GFS2}.0: jid=1:"
        match node.kernel.gfs2.replay:
            case "due":
                change(node, replay="running")
                port.log(f"{prefix} Replaying journal...0x1 to 0x9")
            case "running":
                change(node, replay="", writes_until=self.now + WRITE_SECONDS)
                port.log(f"{prefix} Journal replayed in 9ms")
            case _:
                change(node, blocked=False, first=False)
                port.look()
