"""Whether the DLM would survive the loss of its network link, where corosync has another."""

from collections.abc import Iterator
from typing import Final

from libo2cb.config import Config
from libo2cb.config.scope import why_unused
from libo2cb.status.check_line import CheckLine, failed, note, passed, skipped
from libo2cb.status.redundancy import detour_in_use
from libo2cb.status.schema import O2cbReport

UNUSED: Final = "corosync has a second link, but the DLM does not use it: if its own link fails, all volumes hang"
TURN_ON: Final = (
    "if the second network is as private as the first, set detour = true in [cluster] on all nodes, then:"
    " ocfs2_ctl replace"
)


def check_detour(config: Config, report: O2cbReport | None) -> Iterator[CheckLine]:
    """A line on whether the DLM could reach each member over a second link, by o2cb_controld's probes."""
    if why_unused(config, "cluster.detour"):
        return
    detours = report.detours if report else None
    if report is None or detours is None or not detours.enabled:
        if config.cluster.detour:
            yield skipped("detour", "cluster.detour is set, but o2cb_controld does not run it", "ocfs2_ctl replace")
        elif detours is not None:
            yield note("detour", UNUSED, TURN_ON)
        return
    for peer in detours.peers:
        if peer.number not in report.engine.members:
            yield skipped("detour", f"{peer.name} is not a member, so the detour to it cannot be tested")
        elif peer.in_use:
            yield note("detour", detour_in_use([peer]), f"repair the network to {peer.address}")
        elif peer.obstacle:
            yield failed("detour", f"the detour to {peer.name} does not work: {peer.obstacle}", peer.do or "")
        elif peer.tested:
            yield passed("detour", f"the DLM can also reach {peer.name} over link {peer.via_link}")
        else:
            yield skipped("detour", f"the detour to {peer.name} has not answered yet", "repeat the check in 10 s")
