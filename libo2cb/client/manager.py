"""For external cluster managers: marking a node up or down in a filesystem's region (its mount group).

In 2007 a cluster manager maintained the regions itself: on each node it linked the nodes that it considered alive and
unlinked those that it considered dead. Here a link carries guarantees. All members hold the node-entry lock before the
link is made, and it is not removed until that boot of the node has left or been fenced. So a manager only makes
requests, and the daemons decide:

    up, this node       joins the group and holds a reference under the service MANAGER until it is marked down
    up, another node    confirmed if it is linked here and has not failed; else refused: a node must join by itself
    down, this node     drops the reference and leaves; refused while mounted or otherwise in use, as it would stay up.
                        References whose name was lost in a daemon restart count as the manager's, one per request
    down, another node  confirmed if it is not linked here; else refused, with what to do instead (invariant 11)

A refused request changes nothing and can be repeated.
"""

import os
from collections.abc import Callable
from typing import Final

from libo2cb.choose import choose_setup
from libo2cb.client.connection import Waiting
from libo2cb.client.join import begin_group_join, complete_group_join, group_leave
from libo2cb.client.report import ask_report, server_uids
from libo2cb.config import Config
from libo2cb.errors import ConfigurationError, InvalidNodeNum, NodeExists, RegionInUse, UnknownRegion
from libo2cb.kernel.disks.superblock import read_superblock
from libo2cb.status.schema import Group, Ocfs2Report
from libo2cb.status.setup import Setup
from protocol.client import MOUNT_SERVICE

__all__ = ["node_down", "node_up"]

MANAGER: Final = "external manager"
"""The service name of a manager's reference to a region."""
_COMMAND: Final = "ocfs2_ctl"


def node_up(config: Config, region: str, node: str, device: Callable[[], str], waiting: Waiting | None = None) -> str:
    """Mark this node up in a region, or verify that another node is up.

    Args:
        region: UUID of the filesystem.
        node: name or number.
        device: returns the volume's path; called only if this node has to join.
        waiting: progress callback, called with the seconds waited so far.

    Returns:
        A message describing the resulting state.

    Raises:
        NodeExists: a manager already holds a reference to the region on this node.
        RegionInUse: it is another node and is not up; the message says what to do.
        O2cbError: the daemon refused; its message is included.
        Unanswered: the daemon did not respond.
    """
    report = _report(config)
    name, number = _node(report, node)
    group = _group(report, region)
    if number != report.local:
        if group is not None and number in group.links:
            _not_lost(choose_setup(config), group, name, number, says=f"is not up in {_title(group)}")
            return f"{name} is up in {_title(group)}"
        raise RegionInUse(
            f"node {name}",
            says=f"is not up in {region}, and cannot be brought up from another node",
            why="a node must request its own join, so that it and the members lock each other's node entries",
            do=f"run on {name}: {_COMMAND} --node-up {name} -u {region}",
        )
    if group is not None and any(holder.service == MANAGER for holder in group.holders):
        raise NodeExists(f"node {name}", says=f"is already up in {region}, held by a manager")
    volume = read_superblock(path := device())
    if volume.uuid != region:
        raise UnknownRegion(f"region {region}", says="is not on this device", why=f"{path} holds {volume.uuid}")
    join = begin_group_join(
        volume.uuid,
        volume.cluster,
        os.path.abspath(path),  # noqa: PTH100 (keep the name that the user knows: do not resolve symlinks)
        MANAGER,
        socket_name=config.sockets.clients,
        trusted_uids=server_uids(config),
        waiting=waiting,
    )
    complete_group_join(join, 0)
    return f"{name} is up in {volume.label or region}, and all its members have added it"


def node_down(config: Config, region: str, node: str) -> str:
    """Mark this node down in a region, or verify that another node is down.

    Args:
        region: UUID of the filesystem.
        node: name or number.

    Returns:
        A message describing the resulting state.

    Raises:
        RegionInUse: the node would stay up: it is alive, or not known to be dead; the message says what to do.
        UnknownRegion: no manager holds a reference to the region on this node.
        O2cbError: the daemon refused; its message is included.
        Unanswered: the daemon did not respond.
    """
    report = _report(config)
    name, number = _node(report, node)
    group = _group(report, region)
    if number != report.local:
        return _down_elsewhere(choose_setup(config), group, region, name, number)
    ours = [h for h in group.holders if h.service == MANAGER] if group is not None else []
    unnamed = [h for h in group.holders if h.program is None] if group is not None else []
    if group is None or not (ours or unnamed):
        raise UnknownRegion(f"region {region}", says=f"is not held by a manager on {name}")
    # If there are mount points, list them instead of the mount service.
    others = [h.service for h in group.holders if h not in ours and h not in unnamed]
    users = [*group.mount_points, *(s for s in others if s != MOUNT_SERVICE or not group.mount_points)]
    if users:
        raise RegionInUse(
            f"node {name}",
            says=f"would stay up in {_title(group)}",
            why=f"it is in use there by {', '.join(users)}",
            do="unmount it and release its other references, then try again",
        )
    group_leave(region, MANAGER, socket_name=config.sockets.clients, trusted_uids=server_uids(config))
    if len(ours) + len(unnamed) > 1:
        left = "by an unknown holder from before the restart of ocfs2_controld: if that was you, run this again"
        return f"the reference is released, but {name} stays up in {_title(group)}: it is held {left}"
    return f"{name} leaves {_title(group)}"


def _down_elsewhere(setup: Setup, group: Group | None, region: str, name: str, number: int) -> str:
    if group is None:
        return f"{name} is not up in {region}"
    subject, says = f"node {name}", f"cannot be taken down in {_title(group)}"
    _not_lost(setup, group, name, number, says=says)
    if number not in group.links:
        return f"{name} is not up in {region}"
    if any(member.number == number for member in group.members):
        do = f"unmount it on {name}; a dead node drops out of the membership and is fenced"
        raise RegionInUse(subject, says=says, why="it is a live member", do=do)
    raise RegionInUse(subject, says=says, why="it is joining or leaving", do=f"see {_COMMAND} status, and try again")


def _not_lost(setup: Setup, group: Group, name: str, number: int, *, says: str) -> None:
    """Refuse if the node has failed: its link may remain for a long time and says nothing about whether it is alive."""
    for lost in group.lost:
        if lost.number != number or (lost.fenced and number not in group.links):
            continue
        if lost.fenced:
            why, do = "it has failed and is fenced, and the next START removes it", f"see {_COMMAND} status"
        else:
            why = "it has failed and is not yet fenced, so it may still write"
            do = setup.switch_off(name, unseen=False)
        raise RegionInUse(f"node {name}", says=says, why=why, do=do)


def _report(config: Config) -> Ocfs2Report:
    return ask_report(Ocfs2Report, config.sockets.clients, server_uids(config))


def _node(report: Ocfs2Report, node: str) -> tuple[str, int]:
    """Resolve a node's name or number to (name, number)."""
    known = {peer.name: peer.number for peer in report.nodes}
    if report.local is not None and report.local_name is not None:
        known[report.local_name] = report.local
    if node in known:  # names first: one node's name may be another's number
        return node, known[node]
    for name, number in known.items():
        if node == str(number):
            return name, number
    if not known:
        raise ConfigurationError(f"node {node}", says="is not known", why="the membership layer has not answered yet")
    raise InvalidNodeNum(f"node {node}", says="is not a node of this cluster", why=f"its nodes are {', '.join(known)}")


def _group(report: Ocfs2Report, region: str) -> Group | None:
    return next((group for group in report.groups if group.fs == region), None)


def _title(group: Group) -> str:
    return group.label or group.fs
