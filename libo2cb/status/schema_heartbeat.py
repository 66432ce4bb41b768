"""The parts of o2cb_controld's report about o2cb's disk heartbeat and time-outs."""

from libo2cb.status.schema_parts import Part, Text


class HeartbeatNode(Part):
    """A node that heartbeats in a region.

    Attributes:
        number: its number in o2cb.
        name: its name; None if this node's kernel has no entry for it.
    """

    number: int
    name: Text | None = None


class HeartbeatRegion(Part):
    """A disk heartbeat region of this node.

    Attributes:
        uuid: its name, which is the UUID of the volume.
        device: the kernel's name of its block device.
        nodes: those that heartbeat in it, by number; None if debugfs cannot be read.
    """

    uuid: Text
    device: Text
    nodes: tuple[HeartbeatNode, ...] | None = None


class TimeoutMismatch(Part):
    """A time-out in this node's kernel that differs from another node's, or from the configuration.

    Attributes:
        key: its name in the table [o2cb].
        value: in this node's kernel.
        other: on the other node, or in controld.toml.
        node: the other node's name; None for controld.toml.
    """

    key: Text
    value: int
    other: int
    node: Text | None = None


class Heartbeat(Part):
    """What o2cb's kernel modules show.

    Attributes:
        regions: by UUID.
        timeouts: as read back from the kernel, by key.
        mismatches: those that differ.
    """

    regions: tuple[HeartbeatRegion, ...] = ()
    timeouts: dict[str, int]
    mismatches: tuple[TimeoutMismatch, ...] = ()
