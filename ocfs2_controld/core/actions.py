"""What the mind wants done. The shell does it in this order, and tells what came of it as events."""

from typing import TypeAlias

from libo2cb.events import Log
from ocfs2_controld.core.events import Call
from protocol.frozen import frozen
from protocol.group import Envelope
from protocol.identity import Life
from protocol.ordering import OrderingMessage


@frozen
class Multicast:
    """Say this on the channel."""

    envelope: Envelope


@frozen
class LeaveChannel:
    """Leave the channel for good."""


@frozen
class CallKernel:
    """Change the kernel's tree; answered by KernelDone.

    Attributes:
        call: which.
        fs: the region.
        number: the node's, for LINK and UNLINK; for ANSWER the errno, 0 for yes.
        recover: for UNLINK: have the node's journal replayed, even if the node has not failed.
    """

    call: Call
    fs: str
    number: int = 0
    recover: bool = False


@frozen
class Answer:
    """Send STATUS to a client."""

    connection: int
    code: int
    text: str


@frozen
class SendOrdering:
    """Send to o2cb_controld."""

    message: OrderingMessage


@frozen
class KeepLock:
    """Keep the descriptor that came with the message just told, as the lock of this identity."""

    key: tuple[int, str, int]


@frozen
class DropLock:
    """Close the descriptor that came with the message just told: nobody asks for it any more."""


@frozen
class CloseLock:
    """Close a kept descriptor."""

    key: tuple[int, str, int]


@frozen
class HoldService:
    """Take the service lock, shared; answered by ServiceAnswer."""


@frozen
class ReleaseService:
    """Give the service lock back."""


@frozen
class CheckDevice:
    """Find out whether anybody still uses the device; answered by DeviceAnswer.

    Attributes:
        fs: the filesystem.
        path: its device as the client named it; empty when no client did.
    """

    fs: str
    path: str


@frozen
class KeepRefs:
    """Have the kernel count those who hold a region by hand, for a later run of the daemon.

    Attributes:
        fs: the region.
        count: how many there are.
    """

    fs: str
    count: int


@frozen
class WatchProcess:
    """Tell when this process ends."""

    pid: int
    started: float


@frozen
class RunFence:
    """Switch a node off and verify it; answered by FenceDone.

    Attributes:
        life: what is to end.
        name: the node's by the configuration; empty when that does not have it any more. Then nothing is switched off:
            a name that was made up may be another machine's.
        address: likewise.
    """

    life: Life
    name: str
    address: str


@frozen
class Evict:
    """Have the engine evict a node. That is no fence: the node may still write. Best effort; nothing answers it."""

    node: int
    why: str


@frozen
class AnswerShutdown:
    """Answer the engine's question."""

    question: int
    allow: bool
    reason: str


@frozen
class Reset:
    """Reset this node at once (law 9)."""

    why: str


@frozen
class Exit:
    """End the daemon, after what was said before has gone out."""

    code: int
    why: str


@frozen
class Ready:
    """Tell the service manager whether the daemon is ready."""

    ready: bool


Action: TypeAlias = (
    Log
    | Multicast
    | LeaveChannel
    | CallKernel
    | Answer
    | SendOrdering
    | KeepLock
    | DropLock
    | CloseLock
    | HoldService
    | ReleaseService
    | CheckDevice
    | KeepRefs
    | WatchProcess
    | RunFence
    | Evict
    | AnswerShutdown
    | Reset
    | Exit
    | Ready
)
