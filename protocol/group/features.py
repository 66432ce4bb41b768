"""What each minor version of the group protocol can do. A membership change uses the lowest among its members.

Besides these, 1.2 added the join acknowledgement, so the dlm driver needs at least that. In 1.4 fence agents are
announced, and two nodes wait for each other's fence calls. In 1.5 running fence calls are stated.
"""

from dataclasses import field, fields
from functools import lru_cache
from typing import Any

from protocol.frozen import frozen


def _since(minor: int) -> Any:
    return field(metadata={"since": minor})


@frozen
class Features:
    """The rules and messages that one version has. No other module compares versions to choose between them."""

    runs_without_daemon: bool = _since(1)
    """A daemon that is down does not stop its groups."""
    unseen_members: bool = _since(2)
    """With every driver, a node that was taken for unseen may turn out to be a member."""
    acknowledged_joins: bool = _since(3)
    """Joins are acknowledged with every driver, and a fence is held while corosync restarts."""
    clean_leaves: bool = _since(3)
    """A Leave says whether it is clean, so that a withdraw of GFS2 is passed on."""
    clean_shutdowns: bool = _since(3)
    """Goodbye is valid in any change, and groups keep running if only such nodes are missing for quorum."""
    members_know_writers: bool = _since(3)
    """A mounted volume may start without the fence of an absent node that a first mount has to wait for."""
    storage_fences: bool = _since(3)
    """CanFence, and fences that are void because their caller has lost its key."""
    machines: bool = _since(4)
    """A fence is owed to a boot of a machine. Machines announce their sbd disks."""
    inheritance: bool = _since(4)
    """A restarted daemon states its kernel's links and what its predecessor knew, such as the fenced boots."""
    slow_calls: bool = _since(4)
    """Slow gives its sender more time for a START."""
    self_check: bool = _since(5)
    """A running node is not taken for an unfenced one: NotFenced, attestations, and `opaque`."""
    starts_exclude_unseen: bool = _since(5)
    """An unseen node's mount is stale if a member has started the volume without it."""
    linked_nodes_are_lost: bool = _since(6)
    """A node that must reset is lost in each group in which a member's kernel still links it."""
    sure_tables_win: bool = _since(6)
    """A bystander that may have missed a quorate partition cannot overrule a table that vouches for absent nodes."""


@lru_cache
def features_of(minor: int) -> Features:
    """The features of this minor version."""
    return Features(*(minor >= each.metadata["since"] for each in fields(Features)))
