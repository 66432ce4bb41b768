"""What the mind of o2cb_controld can ask of its shell. Carried out in the order given."""

from typing import TypeAlias

from libo2cb.events import Log
from protocol.frozen import frozen
from protocol.identity import NodeIdentity
from protocol.ordering import Forgotten, Queued, Waiting
from protocol.ordering import Refused as LockRefused


@frozen
class ReadKernel:
    """Read the clusters, and the nodes of this one. Answer: KernelRead or KernelUnread."""

    cluster: str


@frozen
class MakeCluster:
    """Answer: ClusterMade or ClusterRefused."""

    cluster: str


@frozen
class RemoveCluster:
    """Answer: ClusterRemoved or ClusterRefused."""

    cluster: str


@frozen
class TryLock:
    """flock(LOCK_EX|LOCK_NB) on the number's file. Answer: LockTaken, LockBusy or Refused.

    Number 0 has no file: no lock is ever granted for it, so it is taken without one.
    """

    number: int


@frozen
class Unlock:
    """Close the exclusive descriptor of the number. No answer."""

    number: int


@frozen
class ListLinks:
    """List the regions that link this directory, or in which it beats on disk. Answer: LinksListed or Refused."""

    number: int
    name: str


@frozen
class MakeNode:
    """mkdir and all attributes in the kernel's order. Answer: Made or Refused."""

    identity: NodeIdentity
    local: bool


@frozen
class RemoveNode:
    """rmdir. Answer: Removed or Refused.

    Attributes:
        number: whose lock is held; 0 for a directory without number.
        name: the directory.
    """

    number: int
    name: str


@frozen
class Grant:
    """Open the number's file, flock(LOCK_SH|LOCK_NB), hand LOCKED with the descriptor to the connection's stream.

    The stream keeps both while the socket is full, and closes its copy when they are sent or the connection ends.
    Answer: GrantSent or GrantUndeliverable.
    """

    connection: int
    request: int
    number: int


@frozen
class Say:
    """Send a message of the ordering protocol."""

    connection: int
    message: Queued | LockRefused | Waiting | Forgotten


@frozen
class Drop:
    """Close a connection that broke the rules. Answer: Closed."""

    connection: int
    why: str


@frozen
class ClaimService:
    """flock(LOCK_EX|LOCK_NB) on the service lock. Answer: ServiceLock."""


@frozen
class ReleaseService:
    """Close the service lock. No answer."""


@frozen
class LookForUse:
    """Look for links, regions and mounts of the cluster; of any when None. Answer: UseFound."""

    cluster: str | None


@frozen
class AnswerShutdown:
    """Answer the engine's shutdown question."""

    question: int
    allow: bool
    reason: str


@frozen
class Ready:
    """Law 16 holds from here on."""


@frozen
class NotReady:
    """Law 16 does not hold; why, in a sentence."""

    reason: str


@frozen
class WakeAt:
    """Send Tick at this moment of the same clock; None: no wake-up. Replaces the one before."""

    at: float | None


@frozen
class Exit:
    """End the process, at once and without touching the tree."""

    code: int


Action: TypeAlias = (
    ReadKernel
    | MakeCluster
    | RemoveCluster
    | TryLock
    | Unlock
    | ListLinks
    | MakeNode
    | RemoveNode
    | Grant
    | Say
    | Drop
    | ClaimService
    | ReleaseService
    | LookForUse
    | AnswerShutdown
    | Ready
    | NotReady
    | WakeAt
    | Exit
    | Log
)
