"""Identifiers: a node's entry in the kernel, one boot of a node, and a corosync ring."""

from dataclasses import dataclass
from functools import lru_cache

UNKNOWN_BOOT = ""
"""The boot id of a configured node that has not been seen. It may still be up and writing."""


@dataclass(frozen=True, slots=True, order=True)
class NodeIdentity:
    """A node as its configfs node entry describes it.

    Number, address and port identify the node and its node-entry lock. The name is for display and for the directory.

    Attributes:
        number: 1 to 254, or with the DLM to 2**31 - 1. In the kernel 0 cannot be distinguished from "not set".
        address: dotted IPv4, or with the DLM also IPv6 in its shortest form.
        port: TCP port, 1 to 65534.
        name: directory name, 1 to 64 bytes of UTF-8. May contain spaces, but not "/", NUL or newline.
    """

    number: int
    address: str
    port: int
    name: str

    @property
    def key(self) -> tuple[int, str, int]:
        """Number, address and port: what a node-entry lock is granted for."""
        return (self.number, self.address, self.port)

    def __str__(self) -> str:
        return f"{self.name} (number {self.number}, {endpoint(self.address, self.port)})"


def endpoint(address: str, port: int) -> str:
    """Format an address with its port: 10.0.0.3:7777, or [fd00::3]:7777."""
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


@dataclass(frozen=True, slots=True, order=True)
class Life:
    """One boot of one node. A daemon's crash or restart does not end it.

    Attributes:
        boot: the kernel's boot id, or UNKNOWN_BOOT for a configured node that was never seen.
    """

    node: int
    boot: str

    @property
    def unknown(self) -> bool:
        """Whether this is a placeholder for any boot of a node that was never seen."""
        return self.boot == UNKNOWN_BOOT

    def __str__(self) -> str:
        return f"{self.node}/{self.boot[:8] or 'unknown'}"


@lru_cache(maxsize=4096)
def life(node: int, boot: str) -> Life:
    """Return a Life, usually the same object for equal values, so that tuple and set lookups match by identity."""
    return Life(node, boot)


@dataclass(frozen=True, slots=True, order=True)
class Ring:
    """A corosync ring id. Later rings compare greater.

    Attributes:
        sequence: corosync's counter, which increases with each ring.
        representative: the node that formed the ring. It distinguishes the rings on the two sides of a partition.
    """

    sequence: int
    representative: int

    def __str__(self) -> str:
        return f"{self.representative}.{self.sequence}"
