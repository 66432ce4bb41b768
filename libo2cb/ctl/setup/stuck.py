"""Adds timeouts.stuck and timeouts.reconnect to the plan of a fence setup."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from libo2cb.config import Config
from libo2cb.config.text import plain
from libo2cb.ctl.check import reconnect
from libo2cb.ctl.check.stuck import advised_here
from libo2cb.ctl.setup import proxmox
from libo2cb.ctl.setup.changes import Change, FileChange
from libo2cb.ctl.setup.config_edit import with_key
from libo2cb.drivers import traits
from libo2cb.fence.stuck import fences_members


def with_stuck(
    plan: Sequence[Change], config: Config, path: Path, disks: Iterable[str], *, needed: bool = False
) -> list[Change]:
    """Extend the plan's change of controld.toml. A node that already fences keeps its choice, unless `needed`."""
    is_new = config.timeouts.stuck is None and (needed or not fences_members(config.fencing))
    if not is_new or not traits(config.kernel.driver).lockspaces:
        return list(plan)
    comment = "Fence a node after so many seconds without its disks or the DLM's network, if the others have them."
    return _extended(plan, path, "stuck", advised_here(disks), comment)


def with_reconnect(plan: Sequence[Change], config: Config, path: Path, *, two_node: bool) -> list[Change]:
    """On Proxmox VE, extend the plan's change of controld.toml. A node that already fences keeps its choice."""
    is_new = reconnect.is_undecided(config) and not fences_members(config.fencing)
    if not is_new or two_node or not proxmox.is_installed():
        return list(plan)
    comment = "Ride out a short network cut, as Proxmox VE does. A real failure freezes the volumes this much longer."
    return _extended(plan, path, "reconnect", reconnect.ON_PROXMOX, comment)


def _extended(plan: Sequence[Change], path: Path, key: str, seconds: int, comment: str) -> list[Change]:
    def extended(change: FileChange) -> FileChange:
        text = with_key(plain(change.text), "timeouts", key, seconds, comment)
        return replace(change, text=text.replace("\n", "\r\n" if "\r\n" in change.text else "\n"))

    return [extended(each) if isinstance(each, FileChange) and each.path == path else each for each in plan]
