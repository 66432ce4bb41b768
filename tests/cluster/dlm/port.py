"""The fs/dlm port of a simulated node, used by ocfs2_controld's real kernel executor.

The real port refuses calls that it can see to be harmful. Here such a call fails the run: the controller has to be
correct without that help.
"""

from dataclasses import replace
from errno import EEXIST, ENOENT

from libo2cb.errors import KernelRefusal
from libo2cb.kernel.dlm.lockspaces import lockspace_id
from libo2cb.kernel.dlm.port import DlmNode, Journals, Lockspace, Running, Waits
from libo2cb.sandbox.kernel.dlm.model import DlmKernel, UnsafeCall
from libo2cb.sandbox.kernel.dlm.parts import Space
from protocol.frozen import EMPTY
from tests.cluster.machines import SimNode


class ModelPort:
    """The parts of DlmLockspacesPort and DlmNodesPort that the kernel executor uses."""

    def __init__(self, node: SimNode) -> None:
        self._node = node

    @property
    def dlm(self) -> DlmKernel:
        """The node's fs/dlm."""
        return self._node.kernel.dlm

    @dlm.setter
    def dlm(self, after: DlmKernel) -> None:
        self._node.kernel = self._node.kernel.having(after)

    def nodes(self) -> list[DlmNode]:
        return [DlmNode(n.number, (n.address,) if n.complete else (), n.local) for n in self._node.kernel.nodes]

    def lockspaces(self) -> list[Lockspace]:
        return [self._shown(name) for name in sorted(self._node.kernel.used)]

    def _shown(self, name: str) -> Lockspace:
        space, links = self.dlm.spaces.get(name), tuple(sorted(map(int, self.dlm.links.get(name, ()))))
        if space is None:
            return Lockspace(name, 0, links, Running.GONE, None)
        running = Running.ENDING if space.ending else Running.RUNNING if space.running else Running.STOPPED
        return Lockspace(name, space.id, links, running, space.waits)

    def waiting(self) -> tuple[str, Waits] | None:
        return next(((name, space.waits) for name, space in self.dlm.spaces.items() if space.waits), None)

    def journals(self, _lockspace: str) -> Journals | None:
        return None

    def begin_link(self, lockspace: str, number: int) -> None:
        """Create only the directory, as a daemon does that is killed in the middle of `link`."""
        if lockspace not in self.dlm.links:
            self.dlm = self.dlm.make_links(lockspace)
        if str(number) not in self.dlm.links[lockspace]:
            self.dlm = self.dlm.make_link(lockspace, str(number))

    def link(self, lockspace: str, number: int) -> None:
        if str(number) not in self.dlm.links.get(lockspace, EMPTY):
            self._may("LINK", f"n{number}")
        self.begin_link(lockspace, number)
        if self.dlm.links[lockspace][str(number)].number == number:
            raise KernelRefusal("mkdir", lockspace, EEXIST)
        self.dlm = self.dlm.set_link(lockspace, str(number), number)

    def unlink(self, lockspace: str, number: int, *, recover: bool = False) -> None:
        self._may("UNLINK", f"n{number}")
        if self._node.kernel.runs(lockspace):
            raise UnsafeCall("a node is unlinked from a lockspace that runs", None)
        if str(number) not in self.dlm.links.get(lockspace, EMPTY):
            raise KernelRefusal("rmdir", lockspace, ENOENT)
        del recover  # the invariant checks see it at the call
        after = self.dlm.remove_link(lockspace, str(number))
        self.dlm = after if after.links[lockspace] else after.remove_links(lockspace)

    def identify(self, lockspace: str) -> int:
        self._may("MAKE_REGION")
        self._space(lockspace)
        self.dlm = self.dlm.set_id(lockspace, lockspace_id(lockspace))
        return lockspace_id(lockspace)

    def stop(self, lockspace: str) -> None:
        self._space(lockspace)
        self.dlm = self.dlm.stop(lockspace)

    def start(self, lockspace: str) -> None:
        self._may("START")
        space = self._space(lockspace)
        if space.running:
            raise UnsafeCall("control=1 on a running lockspace", None)
        if not space.id or self._node.number not in self._node.linked(lockspace):
            raise UnsafeCall("control=1 without an id, or without this node", None)
        self.dlm = self.dlm.start(lockspace)

    def answer(self, lockspace: str, errno: int = 0) -> None:
        space = self._space(lockspace)
        self.dlm = self.dlm.answer(lockspace, -errno)
        self._node.kernel = replace(self._node.kernel, uevent=False)
        if space.running != (space.waits is Waits.JOIN and not errno):
            wrong = "ends a running lockspace" if space.running else "accepts a join that is not started"
            raise UnsafeCall(f"event_done {wrong}", None)

    def _space(self, name: str) -> Space:
        if name not in self.dlm.spaces:
            raise KernelRefusal("write", name, ENOENT)
        return self.dlm.spaces[name]

    def _may(self, call: str, name: str = "") -> None:
        if errno := self._node.refusals.get((call, name, ""), 0):
            raise KernelRefusal(call.lower(), name or "the lockspace", errno)
