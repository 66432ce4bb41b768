"""Whether timeouts.reconnect takes effect, is the same on all nodes, and is set where it is needed."""

from collections.abc import Iterable, Iterator
from typing import Final

from libo2cb.config import Config
from libo2cb.config.scope import why_unused
from libo2cb.fence.stuck import fences_members
from libo2cb.human import listed
from libo2cb.status.check_line import CheckLine, note, passed
from libo2cb.status.lockspaces import forbids_reconnect
from libo2cb.status.schema import Group

ON_PROXMOX: Final = 45
"""The seconds that suit Proxmox VE. Its HA manager resets a node that has been without quorum for about 50 s."""


def is_undecided(config: Config) -> bool:
    """Whether timeouts.reconnect is unset, although it would have an effect in this configuration."""
    return "reconnect" not in config.timeouts.model_fields_set and not why_unused(config, "timeouts.reconnect")


def check_reconnect(
    config: Config, groups: Iterable[Group] = (), *, two_node: bool, on_proxmox: bool
) -> Iterator[CheckLine]:
    """Say whether timeouts.reconnect takes effect. If another setting disables it, `unused_keys` reports that."""
    seconds = config.timeouts.reconnect
    if why_unused(config, "timeouts.reconnect"):
        return
    if seconds and two_node:
        what = "timeouts.reconnect has no effect with two_node, where both sides of a cut keep quorum"
        yield note("fencing", what, "remove it, or replace two_node with a quorum device")
    elif seconds and (shared := [group for group in groups if forbids_reconnect(group.fs, len(group.members))]):
        nodes = listed(sorted({member.name for group in shared for member in group.members}))
        what = (
            f"timeouts.reconnect has no effect for {nodes}: three or more of them share"
            f" {listed([group.fs for group in shared])}, which may be GFS2, and a second cut could keep that stopped"
        )
        yield note("fencing", what, "to let them ride out a short cut, give corosync a second link")
    elif seconds:
        what = f"a node that falls silent has {seconds:g} s to reconnect; a stuck or expelled one has no such time"
        yield passed("fencing", what)
    elif on_proxmox and not two_node and is_undecided(config) and fences_members(config.fencing):
        what = "a network cut of 10 s resets a node with all its guests, which Proxmox VE alone would ride out"
        do = (
            f"on all nodes, set timeouts.reconnect in controld.toml, and run ocfs2_ctl replace: {ON_PROXMOX} rides out"
            " such a cut, and freezes the volumes that much longer after a failure; 0 keeps things as they are"
        )
        yield note("fencing", what, do)


def other_reconnect(name: str, theirs: str, ours: str) -> Iterator[CheckLine]:
    """Yield a note if a daemon runs with another time to reconnect."""
    counts = "the value of the node that fences counts"
    if theirs != ours:
        what = f"{name} runs with timeouts.reconnect {theirs}, but the file here gives {ours}; {counts}"
        yield note("peers", what, "make it the same on all nodes; where it was changed: ocfs2_ctl replace")
