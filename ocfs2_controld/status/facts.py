"""What the event loop adds to the state for a report."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from libo2cb.status.process import DaemonRun
from protocol.identity import Life


@dataclass(frozen=True, slots=True)
class Facts:
    """What the report needs beyond the state machine's state.

    Attributes:
        process: this run of the daemon.
        made: when the report is made, seconds since the epoch.
        signals: how often each signal was refused.
        violations: counts of protocol violations by connections, by kind.
        daemons: by node, when the current run of its daemon was first seen, on the state machine's clock.
        joiners: by filesystem and boot, when the join request was first seen, on the same clock.
        failures: by boot, how often its fence has failed, as announced to all nodes.
        notes: warnings about this kernel, for the operator.
        blocked_since: since when joins are blocked, on the same clock; None while they are not.
        fence_method: fencing.kind. The state machine knows all automatic methods as a command.
        kernel_call: the call for which the state machine waits, and its seconds so far; None if there is none.
    """

    process: DaemonRun
    driver: str
    made: float
    signals: Mapping[str, int] = field(default_factory=dict)
    violations: Mapping[str, int] = field(default_factory=dict)
    daemons: Mapping[int, float] = field(default_factory=dict)
    joiners: Mapping[tuple[str, Life], float] = field(default_factory=dict)
    failures: Mapping[Life, int] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
    blocked_since: float | None = None
    fence_method: str = ""
    kernel_call: tuple[str, float] | None = None
