"""Management of fs/dlm's node entries, for o2cb_controld."""

import errno
import ipaddress
import socket
import struct
from collections.abc import Sequence
from typing import Final

from libo2cb.errors import AlreadyThere, KernelRefusal, Kind, NoRoom, NotThere, Pinned
from libo2cb.kernel.dlm.calls import CLUSTER, CLUSTERS, COMMS, LOCKSPACES, SPACES, STACK, Calls, DlmFs
from libo2cb.kernel.dlm.port import ClusterInUse, DlmNode, Transport
from libo2cb.kernel.limits import MAX_DLM_NODE, check_cluster_name
from libo2cb.kernel.tree import path_to

MAX_NODE_NUMBER: Final = MAX_DLM_NODE
MAX_ADDRESSES: Final = 3
_SOCKADDR_BYTES: Final = 128


class DlmNodes:
    """A DlmNodesPort over the primitive calls.

    Args:
        fs: the primitive calls.
    """

    def __init__(self, fs: DlmFs) -> None:
        self._calls = Calls(fs)

    def set_up(self, cluster: str, transport: Transport = Transport.TCP, port: int | None = None) -> None:
        """Create or adopt the cluster, and apply the settings that our lockspaces need."""
        check_cluster_name(cluster)
        if others := [name for name in self._calls.directories(*CLUSTERS) if name != CLUSTER[-1]]:
            raise NoRoom(
                "mkdir",
                path_to("mkdir", *CLUSTER),
                errno.ENOSPC,
                kind=Kind.CLUSTER,
                why=f"{others[0]} also exists, and the kernel uses the one that was created last",
                do="stop the program that created it, and restart this machine",
            )
        try:
            self._calls.mkdir(Kind.CLUSTER, *CLUSTER)
        except AlreadyThere:
            pass
        except NotThere as refusal:
            refusal.why, refusal.do = (
                "this kernel has no fs/dlm loaded",
                "modprobe dlm (Debian's cloud kernel has none)",
            )
            raise
        wanted = {
            "log_info": "1",  # a restarted daemon finds the pending event in the log
            "cluster_name": cluster,
            "recover_callbacks": "1",
            "protocol": str(transport.value),
        } | ({} if port is None else {"tcp_port": str(port)})
        for attribute, value in wanted.items():
            if (now := self._calls.read(*CLUSTER, attribute)) != value:
                self._set(attribute, value, now)

    def _set(self, attribute: str, value: str, now: str) -> None:
        """Write a cluster attribute. Except for log_info, it must not change while a lockspace exists."""
        lockspaces = self._calls.directories(*LOCKSPACES)
        if lockspaces and attribute != "log_info":
            raise Pinned(
                "write",
                path_to("write", *CLUSTER, attribute),
                errno.EBUSY,
                kind=Kind.ATTRIBUTE,
                why=f'lockspace {lockspaces[0]} was created when this was "{now}", and the new value is "{value}"',
                do="unmount the volumes and stop the LVM lockspaces of this node first",
            )
        self._calls.write(value, *CLUSTER, attribute)

    def nodes(self) -> list[DlmNode]:
        """Return all node entries, complete or not, sorted by number."""
        return self._calls.nodes()

    def other_cluster(self, expected: str) -> ClusterInUse | None:
        """Return the cluster of the kernel's lockspaces; None if it has the expected name, or there are none."""
        if not self._calls.directories(*LOCKSPACES):
            return None
        name = self._calls.read(*CLUSTER, "cluster_name")
        if name in ("", expected) or not (nodes := self.nodes()):
            return None
        return ClusterInUse(name, tuple(nodes))

    def add_node(self, number: int, addresses: Sequence[str], *, local: bool = False) -> None:
        """Create a node entry, completely or not at all. An incomplete entry is replaced."""
        place = (*COMMS, str(number))
        packed = [_sockaddr(number, address) for address in addresses]
        if not 1 <= number <= MAX_NODE_NUMBER or not 1 <= len(packed) <= MAX_ADDRESSES:
            why = f"a node has a number from 1 to {MAX_NODE_NUMBER}, and 1 to {MAX_ADDRESSES} addresses"
            raise KernelRefusal("mkdir", path_to("mkdir", *place), errno.EINVAL, kind=Kind.NODE, why=why)
        for other in self.nodes():
            if other.number == number and (not other.complete or (local and not other.local)):
                self.remove_node(number)
            elif why := _conflict(other, number, addresses, local=local):
                raise AlreadyThere("mkdir", path_to("mkdir", *place), errno.EEXIST, kind=Kind.NODE, why=why)
        self._calls.mkdir(Kind.NODE, *place)
        try:
            # nodeid goes first: the kernel registers each address under the nodeid that is set at that time.
            self._calls.write(number, *place, "nodeid")
            for address in packed:
                self._calls.write(address, *place, "addr")
            if local:
                self._calls.write(1, *place, "local")
        except KernelRefusal as refusal:
            try:
                self._calls.rmdir(Kind.NODE, *place)
            except KernelRefusal as also:
                refusal.add_note(f"and it could not be removed again, so it remains incomplete: {also.sentence()}")
            raise

    def remove_node(self, number: int) -> None:
        """Remove a node entry. A missing entry is not an error."""
        node = self._calls.node(number)
        if node is None:
            return
        # A and B are in F. B fails, and A removes B's entry before F is stopped on A. Requests on A for B's locks then
        # fail with ENOBUFS, or hang until the machine is reset. The rmdir itself reports no error.
        if linking := self.linked(number):
            self._refuse(
                number,
                f"it is still a member of lockspace{('s' if len(linking) > 1 else '')} {', '.join(linking)}",
            )
        if node.local and (standing := self._calls.directories(*LOCKSPACES)):
            self._refuse(number, f"it is this node, and lockspace {standing[0]} exists: the kernel would crash")
        try:
            self._calls.rmdir(Kind.NODE, *COMMS, str(number))
        except NotThere:
            return

    @staticmethod
    def _refuse(number: int, why: str) -> None:
        raise Pinned("rmdir", path_to("rmdir", *COMMS, str(number)), errno.EBUSY, kind=Kind.NODE, why=why)

    def linked(self, number: int) -> list[str]:
        """Return the lockspaces that have a member entry for the node, and so pin it."""
        return [name for name in self._calls.directories(*SPACES) if self._links(name, number)]

    def _links(self, lockspace: str, number: int) -> bool:
        try:
            self._calls.read(*SPACES, lockspace, "nodes", str(number), "nodeid")
        except NotThere:
            return False
        return True

    def stack(self) -> str:
        """Return the active cluster stack; only volumes with this stack can be mounted."""
        return self._calls.read(*STACK)

    def set_stack(self, label: str) -> None:
        """Set the active cluster stack. EBUSY while a volume with another stack is mounted."""
        if self.stack() != label:
            self._calls.write(label, *STACK)


