"""What this node knows of each filesystem, and of the clients that use it."""

from dataclasses import dataclass
from enum import Enum, auto

from ocfs2_controld.core.events import Peer
from protocol.frozen import EMPTY, FrozenMap, frozen
from protocol.group import NO_START, StartName
from protocol.identity import Life, NodeIdentity


class Usage(Enum):
    """What the clients and the kernel of this node do with a filesystem."""

    IDLE = auto()  # nothing
    JOINING = auto()  # a MOUNT waits for its join
    WITHDRAWING = auto()  # it waits no more; the channel's order decides whether it was too late
    TOLD = auto()  # MOUNT was answered 0: the client mounts
    USED = auto()  # mounted, or held
    TOLD_AGAIN = auto()  # used, and one more MOUNT was answered 114
    RELEASING = auto()  # unmounted; the kernel may still use the device
    LEAVING = auto()  # nobody uses the device any more: the leave is on its way


class ServiceKind(Enum):
    """What a service is."""

    MOUNT = auto()  # "ocfs2", or a mount point as clients of 2007 say it: the mount table knows better
    TOOL = auto()  # fsck.ocfs2 and its like: ends with its process at the latest
    HAND = auto()  # a region started by hand: ends by UNMOUNT alone


@frozen
class Service:
    """Somebody who uses the filesystem.

    Attributes:
        kind: what it is.
        pid: its process; 0 when unknown.
        started: start time of the process.
        program: its name.
        named: whether its service is known; not when only the kernel's count tells of it.
    """

    kind: ServiceKind
    pid: int
    started: float
    program: str
    named: bool = True


@frozen
class Echo:
    """The START, change and members for which a joiner has asked for an acknowledgement, and who has given it."""

    start: StartName
    change: str | None
    members: tuple[Life, ...]
    by: frozenset[int] = frozenset()


@dataclass(slots=True, unsafe_hash=True)
class Local:
    """One filesystem on this node.

    Attributes:
        usage: what clients and kernel do with it.
        region: the region stands in the kernel.
        links: linked numbers, and the life that each link means; None for one found at start, whose life is unknown.
        running: the group runs here; false from STOP to START.
        found: it ran in the kernel when this daemon started, and has not been stopped since: it may turn out to run.
        started: the newest START made here.
        connection: the client whose MOUNT is being served (JOINING to TOLD, TOLD_AGAIN), if it is still there.
        waiting: a client whose MOUNT waits for our leave.
        service: the service of the client that is being served.
        services: who uses it, by service name.
        mount_points: where the mount table shows it.
        gone: the table showed it after its client was told to go on, or since the last UNMOUNT, and does no more.
        device: what the device is, for comparison; empty when unknown.
        cluster: the cluster that the volume belongs to, as its client said before the engine had told ours.
        path: the device as the first client named it.
        label: the volume's label, where known.
        deadline: when the MOUNT that waits is given up.
        check_at: when to look again whether the device is free; None while a look is under way.
        busy: who used the device at the last look.
        refusal: call, errno and sentence of the kernel's last refusal, until the call succeeds.
        refused_since: since when the kernel refuses.
        retry_at: when to try the refused call again.
        calls: calls that are under way.
        since: when the usage last changed.
        stopped_at: when the group stopped here; None while it runs.
        stop_cause: why.
        owed: phase, START and answers for which `owed_since` counts.
        owed_since: since when everybody could answer and somebody has not.
        needs: identities whose lock this filesystem needs now.
        echo: the acknowledgements that this node's join waits for.
        driver_state: what only the driver reads; an immutable value.
    """

    usage: Usage = Usage.IDLE
    region: bool = False
    links: FrozenMap[int, Life | None] = EMPTY
    running: bool = False
    found: bool = False
    started: StartName = NO_START
    connection: int | None = None
    waiting: int | None = None
    service: str = ""
    services: FrozenMap[str, Service] = EMPTY
    mount_points: tuple[str, ...] = ()
    gone: bool = False
    device: str = ""
    cluster: str = ""
    path: str = ""
    label: str = ""
    deadline: float | None = None
    check_at: float | None = None
    busy: str = ""
    refusal: tuple[str, int, str] | None = None
    refused_since: float | None = None
    retry_at: float | None = None
    calls: frozenset[tuple[str, int]] = frozenset()
    since: float = 0.0
    stopped_at: float | None = None
    stop_cause: str = ""
    owed: tuple[object, ...] | None = None
    owed_since: float | None = None
    needs: frozenset[NodeIdentity] = frozenset()
    echo: Echo | None = None
    driver_state: object = None

    @property
    def used(self) -> bool:
        """Whether somebody is known to use it."""
        return bool(self.mount_points or self.services)


IDLE = Local()
"""A filesystem that this node does not use. Never changed: a step copies it first."""


class Role(Enum):
    """What a client's connection is in the midst of."""

    FREE = auto()  # nothing
    WAITING = auto()  # its MOUNT waits for an answer
    TOLD = auto()  # its MOUNT was answered 0 or 114: it owes an MRESULT


@dataclass(slots=True, unsafe_hash=True)
class Session:
    """One client's connection."""

    peer: Peer
    role: Role = Role.FREE
    fs: str = ""
    service: str = ""
    since: float = 0.0


class MountEvent(Enum):
    """What happens to a filesystem on this node."""

    MOUNT = auto()  # a client asks to mount it, or to hold it
    JOINED = auto()  # the FINISH of a START that our kernel has made
    REFUSED = auto()  # the join was undone, or cannot be begun
    WITHDRAWN = auto()  # our withdrawal was in time
    DEADLINE = auto()  # the MOUNT has waited too long
    CLIENT_GONE = auto()  # the client ended, or its answer could not be delivered
    RESULT_OK = auto()  # MRESULT 0
    RESULT_FAILED = auto()  # MRESULT with an error
    UNMOUNT = auto()  # a client says that a service ends
    MOUNT_SEEN = auto()  # the mount table shows it
    MOUNT_GONE = auto()  # the mount table showed it and does no more
    HOLDER_GONE = auto()  # a tool's process has ended
    FREE = auto()  # nobody uses the device
    BUSY = auto()  # somebody does
    LEFT = auto()  # our leave was delivered, and our links and region are gone
    ADOPTED = auto()  # found in the kernel at start


@frozen
class Details:
    """What comes with a happening.

    Attributes:
        connection: the client that it comes from, or 0.
        service: the service that it names.
        code: errno of REFUSED or RESULT_FAILED.
        text: sentence of REFUSED, BUSY.
        device: device of a MOUNT.
        path: the same, as typed.
        label: the volume's label.
        cluster: the one that it belongs to.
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
    """A join that was refused. Its program has got the errno alone, so status tells the rest.

    Attributes:
        fs: the lockspace.
        errno: what mount(2) has failed with.
        why: for people.
        do: what an operator does about it; empty where another try will do.
        at: when.
    """

    fs: str
    errno: int
    why: str
    do: str
    at: float
