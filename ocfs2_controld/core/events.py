"""What the mind is told. Time comes with each step, never from a clock."""

from enum import Enum, auto
from typing import TypeAlias

from libo2cb.engine.port import (
    ChannelDown,
    ChannelMembers,
    ChannelRing,
    Configured,
    EngineDown,
    EngineUp,
    Members,
    ShutdownAsked,
)
from libo2cb.fence.proof import Proof as Proof  # noqa: PLC0414 (part of FenceDone)
from libo2cb.kernel.dlm.port import Lockspace, Waits
from protocol.client import ClientMessage
from protocol.frozen import EMPTY, FrozenMap, frozen
from protocol.group import Envelope, ViewMember
from protocol.identity import NodeIdentity
from protocol.ordering import OrderingMessage


class Call(Enum):
    """A call to the kernel's tree."""

    MAKE_REGION = auto()
    REMOVE_REGION = auto()
    LINK = auto()
    UNLINK = auto()
    # With the driver dlm (dlm/hands.py):
    STOP = auto()
    START = auto()
    ANSWER = auto()


@frozen
class MessageDelivered:
    """An envelope in the channel's order."""

    sender: ViewMember
    envelope: Envelope


@frozen
class BadMessageDelivered:
    """Bytes in the channel's order that nobody understands."""

    sender: ViewMember
    why: str


@frozen
class Tool:
    """A tool that works on a volume: fsck.ocfs2 and its like.

    Attributes:
        service: its program, which is also its service.
        pid: its process.
        started: start time of the process.
    """

    service: str
    pid: int
    started: float


@frozen
class KernelFound:
    """What the kernel's tree shows when the daemon starts, before anything else.

    Attributes:
        regions: UUID to the numbers of the nodes that it links.
        local: this node as it stands in the tree; None when it does not.
        sources: UUID to device path and label, of those that are mounted.
        hands: UUID to how many hold it by hand, as the kernel counts.
        tools: UUID to the tools that have its device open.
        lockspaces: with the driver dlm, in place of regions.
    """

    regions: FrozenMap[str, tuple[int, ...]]
    local: NodeIdentity | None = None
    sources: FrozenMap[str, tuple[str, str]] = EMPTY
    hands: FrozenMap[str, int] = EMPTY
    tools: FrozenMap[str, tuple[Tool, ...]] = EMPTY
    lockspaces: tuple[Lockspace, ...] = ()


@frozen
class LockspaceWaits:
    """The kernel waits for an answer to a join or a leave. May be told again until it is answered, never after.

    Attributes:
        clean: it is a leave, and known not to be a withdraw of GFS2.
    """

    fs: str
    waits: Waits
    clean: bool = False


@frozen
class KernelDone:
    """A call to the kernel's tree has returned.

    Attributes:
        call: which one.
        fs: the region.
        number: the node's, for LINK and UNLINK.
        errno: 0 when it was done.
        why: the refusal, for people.
    """

    call: Call
    fs: str
    number: int
    errno: int
    why: str


@frozen
class MountsRead:
    """The mount table, whole.

    Attributes:
        mounts: UUID to the mount points of this filesystem, where it has any.
        sources: UUID to device path and label; with the driver dlm, where no client need have named them.
    """

    mounts: FrozenMap[str, tuple[str, ...]]
    sources: FrozenMap[str, tuple[str, str]] = EMPTY


@frozen
class Peer:
    """Who is at the other end of a client's connection.

    Attributes:
        pid: its process; 0 when unknown.
        uid: its user.
        started: start time of the process, so that a reused pid is not taken for it.
        program: its name, for the log.
        trusted: whether it may change anything (law 14).
    """

    pid: int
    uid: int
    started: float
    program: str
    trusted: bool


@frozen
class ClientOpened:
    """A client connected. Connection numbers are never used twice."""

    connection: int
    peer: Peer


@frozen
class ClientRequest:
    """A client's request.

    Attributes:
        connection: whose.
        message: what.
        device: what its device path names, for MOUNT; None when that could not be found out.
        problem: errno and sentence of that failure.
        label: the volume's label, where it could be read.
    """

    connection: int
    message: ClientMessage
    device: str | None = None
    problem: tuple[int, str] | None = None
    label: str = ""


