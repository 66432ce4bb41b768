"""Where no stuck node is fenced, status says in the remedy what would change that."""

from libo2cb.fence.stuck import fences_members
from libo2cb.status.schema import Ocfs2Report
from ocfs2_controld.core.plugin import Plugin
from protocol.health import PATH_FAULTS


class StuckAdvice(Plugin):
    """Runs in place of StuckNodes."""

    def extend_report(self, report: Ocfs2Report) -> Ocfs2Report:
        """Add a sentence to each problem for which a node could be fenced."""
        if not report.kernel_problems:
            return report
        also = "" if fences_members(self.context.config.fencing) else " and a fence device"
        advice = f"with timeouts.stuck{also}, a node that is alone with this fault is fenced automatically"
        problems = tuple(
            problem.model_copy(update={"do": f"{problem.do}; {advice}"}) if problem.kind in PATH_FAULTS else problem
            for problem in report.kernel_problems
        )
        return report.model_copy(update={"kernel_problems": problems})
