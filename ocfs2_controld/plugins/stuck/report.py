"""The countdown in status."""

from collections.abc import Iterator

from libo2cb.human import listed
from libo2cb.status.schema import KernelProblem, Ocfs2Report, StuckFencing, StuckNode
from ocfs2_controld.plugins.health.fence_advice import Situation
from ocfs2_controld.plugins.stuck.machine import Machine
from ocfs2_controld.plugins.stuck.rule import ABORTED, FAULTS, Verdict
from protocol.health import Kind, Trait, has_trait
from protocol.stuck import Cause


def with_countdown(report: Ocfs2Report, machine: Machine, situation: Situation, now: float) -> Ocfs2Report:
    """Add the nodes that are singled out. A problem that a fence is going to end needs no operator."""
    nodes = tuple(_nodes(machine, situation, now))
    doomed = {node.name for node in nodes if node.obstacle is None}
    freed = {name for node in nodes if node.obstacle is None for name in node.lockspaces}

    def shown(problem: KernelProblem) -> KernelProblem:
        ends = has_trait(problem.kind, Trait.FENCEABLE) and doomed & {problem.node, problem.peer}
        ends = ends or (problem.kind == Kind.MOUNT_STUCK and freed.intersection(problem.lockspaces))
        return problem.model_copy(update={"needs_operator": False}) if ends else problem

    stuck = StuckFencing(nodes=nodes, attempts=machine.attempts)
    return report.model_copy(update={"stuck": stuck, "kernel_problems": tuple(map(shown, report.kernel_problems))})


def _nodes(machine: Machine, situation: Situation, now: float) -> Iterator[StuckNode]:
    state = situation.state
    evidence, name = machine.evidence(state, now), state.engine.name
    running = {each.fencing: node for node, each in evidence.items()}
    failed = sorted(node for node, each in evidence.items() if each.failures)
    limit = max((each.limit for each in evidence.values()), default=0.0)
    for verdict in machine.verdicts(state, now):
        fencer = running.get(verdict.node, verdict.fencer)
        obstacle = "" if fencer else verdict.obstacle
        do = _remedy(verdict, situation) if obstacle else None
        if fencer and failed:
            where = listed([name(node) for node in failed])
            outlook = f"{name(fencer)} keeps trying" if failed == [fencer] else f"it is {name(fencer)}'s turn"
            obstacle = f"the fence has failed on {where}, and {outlook}; see the log there"
            do = f"repair the fault or the fence device; or power {name(verdict.node)} off, then see ocfs2_ctl status"
        elif not obstacle and verdict.cause is Cause.DISK and verdict.remaining >= limit:
            continue  # no other node has used the disk since the fault began, as in the first seconds of an outage
        yield StuckNode(
            name=name(verdict.node),
            cause=verdict.cause.value,
            why=ABORTED if verdict.aborted else FAULTS[verdict.cause],
            lockspaces=verdict.lockspaces,
            fence_in=None if obstacle else round(verdict.remaining, 1),
            fencer=name(fencer) if fencer else None,
            obstacle=obstacle or None,
            do=do,
        )


def _remedy(verdict: Verdict, situation: Situation) -> str:
    fence = f"or if the others can work without it: {situation.how_to_fence(verdict.node)}"
    return f"repair the fault; {situation.instead_of_fence(verdict.node) or fence}"
