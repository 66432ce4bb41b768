"""What the dlm driver keeps in `State.driver_state` and `Local.driver_state`."""

from typing import Final

from ocfs2_controld.core.filesystem import Local, RefusedJoin
from ocfs2_controld.core.state import State
from protocol.backing import Backing
from protocol.frozen import EMPTY, FrozenMap, frozen, replace
from protocol.group import StartName
from protocol.identity import Life


@frozen
class DelayedStart:
    """A START that this node makes no earlier than `until` (stagger.py)."""

    start: StartName
    until: float


@frozen
class DelayedJoin:
    """A join that waits for this node's kernel, at most until `until` (rejoin.py)."""

    poll_at: float
    until: float


@frozen
class SinceStart:
    """What has happened to a lockspace since its last START.

    Attributes:
        inherited: the nodes that it linked when this daemon found it, kept while its lost members are unknown.
        unlinked: the other nodes that had an entry then. One may be a former member that has left the nodelist.
        dropped: its failed members that a merged table no longer lists.
        forgotten: boots whose entry o2cb_controld has removed for it.
        left_cleanly: the nodes, possibly including this one, whose leave is known not to be a GFS2 withdraw.
        delayed: the last START that was delayed.
        rejoin: the wait of the joins that follow this START.
    """

    inherited: frozenset[int] = frozenset()
    unlinked: frozenset[int] = frozenset()
    dropped: frozenset[Life] = frozenset()
    forgotten: frozenset[Life] = frozenset()
    left_cleanly: frozenset[int] = frozenset()
    delayed: DelayedStart | None = None
    rejoin: DelayedJoin | None = None


NEW: Final = SinceStart()


@frozen
class WaitingJoin:
    """The join for which the kernel waits, and its deadline. There is only one at a time.

    Attributes:
        fs: the lockspace.
        deadline: when it is refused.
        tested: the DLM's port has been tested.
        ahead: the fewest phases that have lain between the group and the beginning of its turn; None until queued.
        backings: by member, what it has sent with its HaveLock.
    """

    fs: str
    deadline: float
    tested: bool = False
    ahead: int | None = None
    backings: FrozenMap[int, tuple[Backing, ...]] = EMPTY


@frozen
class Reading:
    """What this node has under a volume, for one join (copies.py). `backings` is None until it has been read."""

    joiner: Life
    asked_at: float
    backings: tuple[Backing, ...] | None = None


@frozen
class Mounter:
    """A MOUNT that waits for admission: the volume's cluster and label, and its deadline."""

    cluster: str
    label: str
    deadline: float


@frozen
class DlmState:
    """The driver's node-wide state.

    Attributes:
        join: the join for which the kernel waits.
        refused_joins: the latest ones, oldest first; one for each lockspace, until it joins.
        mounters: clients whose MOUNT waits for admission, by connection.
        forgetting: FORGETs that o2cb_controld has not answered.
        tests_port: a join waits until the DLM's port has been tested.
        removing: the lockspaces and nodes of the last KernelRemoving.
        reads_backings: a plugin answers the readings.
        readings: by lockspace.
    """

    join: WaitingJoin | None = None
    refused_joins: tuple[RefusedJoin, ...] = ()
    mounters: FrozenMap[int, Mounter] = EMPTY
    forgetting: frozenset[tuple[Life, str]] = frozenset()
    tests_port: bool = False
    removing: frozenset[tuple[str, int]] = frozenset()
    reads_backings: bool = False
    readings: FrozenMap[str, Reading] = EMPTY


_INITIAL: Final = DlmState()


def dlm_state(state: State) -> DlmState:
    """The driver's part of the state."""
    return state.driver_state if isinstance(state.driver_state, DlmState) else _INITIAL


def update(state: State, **changes: object) -> None:
    """Change fields of the driver's part of the state."""
    state.driver_state = replace(dlm_state(state), **changes)  # type: ignore[arg-type]  # fields of DlmState


def since_start(local: Local) -> SinceStart:
    """The driver's part of a filesystem."""
    return local.driver_state if isinstance(local.driver_state, SinceStart) else NEW
