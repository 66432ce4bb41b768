"""Detects overflows and uses after free of the kernel's 32-byte objects, such as the DLM's value blocks."""

from tests.real.vm.lab.guest import complaints
from tests.real.vm.lab.stock import StockCluster

SLUB_DEBUG = "slub_debug=FZPU,kmalloc-32"
"""For `Rig.kernel_options`. The kernel then checks each object when it is freed or reused, and logs a call trace."""


def validate(cluster: StockCluster) -> None:
    """Have the kernels check all objects now. Without SLUB_DEBUG the write fails."""
    cluster.each(lambda node: cluster.run(node, "echo 1 >/sys/kernel/slab/kmalloc-32/validate").check(), cluster.on)


def take_reports(cluster: StockCluster, node: int) -> str:
    """Return a kernel's messages if it has complained, and forget them so that they do not fail later tests."""
    validate(cluster)
    guest = cluster.guests[node]
    messages = guest.messages()
    if not complaints(messages):
        return ""
    guest.kernel.clear()
    return "\n".join(messages)
