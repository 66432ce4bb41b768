"""Activity in a lab that its reports do not show yet: ring changes, undelivered events, fences.

A failure takes a token time-out to be detected, and until then the cluster looks settled. So corosync is checked first,
and then the daemons. The lab knows which nodes can reach each other, because it cuts, kills and pauses them.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from libo2cb.kernel.tasks.processes import Process
from libo2cb.status.schema import EngineState, O2cbReport, Ocfs2Report
from tests.process.node import DAEMONS

if TYPE_CHECKING:  # the lab imports this module
    from tests.real.corosync.lab import RealLab

SWITCH: Final = "libo2cb.sandbox.cli"
"""The program of fence commands, which is called with the argument "kill"."""


def listeners(lab: "RealLab", name: str) -> list[int]:
    """The numbers of the nodes on this one's side of the network whose corosync runs and is not suspended."""
    side = lab.cluster.machines.side(lab.number(name))
    return sorted(
        lab.number(each)
        for each in lab.nodes
        if side is not None
        and lab.cluster.machines.side(lab.number(each)) == side
        and lab.cluster.seats[lab.number(each)].lives()
        and not lab.engine_hangs(each)
    )


def undelivered(lab: "RealLab") -> Iterator[str]:
    """What a corosync has not yet detected, or not yet delivered to its daemons. A hung one delivers nothing."""
    rings = {number: lab.cluster.ring(number) for number in lab.cluster.seats}
    for name, node in lab.nodes.items():
        number = lab.number(name)
        if not lab.is_on(name) or lab.engine_hangs(name):
            continue
        wanted = listeners(lab, name) if lab.cluster.seats[number].lives() else []
        ring = rings[number]
        if wanted and list(ring.members) != wanted:
            yield f"{name}: corosync's ring is {list(ring.members)}, not {wanted}"
        elif wanted and (others := {rings[each].name for each in wanted}) != {ring.name}:
            yield f"{name}: corosync is in ring {ring.name}, others on its side are in {sorted(others)}"
        reports: Sequence[O2cbReport | Ocfs2Report | None] = (node.o2cb(), node.ocfs2())
        for daemon, report in zip(DAEMONS, reports, strict=True):
            if report is None:
                yield f"{name}: {daemon} is silent"
            elif not _is_up_to_date(report.engine, ring.name, wanted):
                yield f"{name}: {daemon} was told of ring {report.engine.ring}, not yet of {ring.name}"


def _is_up_to_date(engine: EngineState, ring: str, members: list[int]) -> bool:
    """Whether a daemon's view of its engine is current. No members means that the engine is down."""
    if not members:
        return not engine.up
    return engine.up and (engine.ring, list(engine.members)) == (ring, members)


def lives(lab: "RealLab") -> list[tuple[str, str]]:
    """The boot and the ring of each node. They can change by themselves if a busy machine loses a token."""
    found = []
    for name, node in lab.nodes.items():
        boot = ""
        with suppress(FileNotFoundError):  # it is off
            boot = node.home.mark.read_text()
        found.append((boot, lab.cluster.ring(lab.number(name)).name))
    return found


def fences(processes: Iterable[Process]) -> Iterator[str]:
    """Those of these processes that power a node off. They act on the node, so they may hit its next boot."""
    for process in processes:
        with suppress(OSError):
            words = Path(f"/proc/{process.pid}/cmdline").read_bytes().split(b"\0")
            if SWITCH.encode() in words and b"kill" in words:
                yield f"{process} switches a node off"
