"""What this engine needs of the O2CB cluster that it runs on. Pure."""

from typing import Final

from libo2cb.engine.port import ConfiguredNode
from protocol.frozen import frozen

RECOVERY_SECONDS: Final = 30.0
"""The time that is allowed for o2dlm's recovery of the control volume, and the replay of its journal."""


class Unusable(Exception):
    """The engine cannot work. The text says why, and what to do."""


@frozen
class O2cbSetup:
    """The O2CB cluster as the kernel has it.

    Attributes:
        local: this node's number.
        nodes: sorted by number.
        ports: the TCP ports of o2net.
        dead_seconds: how long a node may miss its heartbeat.
        idle_seconds: how long an o2net connection may be silent.
        on_shared_lvm: the devices that the log needs and that are on a shared logical volume.
    """

    cluster: str
    local: int
    nodes: tuple[ConfiguredNode, ...]
    ports: frozenset[int]
    dead_seconds: float
    idle_seconds: float
    on_shared_lvm: tuple[str, ...] = ()

    @property
    def longest_stall(self) -> float:
        """How long the control volume may block after a partition.

        o2net gives up after the idle timeout, and the losing side resets itself a dead time later. The others notice
        that after a second dead time.
        """
        return self.idle_seconds + 2 * self.dead_seconds + RECOVERY_SECONDS


def problems(setup: O2cbSetup, port: int, grace: float) -> tuple[str, ...]:
    """Return a sentence for each way in which O2CB's setup does not fit this engine (rules 9, 10 and 12).

    `port` is cluster.port, and `grace` is timeouts.grace.
    """
    found = [
        f"{device} is on a shared logical volume, which cannot be activated at boot before these daemons are ready:"
        " move the control volume and the global heartbeat regions to plain disks"
        for device in setup.on_shared_lvm
    ]
    if grace <= setup.longest_stall:
        found.append(
            f"with O2CB's timeouts the control volume can block for {setup.longest_stall:.0f} s, and a healthy node"
            f" would be expelled after {grace:g} s: raise timeouts.grace above {setup.longest_stall:.0f} on all nodes"
        )
    if port in setup.ports:
        found.append(f"port {port} belongs to O2CB: give cluster.port another value on all nodes, such as 21064")
    return tuple(found)
