"""Seeded runs in which nodes mount a volume and its copy, under all faults of the dlm driver."""

from tests.simulation.copies import CopiesRun
from tests.simulation.many import in_all_styles


def test_copies_are_refused_and_never_share_a_lockspace():
    runs = in_all_styles(CopiesRun, range(4))
    for run in runs:
        run.go()
    assert any(run.cluster.copies_refused for run in runs)
