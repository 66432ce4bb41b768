"""The parts of the reports that only the driver dlm fills. Import from libo2cb.status.schema."""

from libo2cb.status.schema_parts import Part, Seconds, Text


class RefusedJoin(Part):
    """A join of a lockspace that ocfs2_controld has refused.

    Attributes:
        lockspace: its name; of an OCFS2 volume the UUID.
        errno: what the program's system call failed with.
        why: the reason.
        ago: seconds.
        at: UTC text.
    """

    lockspace: Text
    errno: int
    why: Text
    ago: Seconds
    at: Text


class PosixLocks(Part):
    """The POSIX locks of one lockspace, as far as this node knows them.

    Attributes:
        lockspace: its name.
        held: ranges that are locked.
        waiting: requests that wait for one.
        files: that have either.
    """

    lockspace: Text
    held: int = 0
    waiting: int = 0
    files: int = 0
