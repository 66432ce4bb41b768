"""Reasons from a report. A daemon of release 0.2 or older sends no codes, so they are derived from its sentences.

This is the only place where status interprets the text of a message. Those sentences can no longer change.
"""

import re
from errno import EBADMSG, EINVAL
from typing import Final

from libo2cb.status.reason import (
    FENCE_HELD,
    JOINS_BLOCKED,
    MEMBERSHIP_DOWN,
    NO_QUORUM,
    NODE_CHANGING,
    NODE_IN_USE,
    Reason,
    RebootHere,
    RebootTested,
)
from libo2cb.status.schema import FenceTest, KernelProblem, Lost, O2cbReport, Ocfs2Report, TreeNode, Wait

UNKNOWN: Final = "unknown"
NOT_READY: Final = "not_ready"


def wait_reason(report: O2cbReport | Ocfs2Report, wait: Wait) -> Reason:
    """The reason of one of this report's waits."""
    code = wait.code or _wait_code(report, wait.why)
    return Reason(code, wait.why, wait.do or "", _needs_operator(wait))


def _needs_operator(part: Wait | Lost | KernelProblem) -> bool:
    """An older daemon sends a remedy only if an operator is needed."""
    return bool(part.do) if part.needs_operator is None else part.needs_operator


def _wait_code(report: O2cbReport | Ocfs2Report, why: str) -> str:
    if not report.engine.up and report.engine.reason and report.engine.reason in why:
        return MEMBERSHIP_DOWN
    if isinstance(report, Ocfs2Report) and report.barred and why in report.barred.why:
        return JOINS_BLOCKED
    if report.reason and why in report.reason:
        return NOT_READY
    return NO_QUORUM if why.startswith(("quorum (", "no quorum")) else UNKNOWN


def readiness_code(report: O2cbReport | Ocfs2Report) -> str:
    """The code of the reason why a daemon is not ready."""
    return report.code or NOT_READY


def wait_summary(wait: Wait) -> str:
    """The headline of a wait."""
    whole = wait.what.endswith((" yet", "cannot mount"))
    return wait.summary or (wait.what if whole else f"{wait.what} waits")


def held_reason(lost: Lost) -> Reason:
    """Why the fence of this node is held back."""
    return Reason(lost.code or FENCE_HELD, lost.held or "", lost.do or "", _needs_operator(lost))


def queue_reason(node: TreeNode) -> Reason:
    """Why a node's change is queued. Whether that needs an operator is known only once it is a wait."""
    before, _, after = (node.queue or "").partition(": ")  # as in "removal of n3: why"
    return Reason(node.code or (NODE_IN_USE if node.links else NODE_CHANGING), node.why or after or before)


def problem_reason(problem: KernelProblem) -> Reason:
    """The reason of a problem in a kernel."""
    return Reason(problem.kind, problem.why, problem.do or "", _needs_operator(problem))


def problem_summary(problem: KernelProblem) -> str:
    """The problem without the volumes' names, which come first and end with a colon."""
    return problem.summary or problem.what.split(": ", 1)[-1]


def node_to_reboot(part: Wait | FenceTest, local: str) -> str:
    """The node whose reboot is the remedy for a fault of fencing, or "". Remedies have codes from release 0.5 on."""
    tested, do = part.node if isinstance(part, FenceTest) else "", part.do or ""
    if part.remedy is not None:
        return {RebootHere.code: local, RebootTested.code: tested}.get(part.remedy, "")
    if do.startswith("update or reboot "):
        return tested
    return local if re.search(r"\breboot (of )?(it|this node)\b", do) else ""


def is_unknown_request(errno: int, text: str) -> bool:
    """Whether this answer means that the daemon is too old for the request."""
    return errno in {EINVAL, EBADMSG} and text.startswith("Unknown message")