@frozen
class BadClientRequest:
    """A record that is no request: the code and the sentence to answer."""

    connection: int
    code: int
    why: str


@frozen
class ClientClosed:
    """A client's connection has ended, or an answer could not be delivered on it. Comes once."""

    connection: int


@frozen
class ProcessEnded:
    """A watched process is no more."""

    pid: int
    started: float


@frozen
class DeviceAnswer:
    """Whether anybody still uses the device of a filesystem that was unmounted.

    Attributes:
        fs: the filesystem.
        free: nobody does.
        why: who or what does, for people.
    """

    fs: str
    free: bool
    why: str


@frozen
class OrderingUp:
    """Connected with o2cb_controld."""


@frozen
class OrderingDown:
    """No connection with o2cb_controld; what was asked of it is forgotten there."""

    why: str


@frozen
class OrderingReceived:
    """A message of o2cb_controld.

    Attributes:
        message: what.
        descriptor: whether a descriptor came with it.
    """

    message: OrderingMessage
    descriptor: bool


@frozen
class ServiceAnswer:
    """Whether the service lock is held now. It is not while o2cb_controld ends."""

    held: bool


@frozen
class FenceDone:
    """A fence method has answered a RunFence. Exactly one comes for each.

    Attributes:
        number: the target's nodeid.
        proof: what the attempt has established.
        text: what the method reported, for people.
    """

    number: int
    proof: Proof
    text: str


@frozen
class SelfFenced:
    """This node is fenced: the key that it registered in this boot is gone, and another node holds the reservation.

    Only a successful read of the disk may lead to this event. It is final for this boot.

    Attributes:
        why: what the disk shows, for people.
    """

    why: str


@frozen
class FencingReadiness:
    """Whether a fence method is ready on this node. While one is not, the node joins no mount group.

    Mount groups that already run go on.

    Attributes:
        method: who reports, such as "scsi" or "sbd". A report replaces the previous one of the same method.
        why: what is missing, for people; empty when the method is ready.
        do: what an operator can do about it; empty when waiting is enough.
        may_fence: this node may fence others meanwhile.
    """

    method: str
    why: str = ""
    do: str = ""
    may_fence: bool = False


@frozen
class KeysRead:
    """The reservation keys on the shared disks, after a successful read of all of them.

    A node whose key is on some disks only is in neither set.

    Attributes:
        registered: nodeids whose key is on every disk.
        removed: nodeids whose key is on no disk, while every disk is reserved.
    """

    registered: frozenset[int]
    removed: frozenset[int]


@frozen
class Acknowledged:
    """Root says by `dlm_tool fence_ack` that a node is off."""

    node: int
    uid: int


@frozen
class Barred:
    """Whether another lock manager's daemon keeps this node from joining lockspaces. Those that run go on.

    Attributes:
        why: for people; empty when nothing does any more.
        sure: it is there, and joins are refused; else it is being looked for, and they wait.
    """

    why: str
    sure: bool = False


@frozen
class PortTestsOffered:
    """Whether a plugin tests the DLM's port before each join. While it does, a join waits for its PortTested."""

    offered: bool


@frozen
class PortTested:
    """The result of that test: why the join of `fs` would hang and what to do, or nothing if it may go ahead."""

    fs: str
    why: str = ""
    do: str = ""


@frozen
class SignalReceived:
    """One of the four signals that ask a daemon to end."""

    name: str


@frozen
class Tick:
    """Time has passed; nothing else happened."""


Event: TypeAlias = (
    EngineUp
    | EngineDown
    | Configured
    | Members
    | ShutdownAsked
    | ChannelMembers
    | ChannelRing
    | ChannelDown
    | MessageDelivered
    | BadMessageDelivered
    | KernelFound
    | KernelDone
    | LockspaceWaits
    | MountsRead
    | ClientOpened
    | ClientRequest
    | BadClientRequest
    | ClientClosed
    | ProcessEnded
    | DeviceAnswer
    | OrderingUp
    | OrderingDown
    | OrderingReceived
    | ServiceAnswer
    | FenceDone
    | SelfFenced
    | FencingReadiness
    | KeysRead
    | Acknowledged
    | Barred
    | PortTestsOffered
    | PortTested
    | SignalReceived
    | Tick
)


NOT_LOOKED = "corosync: it is away, or has not said yet whether dlm_controld runs on another node"
