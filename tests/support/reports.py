"""Status reports of the nodes of a simulated cluster."""

from libo2cb.status.process import DaemonRun
from libo2cb.status.schema import Ocfs2Report, dump, parse
from ocfs2_controld.runtime.queries import FirstSeen
from ocfs2_controld.status.report import Facts, build
from tests.cluster.simulated import SimulatedCluster

STARTED = 1_700_000_000.0


def report(sim: SimulatedCluster, number: int, **more: object) -> Ocfs2Report:
    """The node's current report, parsed back from JSON as the tools do."""
    node = sim.nodes[number]
    assert node.ocfs2 is not None
    sightings = FirstSeen()
    sightings.update(node.ocfs2, 0.0)
    values: dict[str, object] = {
        "driver": "sandbox",
        "daemons": sightings.daemons,
        "joiners": sightings.joiners,
        **more,
    }
    facts = Facts(
        process=DaemonRun("0.1.0", node.ocfs2_pid, node.ocfs2.settings.incarnation, node.boot, STARTED),
        made=STARTED + sim.now,
        **values,  # type: ignore[arg-type]  # fields of Facts
    )
    return parse(dump(build(node.ocfs2, sim.now, facts)), Ocfs2Report)


def cluster(size: int, kind: type[SimulatedCluster] = SimulatedCluster, **options: object) -> SimulatedCluster:
    sim = kind(size, **options)  # type: ignore[arg-type]  # its own arguments
    for number in range(1, size + 1):
        sim.power_on(number)
    sim.settle()
    sim.wait(1)
    return sim


def mentions(finding, text):
    """Whether any line of a finding contains this text."""
    return text in finding.head or any(text in line for _, line in finding.lines)
