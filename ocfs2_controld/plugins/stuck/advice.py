"""Where no stuck node is fenced, status says in the remedy what would change that."""

from libo2cb.fence.stuck import fences_members
from libo2cb.status.schema import KernelProblem, Ocfs2Report
from ocfs2_controld.core.plugin import Plugin
from protocol.health import PATH_FAULTS, Kind


class StuckAdvice(Plugin):
    """Runs in place of StuckNodes."""

    def extend_report(self, report: Ocfs2Report) -> Ocfs2Report:
        """Add a sentence to each problem for which a node could be fenced."""
        if not report.kernel_problems:
            return report
        also = "" if fences_members(self.context.config.fencing) else " and a fence device"

        def advised(problem: KernelProblem) -> KernelProblem:
            if problem.kind not in PATH_FAULTS:
                return problem
            can_read = problem.peer or problem.kind == Kind.JOURNAL_ABORTED
            which = "is alone with this fault" if can_read else "alone cannot read the disk"
            advice = f"with timeouts.stuck{also}, a node that {which} is fenced automatically"
            return problem.model_copy(update={"do": f"{problem.do}; {advice}"})

        problems = tuple(map(advised, report.kernel_problems))
        return report.model_copy(update={"kernel_problems": problems})
