"""The parts of the reports that only the driver dlm fills. Import from libo2cb.status.schema."""

from libo2cb.status.schema_parts import Part, Seconds, Text


class RefusedJoin(Part):
    """A join of a lockspace that ocfs2_controld has refused.

    Attributes:
        lockspace: its name; for an OCFS2 volume, the UUID.
        errno: what the program's system call failed with.
        why: the reason.
        do: what to do about it; None if trying again is enough.
        ago: seconds since then.
        at: UTC timestamp.
    """

    lockspace: Text
    errno: int
    why: Text
    do: Text | None = None
    ago: Seconds
    at: Text


class RefusedCall(Part):
    """A call to the kernel that the interlock has refused, because it could have endangered data.

    Attributes:
        lockspace: its name; for an OCFS2 volume, the UUID.
        call: "unlink", "link" or "start".
        node: the name of the node that had to be fenced or reset first.
        why: the reason.
        ago: seconds since then.
        at: UTC timestamp.
    """

    lockspace: Text
    call: Text
    node: Text
    why: Text
    ago: Seconds
    at: Text


class PosixLocks(Part):
    """The POSIX locks of one lockspace, as far as this node knows them.

    Attributes:
        lockspace: its name.
        held: ranges that are locked.
        waiting: requests that wait for one.
        files: files with a lock or a waiter.
    """

    lockspace: Text
    held: int = 0
    waiting: int = 0
    files: int = 0


class Admission(Part):
    """A MOUNT that waits outside of the kernel until its join can succeed.

    Attributes:
        fs: UUID.
        why: what it waits for, worded to follow "waits for".
        do: what an operator can do; None if it ends by itself.
        gives_up: seconds until it fails with ETIMEDOUT.
        code: of the reason.
    """

    fs: Text
    why: Text
    do: Text | None = None
    gives_up: Seconds
    code: Text | None = None


class ForgottenCondition(Part):
    """A condition of recovery: the kernel's entries of the failed members have been removed or recreated.

    Attributes:
        ok: whether it holds.
        why: what it waits for, or None.
    """

    ok: bool
    why: Text | None = None


class CutLink(Part):
    """A member that corosync reaches, but not over the network link that the DLM uses.

    Attributes:
        name: node name.
        number: node number.
        link: corosync's number of that link.
        address: the node's address on that link.
        seconds: since it was noticed.
    """

    name: Text
    number: int
    link: int
    address: Text
    seconds: Seconds


class Detour(Part):
    """The DLM's way to another node over a second link.

    Attributes:
        name: node name.
        number: node number.
        address: the node's address for the DLM.
        link: corosync's link with that address; None if it is a dlm_addr.
        via_link: the link that the detour takes, or would take; None if there is none.
        via_address: the node's address on that link.
        in_use: the detour carries the DLM's traffic.
        direct_down: the direct path does not answer. The detour stays in use for a while after it does.
        tested: the detour is not needed, and probes show that it would work.
        obstacle: why it does not work, or would not.
        do: the remedy for that.
    """

    name: Text
    number: int
    address: Text
    link: int | None = None
    via_link: int | None = None
    via_address: Text | None = None
    in_use: bool = False
    direct_down: bool = False
    tested: bool = False
    obstacle: Text | None = None
    do: Text | None = None


class Detours(Part):
    """What cluster.detour does.

    Attributes:
        enabled: whether that key is set.
        peers: if so, all other configured nodes.
    """

    enabled: bool
    peers: tuple[Detour, ...] = ()


class JoinBar(Part):
    """A dlm_controld on another node keeps this one from joining lockspaces. Those that it has joined keep running.

    Attributes:
        why: the reason, with what to do.
        seconds: how long joins have been blocked.
        lasting: whether an operator has to act. If not, it may be an ocfs2_controld that is just starting.
    """

    why: Text
    seconds: Seconds
    lasting: bool
