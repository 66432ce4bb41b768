"""What the mind of o2cb_controld can be told.

The engine's events (libo2cb.engine.port) come in as they are. Answers to actions come in the order in which the actions
were given: the shell carries out what touches the kernel and the lock files one at a time.
"""

from typing import TypeAlias

from libo2cb.engine.port import MembershipEvent
from libo2cb.kernel.port import StandingNode
from protocol.frozen import frozen
from protocol.identity import Life, NodeIdentity, Ring


@frozen
class KernelRead:
    """Answer to ReadKernel: what stands.

    Attributes:
        clusters: names of all clusters in the kernel, ours or not.
        nodes: the node directories of our cluster, by name; none when it does not stand.
    """

    clusters: tuple[str, ...]
    nodes: tuple[StandingNode, ...]


@frozen
class KernelUnread:
    """Answer to ReadKernel: the tree cannot be read.

    Attributes:
        errno: the kernel's answer.
        why: the reason and what to do, where more is known than the errno.
    """

    errno: int
    why: str = ""


@frozen
class ClusterMade:
    """Answer to MakeCluster: it stands."""


@frozen
class ClusterRemoved:
    """Answer to RemoveCluster: it is gone."""


@frozen
class ClusterRefused:
    """Answer to MakeCluster or RemoveCluster: the kernel said no."""

    errno: int


@frozen
class LockTaken:
    """Answer to TryLock: this number's lock is held exclusively."""

    number: int


@frozen
class LockBusy:
    """Answer to TryLock: somebody holds a granted descriptor, or one is on its way."""

    number: int


@frozen
class LinksListed:
    """Answer to ListLinks: the regions that link the node, listed under the exclusive lock.

    Attributes:
        number: the node.
        regions: those that link it; with the classic driver, those in which its heartbeat is seen.
        blind: the classic driver cannot see who beats in these regions, so they count.
    """

    number: int
    regions: tuple[str, ...]
    blind: bool = False


@frozen
class Made:
    """Answer to MakeNode: it stands complete."""

    number: int
    identity: NodeIdentity
    local: bool


@frozen
class Removed:
    """Answer to RemoveNode: the directory is gone (or was not there)."""

    number: int
    name: str


@frozen
class CallFailed:
    """Answer to TryLock, ListLinks, MakeNode or RemoveNode: it failed with this errno.

    A failed TryLock holds no lock. A failed MakeNode has taken back what it made, as far as it could.
    """

    number: int
    errno: int


@frozen
class Asked:
    """LOCK: a trusted connection asks for the lock of a node.

    Attributes:
        connection: names the connection in this run of the daemon; never used twice.
        request: the asker's id of the request.
        identity: what the joiner's own statement says.
        ring: the asker's, where that counts (LOCKIN).
    """

    connection: int
    request: int
    identity: NodeIdentity
    ring: Ring | None = None


@frozen
class Cancelled:
    """CANCEL: the request is taken back. It may cross its answer."""

    connection: int
    request: int


@frozen
class ForgetAsked:
    """FORGET: a lockspace is to start without this life, and its entry must go first."""

    connection: int
    life: Life
    lockspace: str


@frozen
class HintUnlocked:
    """UNLOCKED: the asker has closed this number's lock; look now."""

    connection: int
    number: int


@frozen
class Closed:
    """The connection is gone, and every grant that was not read with it."""

    connection: int


@frozen
class GrantSent:
    """Answer to Grant: the descriptor is the stream's or the socket's; it goes out, or ends with the connection."""

    connection: int
    request: int


@frozen
class GrantUndeliverable:
    """Answer to Grant: no descriptor could be had (errno); the connection stands."""

    connection: int
    request: int
    errno: int


@frozen
class Signal:
    """A signal that asks this daemon to end, by name."""

    name: str


@frozen
class ServiceLock:
    """Answer to ClaimService: whether the service lock is held exclusively now."""

    ok: bool


@frozen
class UseFound:
    """Answer to LookForUse: what needs this daemon, each as the subject of a sentence ("A1B2 links n2").

    Links, regions and mounts of our cluster; of any cluster while ours is not known.
    """

    uses: tuple[str, ...]


@frozen
class Replace:
    """REPLACE: a successor is about to start; leave at once and leave everything standing."""


@frozen
class Tick:
    """The time that WakeAt named has come."""


Answer: TypeAlias = LockTaken | LockBusy | LinksListed | Made | Removed | CallFailed
"""What is said of one number's change."""

ControllerEvent: TypeAlias = (
    MembershipEvent
    | KernelRead
    | KernelUnread
    | ClusterMade
    | ClusterRemoved
    | ClusterRefused
    | Answer
    | Asked
    | Cancelled
    | ForgetAsked
    | HintUnlocked
    | Closed
    | GrantSent
    | GrantUndeliverable
    | Signal
    | ServiceLock
    | UseFound
    | Replace
    | Tick
)
