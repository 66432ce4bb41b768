"""The running totals in ocfs2_controld's report. They start at zero with each run of the daemon."""

from libo2cb.status.schema_parts import Part, Seconds, Text


class LockspaceCounters(Part):
    """Totals of one lockspace since this node joined it.

    Attributes:
        fs: as in Group.
        stopped_seconds: time spent stopped, for any reason, including a stop that still lasts.
        recoveries: restarts after the failure of a member.
        recovery_seconds: time from the stop to the restart, summed over these.
        last_recovery_seconds: the same for the latest; None before the first.
    """

    fs: Text
    stopped_seconds: Seconds = 0.0
    recoveries: int = 0
    recovery_seconds: Seconds = 0.0
    last_recovery_seconds: Seconds | None = None


class Counters(Part):
    """Totals for monitoring, which would otherwise miss whatever begins and ends between two samples.

    Attributes:
        fence_attempts: fences that this node has started.
        fence_failures: those of them that failed.
        lockspaces: the totals of each lockspace on this node.
    """

    fence_attempts: int = 0
    fence_failures: int = 0
    lockspaces: tuple[LockspaceCounters, ...] = ()
