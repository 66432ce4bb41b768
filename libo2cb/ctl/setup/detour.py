"""The setups' advice on cluster.detour. None sets it: only the administrator knows if that network is private."""

from libo2cb.command import common
from libo2cb.config import Config
from libo2cb.ctl.check.detour import TURN_ON, UNUSED


def advise_detour(config: Config) -> None:
    """Print the advice to set cluster.detour, if corosync has a second link that the DLM could use."""
    report = None if config.cluster.detour else common.facts(config).o2cb
    if report is not None and report.detours is not None:
        common.print_result(f"\nNote: {UNUSED}.\nTo avoid that, {TURN_ON}")
