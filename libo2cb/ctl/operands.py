"""Finds the node or the volume that an operand means. Whatever status prints for one is accepted."""

import os
import re
from collections.abc import Iterable
from contextlib import suppress

from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import Config
from libo2cb.ctl.lockspaces import with_uses
from libo2cb.human import names
from libo2cb.status.facts import Facts
from libo2cb.status.lockspaces import is_volume
from libo2cb.status.schema import Ocfs2Report


def node_name(typed: str, nodes: Iterable[tuple[int, str]]) -> str:
    """The name of the node that has this name or id; what was typed if there is none.

    Status marks names with * and !. A name goes before an id, because a node may be called "2".
    """
    known, bare = list(nodes), typed.rstrip("*!")
    for matches in (
        [name for _, name in known if name == typed],
        [name for _, name in known if name.casefold() == bare.casefold()],
        [name for number, name in known if str(number) == bare],
    ):
        if matches:
            return matches[0]
    return typed


def reported_node(report: Ocfs2Report, typed: str) -> str:
    """The name of a node that the daemon knows, or raise Failure.

    A failed machine keeps its name after its id is given to another. Then the id alone does not say which is meant.
    """
    lost = (*report.unfenced, *(lost for group in report.groups for lost in group.lost))
    known = dict.fromkeys([*((x.number, x.name) for x in report.nodes), *((x.number, x.name) for x in lost)])
    name, called = node_name(typed, known), sorted({name for _, name in known})
    if known and name not in called:
        raise Failure(f"there is no node named {typed}; the nodes are {names(called)}")
    if name != typed and len(sharing := {each for number, each in known if str(number) == typed.rstrip("*!")}) > 1:
        raise Failure(f"the id {typed} has belonged to {names(sorted(sharing))}: give the node's name")
    return name


def volume(config: Config, typed: str) -> str:
    """The UUID of a volume, or the name of another lockspace. Only a whole UUID works without ocfs2_controld."""
    with suppress(Failure):
        return common.uuid(typed)
    facts = common.group_facts(config, common.REPORT_TIMEOUT)
    if facts.silent:
        raise Failure(f'"{typed}" is not a UUID, and other names need ocfs2_controld: {facts.silent[0].why}')
    return find_volume(with_uses(config, facts, count_locks=False), typed)


def find_volume(facts: Facts, typed: str) -> str:
    """The group with this label, name, mount point, device or start of a UUID. Raises Failure unless there is one.

    No path is resolved: that would hang on a frozen volume.
    """
    digits = typed.replace("-", "").upper()
    is_prefix = re.fullmatch("[0-9A-F]{8,}", digits) is not None
    for matches in (
        [g for g in facts.groups if typed in {g.fs, g.label, facts.fs_name(g.fs)}],
        [g for g in facts.groups if os.path.normpath(typed) in {*facts.use(g).mount_points, g.device}],
        [g for g in facts.groups if is_prefix and is_volume(g.fs) and g.fs.startswith(digits)],
    ):
        if len(matches) > 1:
            choices = names([f"{g.fs} ({g.label})" if g.label else g.fs for g in matches])
            raise Failure(f'"{typed}" fits several volumes; give one of {choices}')
        if matches:
            return matches[0].fs
    in_use = names([facts.fs_name(group.fs) for group in facts.groups], "none")
    raise Failure(f'"{typed}" is not a UUID, nor the label or mount point of a volume in use; in use: {in_use}')


def mount_point(config: Config, typed: str) -> str:
    """Where the volume with this label or UUID is mounted here; what was typed if it is none of these."""
    if not typed.startswith("/"):
        facts = with_uses(config, common.group_facts(config, common.REPORT_TIMEOUT), count_locks=False)
        with suppress(Failure):
            if (group := facts.group(find_volume(facts, typed))) and (points := facts.use(group).mount_points):
                return points[0]
    return typed
