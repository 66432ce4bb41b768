"""Gives the checkers of a history the facts of a simulated fs/dlm, as invariants/dlm_journal.py does for a sandbox."""

from ocfs2_controld.core.events import Call
from tests.cluster.dlm.simulated import DlmSimulatedCluster
from tests.cluster.simulated import uuid
from tests.invariants.history import Client, Kernel


class Recording(DlmSimulatedCluster):
    """A mixin for a cluster whose `fact` records."""

    def record_links(self, node, before):
        """Record how the members' directories differ from those of an earlier kernel."""
        after = node.kernel
        for fs in after.regions - before.regions:
            self.fact(node.number, Kernel.MAKE_REGION, fs=fs, errno=0)
        for fs, name in after.links - before.links:
            self.fact(node.number, Kernel.LINK, fs=fs, name=f"n{name}", errno=0)
        for fs, name in before.links - after.links:
            self.fact(node.number, Kernel.UNLINK, fs=fs, name=f"n{name}", errno=0)
        for fs in before.regions - after.regions:
            self.fact(node.number, Kernel.REMOVE_REGION, fs=fs, errno=0)

    def _carry_out(self, node, call):
        before = node.kernel
        done = super()._carry_out(node, call)
        errno = done[0].errno if done else 0
        match call.call:
            case Call.LINK | Call.UNLINK:
                self.record_links(node, before)
            case Call.STOP:
                self.fact(node.number, Kernel.STOP, fs=call.fs, errno=errno)
            case Call.START:
                self.fact(node.number, Kernel.START, fs=call.fs, errno=errno)
            case Call.ANSWER:
                self.fact(node.number, Kernel.ANSWER, fs=call.fs, result=-call.number, errno=errno)
        return done

    def _enter(self, node, program):
        super()._enter(node, program)
        if node.kernel.dlm.owed:
            self.fact(node.number, Kernel.ASK, fs=uuid(program.fs), what=program.wants.value, errno=0)

    def _mounted(self, node, name):
        super()._mounted(node, name)
        self.fact(node.number, Client.MOUNTED, fs=uuid(name), mount_point=node.mounts[name][0])

    def _ended(self, node, fs):
        self.fact(node.number, Kernel.END, fs=fs, errno=0)
        super()._ended(node, fs)

    def _close_monitor(self, node):
        self.fact(node.number, Kernel.CLOSE_MONITOR, errno=0)
        super()._close_monitor(node)
