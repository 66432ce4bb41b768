"""The simulated cluster in which F is a GFS2 volume: its kernels have slots, and the product's SlotGuard watches them.

A kernel erases its slots at its START if all members have power, and regains them when all have started.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace

from libo2cb.kernel.dlm.calls import Calls
from libo2cb.kernel.dlm.port import Lockspace
from libo2cb.kernel.dlm.slot_guard import SlotGuard
from libo2cb.kernel.tree import DirectoryEntry, EntryType
from libo2cb.sandbox.kernel.dlm import tree
from libo2cb.sandbox.kernel.dlm.model import UnsafeCall
from libo2cb.sandbox.kernel.dlm.parts import SlotTable, Space
from ocfs2_controld.core.events import Event
from ocfs2_controld.drivers.dlm.kernel import LockspaceCalls
from protocol.frozen import EMPTY, FrozenMap
from tests.cluster.dlm import slots
from tests.cluster.dlm.invariants import DlmInvariantCluster
from tests.cluster.dlm.port import ModelPort
from tests.cluster.dlm.simulated import _never
from tests.cluster.simulated import PORT, SimNode, uuid

GFS2 = uuid("F")


class Gfs2Port(ModelPort):
    """Calls the guard where DlmLockspaces does, and is the guard's view of /sys."""

    def __init__(self, node: SimNode, *, keeps_log: bool) -> None:
        super().__init__(node)
        self._keeps_log = keeps_log
        self._guard = SlotGuard(Calls(self), lambda: None)  # it gets each line at once
        self._guard.known = dict(node.kernel.slots)

    def read(self, path: str) -> bytes:
        """The simulation's addresses are no sockaddrs, so the tree could not show them."""
        comms = FrozenMap({name: replace(comm, addresses=()) for name, comm in self.dlm.comms.items()})
        return tree.read(replace(self.dlm, comms=comms), tuple(path.split("/")))

    def write(self, path: str, value: bytes) -> None:
        self.dlm = tree.write(self.dlm, tuple(path.split("/")), value)

    def listdir(self, path: str) -> list[DirectoryEntry]:
        files = tree.directory(self.dlm, tuple(path.split("/")))
        return [DirectoryEntry(name, EntryType.DIRECTORY) for name, text in files.items() if text is None]

    @contextmanager
    def _guarded(self) -> Iterator[SlotGuard]:
        try:
            yield self._guard
        finally:
            self._node.kernel = replace(self._node.kernel, slots=FrozenMap(self._guard.known))

    def advance(self, lockspace: str, step: Callable[[Space], slots.Step]) -> None:
        """Let the kernel take a step of its recovery."""
        if lockspace != GFS2 or GFS2 not in self.dlm.spaces:
            return
        space, texts = step(self.dlm.spaces[GFS2])
        self.dlm = replace(self.dlm, spaces=self.dlm.spaces.put(GFS2, space))
        lines = [f"dlm: {GFS2}: {text}" for text in texts if self.dlm.settings["log_info"]]
        if self._keeps_log:
            self._node.kernel = replace(self._node.kernel, log=(*self._node.kernel.log, *lines))
        with self._guarded() as guard:
            guard.logged(lines)

    def take_over(self) -> None:
        with self._guarded() as guard:
            guard.known.clear()
            guard.take_over()
            guard.logged(self._node.kernel.log)

    def _shown(self, name: str) -> Lockspace:
        return replace(super()._shown(name), held=self._guard.is_held(name))

    def identify(self, lockspace: str) -> int:
        number = super().identify(lockspace)
        self.advance(
            lockspace, lambda it: (replace(it, gfs2=True, slots=SlotTable()), ["joining the lockspace group..."])
        )
        with self._guarded() as guard:
            guard.created(lockspace)
        return number

    def link(self, lockspace: str, number: int) -> None:
        super().link(lockspace, number)
        with self._guarded() as guard:
            guard.linked(lockspace, number)

    def unlink(self, lockspace: str, number: int, *, recover: bool = False) -> None:
        if recover and lockspace == GFS2 and str(number) in self.dlm.links.get(GFS2, EMPTY):
            with self._guarded() as guard:
                guard.failed(lockspace, number)
            self.dlm = self.dlm.set_release_recover(lockspace, str(number), 1)
        super().unlink(lockspace, number)

    def stop(self, lockspace: str) -> None:
        with self._guarded() as guard, guard.stopping(lockspace):
            super().stop(lockspace)
            self.advance(lockspace, slots.interrupt)

    def start(self, lockspace: str) -> None:
        with self._guarded() as guard, guard.starting(lockspace):
            self._may("START")
            links = self.dlm.links.get(lockspace, EMPTY).values()
            if any(link.weight != 1 for link in links):
                raise UnsafeCall("control=1 with a weight that the other members do not have", None)
            staying, added = ([link.number for link in links if link.new is new] for new in (False, True))
            self.advance(lockspace, lambda it: slots.change_members(it, staying, added))
            super().start(lockspace)


class Gfs2Cluster(DlmInvariantCluster):
    """The cluster.

    Attributes:
        keeps_log: whether a daemon that starts finds earlier lines in the kernel's log.
    """

    keeps_log = True

    def port(self, node: SimNode) -> Gfs2Port:
        return Gfs2Port(node, keeps_log=self.keeps_log)

    def holders(self) -> list[int]:
        """The nodes whose daemons keep F stopped."""
        return [n for n, node in self.nodes.items() if node.ocfs2 is not None and node.ocfs2.local(GFS2).held]

    def _executor(self, node: SimNode) -> LockspaceCalls:
        port = self.port(node)
        return LockspaceCalls(port, port, PORT, _never)

    def _found(self, node: SimNode) -> list[Event]:
        self.port(node).take_over()
        return super()._found(node)

    def _stopped(self, node: SimNode, fs: str) -> None:
        self.port(node).advance(fs, slots.interrupt)  # if the kernel has stopped it for want of a daemon
        super()._stopped(node, fs)

    def _started(self, node: SimNode, fs: str) -> None:
        if all(self.nodes[n].power for n in node.kernel.members(fs)):
            self.port(node).advance(fs, slots.erase)
        super()._started(node, fs)

    def _recovered(self, fs: str, members: frozenset[int]) -> None:
        for n in members:
            self.port(self.nodes[n]).advance(fs, slots.assign)
        super()._recovered(fs, members)

    def _ended(self, node: SimNode, fs: str) -> None:
        node.kernel = replace(node.kernel, slots=node.kernel.slots.without(fs))
        super()._ended(node, fs)
