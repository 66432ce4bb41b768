"""Stand-ins for the three plugins whose tests a real join waits for.

Each answer is a choice:

("screening", N)    the mount guard has looked at the volume
("port test", N)    the members' DLM ports have been tried
("disk test", N)    the reservation key has been tried on each connection
"""

from errno import EBUSY

from ocfs2_controld.core import events as ev
from ocfs2_controld.core.filesystem import Usage
from ocfs2_controld.drivers.dlm.driver import DLM
from ocfs2_controld.drivers.dlm.state import dlm_state
from tests.cluster.dlm.simulated import DlmSimulatedCluster
from tests.cluster.simulated import OCFS2


class JoinTests(DlmSimulatedCluster):
    """A mixin, to be listed before a cluster class.

    Attributes:
        failing_tests: the choices whose next answer is a refusal.
    """

    failing_tests = frozenset()

    def _found(self, node):
        offers = ev.PortTestsOffered(offered=True), ev.ScreeningOffered(offered=True), ev.DisksTested(-1.0)
        return [*offers, *super()._found(node)]

    def _choices_of_kernels(self):
        found = super()._choices_of_kernels()
        for n, node in self.nodes.items():
            if node.ocfs2 is not None and OCFS2 not in node.paused and not node.ocfs2_todo:
                found += [(test, str(n)) for test in _awaited(node.ocfs2)]
        return found

    def do(self, choice):
        if choice[0] not in ("screening", "port test", "disk test"):
            super().do(choice)
            return
        test, number = choice[0], int(choice[1])
        why = "it fails" if choice in self.failing_tests else ""
        self.failing_tests -= {choice}
        self.narrate(f"n{number} ocfs2: {test}: {why or 'it passes'}")
        join = dlm_state(self.nodes[number].ocfs2).join
        if test == "screening":
            self.ocfs2(number, ev.JoinScreened(join.fs, join.asked_at, EBUSY if why else 0, why))
        elif test == "port test":
            self.ocfs2(number, ev.PortTested(join.fs, why))
        else:
            self.ocfs2(number, ev.DisksTested(self.now))


def _awaited(state):
    join = dlm_state(state).join
    if join is None:
        return
    if not join.screened:
        yield "screening"
    if DLM.untested_join(state):
        yield "port test"
    local = state.local(join.fs)
    if local.usage is Usage.JOINING and state.fencing.awaits_disk_test(local.since):
        yield "disk test"
