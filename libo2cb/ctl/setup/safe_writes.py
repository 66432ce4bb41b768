"""Decides the key kernel.safe_writes for `setup volume`."""

from libo2cb.command.common import Failure
from libo2cb.kernel import safe_writes
from libo2cb.kernel.safe_writes import RISK, WAIVER_FLAG


def decide(recorded: bool | None, *, waived: bool, is_writable: bool) -> bool | None:
    """Return the value that the key is to have on a node that gets an OCFS2 volume; None if it stays absent.

    A waiver that is recorded holds until the module works, so the flag is needed only once on a node.

    Raises:
        Failure: the volume needs the module, and that does not work.
    """
    if waived:
        return False
    obstacle = safe_writes.obstacle()
    if obstacle is None:
        return True
    if recorded is False or not is_writable:
        return recorded
    waiver = f"To accept that risk on this node, read {safe_writes.MANUAL}, and add {WAIVER_FLAG}"
    raise Failure(f"nothing was changed, because {obstacle.why}. Without it, {RISK}. Do: {obstacle.do}. {waiver}")
