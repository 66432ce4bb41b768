"""The two methods that switch nothing off: an operator confirms a fence, or nobody does."""

from collections.abc import Iterator

from libo2cb.engine.advice import UNSAFE
from libo2cb.fence.method import USE_AGENTS, FenceMethod
from libo2cb.fence.proof import STOPS, FenceEffect
from libo2cb.status import schema
from libo2cb.status.check_line import CheckLine, failed, note


class ManualMethod(FenceMethod):
    """Waits for `ocfs2_ctl fence ack`."""

    description = schema.Fencing(
        kind="manual",
        alone=False,
        title="manual",
        sentence="an operator powers a failed node off and confirms that with ocfs2_ctl fence ack NODE",
    )

    @property
    def assumed_effect(self) -> FenceEffect:
        """An acknowledgement means that the node is off."""
        return STOPS

    def check_setup(self) -> Iterator[CheckLine]:
        """Say that recovery needs an operator."""
        what = (
            "manual: when a node fails, its volumes stop on all nodes until you have powered it off and run ocfs2_ctl"
            " fence ack NODE"
        )
        yield note("fencing", what, f"to recover unattended, run ocfs2_ctl fence setup; or {USE_AGENTS}")


class NoFencing(FenceMethod):
    """Takes a failed node for fenced."""

    description = schema.Fencing(
        kind="none",
        alone=True,
        title="none (UNSAFE: a failed node may still write)",
        sentence="a failed node is assumed to be off without any check: UNSAFE, because it may still write",
    )

    @property
    def assumed_effect(self) -> FenceEffect:
        """Nothing is done to the node, so there is nothing to ask or to wait for."""
        return STOPS

    def check_setup(self) -> Iterator[CheckLine]:
        """Always fails."""
        yield failed("fencing", UNSAFE, USE_AGENTS)
