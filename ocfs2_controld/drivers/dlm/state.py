"""What the mind keeps with the driver dlm alone."""

from typing import Final

from protocol.frozen import frozen
from protocol.identity import Life


@frozen
class SinceStart:
    """What has happened to a lockspace since its last START.

    Attributes:
        inherited: the nodes that it linked when this daemon found it, while nobody can say whom it has lost.
        forgotten: lives whose entry o2cb_controld has removed for it.
    """

    inherited: frozenset[int] = frozenset()
    forgotten: frozenset[Life] = frozenset()


NEW: Final = SinceStart()


@frozen
class WaitingJoin:
    """The join for which the kernel waits, and when it is refused. A kernel has one at a time."""

    fs: str
    deadline: float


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


@frozen
class Mounter:
    """A MOUNT that waits for admission: the volume's cluster and label, and when it is given up."""

    cluster: str
    label: str
    deadline: float
