"""Seeded runs of the daemons on the membership of the O2CB engine, with all faults of the dlm driver."""

from tests.cluster.one_log import OneLog
from tests.cluster.simulated import CLUSTER
from tests.simulation.dlm import DlmRun
from tests.simulation.scheduler import STEPS


class O2cbRun(DlmRun):
    """One seeded run."""

    def __init__(self, seed, *, size=None, steps=STEPS, recorded=True):
        super().__init__(seed, size=size or (2, 3, 3, 4)[seed % 4], steps=steps, recorded=recorded)
        self.cluster.engine = OneLog(self.cluster.configuration, name=CLUSTER)
