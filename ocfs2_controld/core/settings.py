"""The settings of the controller, which never change while the daemon runs."""

from enum import Enum, auto

from libo2cb.status.setup import PLAIN, Setup
from ocfs2_controld.core.driver import Driver
from protocol.frozen import frozen


class FencingKind(Enum):
    """How a lost node is made sure to be off."""

    NONE = auto()  # not at all: unsafe, and said so
    MANUAL = auto()  # an operator acknowledges
    COMMAND = auto()  # a command of the operator's


@frozen
class Settings:
    """What never changes while the daemon runs.

    Attributes:
        boot: this node's boot id.
        incarnation: this run of the daemon.
        pid: the daemon's, as the engine names it.
        driver: the kernel driver.
        port: the o2cb port of the cluster.
        blocks: our handshake blocks.
        fencing: how lost nodes are fenced.
        mount_seconds: a MOUNT that has waited for so long is given up.
        grace_seconds: how long a daemon may be away, or owe an answer, before its node is treated as lost.
        cluster: the cluster's name by the configuration; empty for whatever the engine says.
        naming_seconds: after so long a wait says what it waits for; 5 at most (law 17).
        fence_retry_seconds: pause after a fencing device's first failure; doubled from try to try.
        fence_retry_most: at most so many seconds.
        join_delay_seconds: how long a cluster that starts without knowing waits for nodes before it fences them.
        setup: what is typed on this node.
        join_seconds: a join that has waited for so long inside the kernel is refused.
        survivor: name of the one of two nodes that survives a cut; empty for the lower number.
        fence_delay_seconds: how long the other one waits before it fences it.
        restart_seconds: how long a fence waits for a corosync that may only be restarting.
    """

    boot: str
    incarnation: str
    pid: int
    driver: Driver
    port: int = 7777
    blocks: bytes = b""
    fencing: FencingKind = FencingKind.MANUAL
    mount_seconds: float = 300.0
    grace_seconds: float = 30.0
    cluster: str = ""
    naming_seconds: float = 5.0
    fence_retry_seconds: float = 5.0
    fence_retry_most: float = 60.0
    join_delay_seconds: float = 30.0
    setup: Setup = PLAIN
    join_seconds: float = 10.0
    survivor: str = ""
    fence_delay_seconds: float = 0.0
    restart_seconds: float = 0.0