def _conflict(other: DlmNode, number: int, addresses: Sequence[str], *, local: bool) -> str:
    """Return how a new node conflicts with an existing one, or "" if it does not. The kernel does not check this."""
    if other.number == number:
        return "it already exists"
    wanted = {ipaddress.ip_address(address) for address in addresses}
    if shared := wanted & {ipaddress.ip_address(address) for address in other.addresses}:
        return f"node {other.number} has address {shared.pop()}"
    return f"node {other.number} is already the local node" if local and other.local else ""


def _sockaddr(number: int, address: str) -> bytes:
    """Pack an address for the kernel. The port must be 0 for the kernel to recognise a connecting peer."""
    try:
        ip = ipaddress.ip_address(address)
    except ValueError as error:
        path = path_to("write", *COMMS, str(number), "addr")
        raise KernelRefusal("write", path, errno.EINVAL, kind=Kind.ATTRIBUTE, why=str(error)) from None
    if ip.version == 4:  # noqa: PLR2004 (IPv4)
        packed = struct.pack("=HH4s", socket.AF_INET, 0, ip.packed)
    else:
        packed = struct.pack("=HHI16sI", socket.AF_INET6, 0, 0, ip.packed, 0)
    return packed.ljust(_SOCKADDR_BYTES, b"\0")
