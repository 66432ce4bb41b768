"""What this node knows of each filesystem, and of the clients that use it.

In the kernel, a filesystem has a region (a heartbeat region, or a lockspace with the dlm driver). The region has one
link per member: a member entry that references the node's entry in configfs.
"""

from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final

from ocfs2_controld.core.events import Peer
from protocol.frozen import EMPTY, FrozenMap, frozen
from protocol.group import NO_START, Slow, StartName
from protocol.identity import Life, NodeIdentity

RESTARTED: Final = "ocfs2_controld has restarted on this node"
"""The `stop_cause` of a filesystem that the daemon has found in the kernel."""


class Usage(Enum):
    """How the clients and the kernel of this node use a filesystem."""

    IDLE = auto()  # not at all
    JOINING = auto()  # a MOUNT waits for its join
    WITHDRAWING = auto()  # the MOUNT was given up; the CPG order decides whether that was too late
    MOUNTING = auto()  # MOUNT was answered 0: the client mounts
    USED = auto()  # mounted, or referenced by a service
    MOUNTING_AGAIN = auto()  # in use, and a further MOUNT was answered 114 (EALREADY)
    RELEASING = auto()  # unmounted; the kernel may still use the device
    LEAVING = auto()  # the device is free, and the leave is in progress


class ServiceKind(Enum):
    """The kind of a reference to a filesystem."""

    MOUNT = auto()  # "ocfs2", or a mount point as clients from 2007 send it; the mount table takes precedence
    TOOL = auto()  # a tool such as fsck.ocfs2; ends with its process at the latest
    MANUAL = auto()  # a region started manually; only UNMOUNT ends it


@frozen
class Service:
    """A reference to a filesystem: a mount, a tool, or a manual start.

    Attributes:
        pid: its process; 0 when unknown.
        started: start time of the process.
        named: whether its service name is known; False if it comes only from the kernel's reference count.
    """

    kind: ServiceKind
    pid: int
    started: float
    program: str
    named: bool = True


@frozen
class Echo:
    """A joiner's request that other nodes confirm that they know of its join (group/echo.py).

    It is valid for one START, one membership change and one list of members. `by` has the nodes that have confirmed.
    """

    start: StartName
    change: str | None
    members: tuple[Life, ...]
    by: frozenset[int] = frozenset()


@dataclass(slots=True, unsafe_hash=True)
class Local:
    """One filesystem on this node.

    Attributes:
        usage: how clients and the kernel use it.
        region: its region exists in the kernel.
        links: by linked nodeid, the boot that the link is for; None for a link found at startup.
        running: the group runs here; false from STOP to START.
        held: the lockspace is kept stopped until this node is reset, because GFS2 would skip a journal if it started.
            The other nodes are told that it has started.
        gfs2: the lockspace belongs to GFS2. It is known once the region has been made.
        found_running: it was running in the kernel when this daemon started, and has not been stopped since.
        started: the newest START made here.
        mount_points: where the mount table shows it.
        path: the device as the first client named it.
        label: the volume's label, where known.
        refusal: call, errno and text of the kernel's last refusal, until the call succeeds.
        refused_since: when the kernel first refused.
        retry_at: when to try the refused call again.
        calls: kernel calls in progress.
        since: when the usage last changed.
        stopped_at: when the group stopped here; None while it runs.
        stop_cause: why.
        awaited: the group's phase, START and confirmations when `awaited_since` was set. If they change, the wait
            begins anew.
        awaited_since: since when the group has waited only for members to confirm its STOP or START. It is moved
            forward by the length of each state exchange.
        slow: by member, the START for which it has reported a slow call to its kernel.
        needs: the nodes (id, address and port) whose node-entry lock this filesystem needs now.
        echo: the confirmations that this node's join waits for (group/echo.py).
        driver_state: what only the driver reads; an immutable value.
    """

    usage: Usage = Usage.IDLE
    region: bool = False
    links: FrozenMap[int, Life | None] = EMPTY
    running: bool = False
    found_running: bool = False
    started: StartName = NO_START
    mount_points: tuple[str, ...] = ()
    path: str = ""
    label: str = ""
    refusal: tuple[str, int, str] | None = None
    refused_since: float | None = None
    retry_at: float | None = None
    calls: frozenset[tuple[str, int]] = frozenset()
    since: float = 0.0
    stopped_at: float | None = None
    stop_cause: str = ""
    awaited: tuple[object, ...] | None = None
    awaited_since: float | None = None
    slow: FrozenMap[int, Slow] = EMPTY
    needs: frozenset[NodeIdentity] = frozenset()
    echo: Echo | None = None
    driver_state: object = None
    held: bool = False
    gfs2: bool = False


IDLE = Local()
"""A filesystem that this node does not use. Never changed: a step copies it first."""


class Role(Enum):
    """What a client connection is waiting for."""

    FREE = auto()  # no request in progress
    WAITING = auto()  # its MOUNT waits for an answer
    MOUNTING = auto()  # its MOUNT was answered 0 or 114 (EALREADY); an MRESULT is expected


@dataclass(slots=True, unsafe_hash=True)
class Session:
    """One client's connection.

    Attributes:
        device: the identity of the device that its MOUNT names.
    """

    peer: Peer
    role: Role = Role.FREE
    fs: str = ""
    service: str = ""
    since: float = 0.0
    device: str = field(default="", compare=False)


class MountEvent(Enum):
    """An event in the mount state machine of one filesystem."""

    MOUNT = auto()  # a client asks to mount it or to reference it
    JOINED = auto()  # a START that our kernel has made is finished on all members
    REFUSED = auto()  # the join was undone, or cannot begin
    WITHDRAWN = auto()  # our withdrawal was in time
    DEADLINE = auto()  # the MOUNT has waited too long
    CLIENT_GONE = auto()  # the client exited, or its answer could not be delivered
    RESULT_OK = auto()  # MRESULT 0
    RESULT_FAILED = auto()  # MRESULT with an error
    UNMOUNT = auto()  # a client releases a reference
    MOUNT_SEEN = auto()  # it has appeared in the mount table
    MOUNT_GONE = auto()  # it has disappeared from the mount table
    HOLDER_GONE = auto()  # a tool's process has exited
    FREE = auto()  # the device is not in use
    BUSY = auto()  # the device is still in use
    LEFT = auto()  # our leave was delivered, and our links and region are gone
    ADOPTED = auto()  # found in the kernel at startup


@frozen
class Details:
    """The arguments of a MountEvent.

    Attributes:
        connection: the client that it comes from, or 0.
        service: the service that it names.
        code: errno of REFUSED or RESULT_FAILED.
        text: the reason, for REFUSED and BUSY.
        device: device of a MOUNT.
        path: that device's path, as the client gave it.
        cluster: the volume's cluster.
    """

    connection: int = 0
    service: str = ""
    code: int = 0
    text: str = ""
    device: str = ""
    path: str = ""
    label: str = ""
    cluster: str = ""


NO_DETAILS = Details()


@frozen
class RefusedJoin:
    """A refused join. The calling program only gets the errno, so status reports the details.

    Attributes:
        fs: the lockspace.
        errno: the error that mount(2) returned.
        why: the reason, for display.
        do: the operator's remedy; empty if a retry is enough.
    """

    fs: str
    errno: int
    why: str
    do: str
    at: float


@frozen
class RefusedCall:
    """A kernel call that the interlock has refused.

    Attributes:
        fs: the lockspace.
        call: "unlink", "link" or "start".
        peer: the name of the node because of which it was refused.
        why: the reason, for display.
    """

    fs: str
    call: str
    peer: str
    why: str
    at: float
