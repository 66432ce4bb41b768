"""Kernel calls on o2cb's configfs tree: the regions of the groups, and their links by nodeid.

The calls of a step are made as one batch, in order. They run in a thread, because a call can block (on the sandbox's
lock, or on the kernel's heartbeat callbacks) and the event loop must not.
"""

from collections.abc import Iterable
from errno import EEXIST, ENOENT

from libo2cb.errors import KernelRefusal, ModuleNotLoaded, NotThere, O2cbError
from libo2cb.kernel.o2cb.port import KernelPort
from ocfs2_controld.core.actions import CallKernel
from ocfs2_controld.core.events import Call, KernelDone, KernelFound
from protocol.frozen import FrozenMap
from protocol.identity import NodeIdentity

_DONE_ALREADY = {
    Call.MAKE_REGION: EEXIST,
    Call.LINK: EEXIST,
    Call.UNLINK: ENOENT,
    Call.REMOVE_REGION: ENOENT,
}
"""By call, the error that means that it has already taken effect, for example through a predecessor that was killed."""


class RegionCalls:
    """Translates the state machine's kernel calls into configfs operations."""

    def __init__(self, kernel: KernelPort) -> None:
        self.kernel = kernel
        self._names: dict[int, str] = {}  # cache; verified before use

    def found(self) -> KernelFound:
        """Return all existing regions, with the nodeids that they link.

        Raises:
            KernelRefusal: the tree cannot be read. It must not be treated as empty.
            ModuleNotLoaded: the tree does not exist.
        """
        regions: dict[str, set[int]] = {}
        local: NodeIdentity | None = None
        for cluster in self._clusters():
            for region in self.kernel.regions(cluster):
                regions.setdefault(region, set())
            for node in self.kernel.nodes(cluster):
                local = node.identity if node.local and node.complete else local
                for region in self.kernel.linked(cluster, node.name):
                    regions.setdefault(region, set()).add(node.number)
        linked = {region: tuple(sorted(numbers)) for region, numbers in regions.items()}
        return KernelFound(FrozenMap(linked), local)

    def _clusters(self) -> list[str]:
        try:
            return self.kernel.clusters()
        except NotThere as refusal:
            do = "modprobe ocfs2_nodemanager, with configfs mounted, and start o2cb_controld first"
            raise ModuleNotLoaded("the kernel's cluster tree", says="does not exist", do=do) from refusal

    def carry_out(self, cluster: str, calls: Iterable[CallKernel]) -> list[KernelDone]:
        """Make the calls in order and return their results. Kernel errors are returned, not raised."""
        names: dict[int, str] = {}
        done: list[KernelDone] = []
        for call in calls:
            try:
                if call.number and call.number not in names:
                    # Links pin node entries, and locks keep those about to be linked, so no name changes meanwhile.
                    names[call.number] = self._name_of(cluster, call.number)
                self._make(cluster, call, names.get(call.number, ""))
            except KernelRefusal as refusal:
                done.append(self._result_of_error(cluster, call, refusal, names.get(call.number, "")))
            else:
                done.append(KernelDone(call.call, call.fs, call.number, 0, ""))
        return done

    def _name_of(self, cluster: str, number: int) -> str:
        """Return the name of the complete node entry with this nodeid; empty if there is none.

        A cached name is verified first: A had nodeid 3, but while nothing linked it, its entry may have been removed,
        and nodeid 3 may have another name now, or A another nodeid. Only then are all entries scanned.
        """
        name = self._names.get(number)
        try:
            if name is not None and self.kernel.number(cluster, name) == number:
                return name
        except NotThere:
            pass
        self._names = {n.number: n.name for n in self.kernel.nodes(cluster) if n.complete}
        return self._names.get(number, "")

    def _make(self, cluster: str, call: CallKernel, name: str) -> None:
        if call.number and not name:
            subject = f"node {call.number} in filesystem {call.fs}"
            raise KernelRefusal(call.call.name.lower(), subject, ENOENT, why="no complete node entry has that number")
        match call.call:
            case Call.MAKE_REGION:
                self.kernel.create_region(cluster, call.fs)
            case Call.REMOVE_REGION:
                self.kernel.remove_region(cluster, call.fs)
            case Call.LINK:
                self.kernel.link(cluster, call.fs, name)
            case Call.UNLINK:
                self.kernel.unlink(cluster, call.fs, name)

    def _result_of_error(self, cluster: str, call: CallKernel, refusal: KernelRefusal, name: str) -> KernelDone:
        done = refusal.errno == _DONE_ALREADY[call.call]
        if done and call.call is Call.UNLINK and name and self._is_linked(cluster, call.fs, name):
            why = f"{refusal.sentence()}; a link with another name still points to {name}: remove it manually"
            return KernelDone(call.call, call.fs, call.number, refusal.errno, why)
        if done:
            return KernelDone(call.call, call.fs, call.number, 0, "")
        return KernelDone(call.call, call.fs, call.number, refusal.errno, refusal.sentence())

    def _is_linked(self, cluster: str, fs: str, name: str) -> bool:
        try:
            return fs in self.kernel.linked(cluster, name)
        except O2cbError:
            return True
