"""The messages of the group protocol."""

from enum import StrEnum
from typing import TypeAlias

from protocol.frozen import FrozenMap, frozen
from protocol.group.table import GroupTable, StartName, ViewMember
from protocol.identity import Life, NodeIdentity, Ring


@frozen
class View:
    """The ring, and the channel's members that owe a statement, sorted."""

    ring: Ring
    members: tuple[ViewMember, ...]


class Inside(StrEnum):
    """What a node's own kernel and clients say of its part in a group."""

    JOINING = "joining"  # the START of its join is under way; its MOUNT is not answered
    MEMBER = "member"


@frozen
class Claim:
    """What a member's own kernel shows of one group.

    Attributes:
        inside: its part in it.
        running: false while its kernel is stopped.
        started: the newest START that it has made.
    """

    inside: Inside
    running: bool
    started: StartName


@frozen
class Statement:
    """What each member says in a collection, after its STOPs have returned from the kernel.

    Attributes:
        view: the view that it answers; for any other it does not count.
        life: the sender's life.
        incarnation: the sender's daemon, one run of it.
        nonce: never said before; the change is named by a hash over the nonces.
        identity: the node as its own engine has it. A lock for it is asked with this.
        blocks: encoded handshake blocks.
        configured: numbers of the nodes in its engine's configuration.
        table: the sender's table, or None when its daemon has none yet.
        claims: by UUID, for each group that its kernel shows.
        away: nodes whose daemon it has seen go while the node did not.
        doubt: since its last complete change it was in a ring without which the other nodes could have had a quorum:
            what they did there it does not know.
        minority: its ring is new, and has no majority of the configured votes. From 1.3 on.
        keyless: nodes whose reservation key it has seen gone, while its own was there. From 1.3 on.
    """

    view: View
    life: Life
    incarnation: str
    nonce: str
    identity: NodeIdentity
    blocks: bytes
    configured: tuple[int, ...]
    table: GroupTable | None
    claims: FrozenMap[str, Claim]
    away: tuple[int, ...]
    doubt: bool
    minority: bool = False
    keyless: tuple[int, ...] = ()


@frozen
class Expel:
    """A member of this view is expelled: it owes an answer, or says what cannot be understood. Acts at once."""

    view: View
    member: ViewMember
    cause: str


@frozen
class Join:
    """The sender wants to mount."""

    fs: str


@frozen
class Withdraw:
    """The sender no longer wants to mount; counts unless the join has finished before it in the order."""

    fs: str


@frozen
class Leave:
    """The sender leaves; done at its delivery.

    Attributes:
        clean: the sender knows that its journal needs no replay. Daemons older than 1.3 never say so.
    """

    fs: str
    clean: bool = False


@frozen
class HaveLock:
    """The sender holds the locks that this join needs of it."""

    fs: str
    joiner: Life


@frozen
class Refuse:
    """The sender cannot get a lock that this join needs: the join is undone.

    Attributes:
        errno: positive, for the client.
        reason: one sentence that names the node.
    """

    fs: str
    joiner: Life
    errno: int
    reason: str


@frozen
class Stopped:
    """The sender's kernel is stopped. Said in a running group: "mine is, all must start again"."""

    fs: str
    start: StartName


@frozen
class Started:
    """The sender has made this START."""

    fs: str
    start: StartName


@frozen
class Fenced:
    """This life is dead.

    Attributes:
        how: what proves it.
    """

    life: Life
    how: str


@frozen
class FenceBegun:
    """The sender is about to have this life's node switched off; it does so once it has heard this itself.

    Attributes:
        by: the sender's daemon. When that is no more, another begins anew.
    """

    life: Life
    by: ViewMember


@frozen
class FenceFailed:
    """The sender's device could not: nothing is under way any more until somebody begins again."""

    life: Life


@frozen
class CanFence:
    """Whether the sender is able to fence. In each change all members are, until they say otherwise. From 1.3 on."""

    able: bool


@frozen
class Lost:
    """This life, whose daemon was away, has left the engine or stayed silent for the grace time."""

    life: Life
    cause: str


@frozen
class Identify:
    """The sender's configuration gives it another identity since its statement: locks for it are asked with this."""

    identity: NodeIdentity


@frozen
class Goodbye:
    """The sender is in no group and is about to go: a clean departure."""


Message: TypeAlias = (
    Statement
    | Expel
    | Join
    | Withdraw
    | Leave
    | HaveLock
    | Refuse
    | Stopped
    | Started
    | Fenced
    | FenceBegun
    | FenceFailed
    | CanFence
    | Lost
    | Identify
    | Goodbye
)
GroupMessage: TypeAlias = Join | Withdraw | Leave | HaveLock | Refuse | Stopped | Started
"""A word that speaks of one group."""


@frozen
class Envelope:
    """Words said together.

    Attributes:
        change: the change in which they were said; None for statements and expulsions, which name a view.
    """

    change: str | None
    words: tuple[Message, ...]
