"""Seeded runs in which each mount is of a volume or of its copy, and reading the disks takes any time."""

from errno import ENOTUNIQ

from libo2cb.kernel.dlm.port import Waits
from ocfs2_controld.core.events import BackingsOffered, BackingsRead
from ocfs2_controld.drivers.dlm.driver import DLM
from protocol.backing import Backing, BackingDisk
from tests.cluster.checked import OCFS2, InvariantViolation
from tests.cluster.dlm.checked import DlmCheckedCluster
from tests.cluster.simulated import uuid
from tests.simulation.dlm import DlmRun


def on_disk(number):
    return (Backing(f"/dev/sd{'abc'[number]}", (BackingDisk((f"naa.600{number}",)),)),)


class CopiesCluster(DlmCheckedCluster):
    """Adds the plugin that reads the disks, as the choice ("disks", N).

    Attributes:
        next_disks: by node, the disks that its next mounts use in turn; the last one is used from then on.
        without_plugin: nodes whose daemon has no such plugin.
        copies_refused: how many mounts have failed for their disk.
    """

    def __init__(self, size, **options):
        super().__init__(size, **options)
        self.next_disks, self.without_plugin, self.copies_refused = {}, frozenset(), 0
        self._disks = {}

    def _found(self, node):
        return [BackingsOffered(offered=node.number not in self.without_plugin), *super()._found(node)]

    def _unread(self, node):
        return sorted(DLM.unread_backings(node.ocfs2)) if node.ocfs2 is not None else []

    def _choices_of_kernels(self):
        awake = (n for n, node in self.nodes.items() if OCFS2 not in node.paused and not node.ocfs2_todo)
        return [*super()._choices_of_kernels(), *(("disks", str(n)) for n in awake if self._unread(self.nodes[n]))]

    def do(self, choice):
        if choice[0] != "disks":
            super().do(choice)
            return
        node = self.nodes[int(choice[1])]
        fs, asked_at = self._unread(node)[0]
        self.ocfs2(node.number, BackingsRead(fs, asked_at, on_disk(self._disks.get((node.number, fs), 0))))

    def _enter(self, node, program):
        if program.wants is Waits.JOIN and uuid(program.fs) not in node.kernel.dlm.spaces:
            disks = self.next_disks.get(node.number, [0])
            self._disks[node.number, uuid(program.fs)] = disks.pop(0) if disks[1:] else disks[0]
        super()._enter(node, program)

    def _return(self, node, program, errno):
        self.copies_refused += errno == ENOTUNIQ
        super()._return(node, program, errno)

    def _recovered(self, fs, members):
        if len({self._disks[n, fs] for n in members - self.without_plugin}) > 1:
            raise InvariantViolation(f"a copy shares a lockspace with its original on the nodes {sorted(members)}")
        super()._recovered(fs, members)


class CopiesRun(DlmRun):
    """About one mount in four is of the copy."""

    kind = CopiesCluster

    def __init__(self, seed, **options):
        super().__init__(seed, **options)
        self.cluster.next_disks = {n: self.random.choices((0, 0, 0, 1), k=50) for n in self.cluster.nodes}
