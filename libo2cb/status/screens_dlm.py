"""The lines of the status that only the driver dlm has. Pure."""

from collections import defaultdict
from errno import ENOTUNIQ

from libo2cb.human import clean, since, some
from libo2cb.status.facts import Facts
from libo2cb.status.schema import Group, RefusedCall, RefusedJoin
from libo2cb.wording import errno_name


def locks(facts: Facts, group: Group) -> str:
    """A lockspace's locks in brief: "312, 2 wait; POSIX 4". A plus: there was no time to count all."""
    parts = []
    if count := facts.use(group).locks:
        parts.append(f"{count.granted}{'' if count.whole else '+'}{_waiting(count.waiting)}")
    posix = next((x for x in facts.ocfs2.posix_locks if x.lockspace == group.fs), None) if facts.ocfs2 else None
    if posix and (posix.held or posix.waiting):
        parts.append(f"POSIX {posix.held}{_waiting(posix.waiting)}")
    return "; ".join(parts) or "-"


def _waiting(count: int) -> str:
    return f", {count} {'waits' if count == 1 else 'wait'}" if count else ""


def refused_joins(facts: Facts, only: str | None = None) -> list[str]:
    """Why joins were refused, of all lockspaces or of one. They are in the past, so they are not findings."""
    if facts.ocfs2 is None:
        return []
    by_cause: defaultdict[tuple[int, str], list[RefusedJoin]] = defaultdict(list)
    for join in facts.ocfs2.refused_joins:
        if only in {None, join.lockspace}:
            by_cause[join.errno, join.why].append(join)
    return [
        clean(
            f"join of {some([facts.fs_name(join.lockspace) for join in joins])} refused {since(joins[0].ago)} ago,"
            f" {errno_name(errno)}: {why}"
            + (f"; do: {joins[0].do}" if errno == ENOTUNIQ else "")  # no finding has this remedy
        )
        for (errno, why), joins in by_cause.items()
    ]


def refused_calls(facts: Facts, only: str | None = None) -> list[str]:
    """What the interlock has refused, and why. The fence or the reset that follows has a finding of its own."""
    by_cause: defaultdict[tuple[str, str, str], list[RefusedCall]] = defaultdict(list)
    for refused in facts.ocfs2.refused_calls if facts.ocfs2 else ():
        if only in {None, refused.lockspace}:
            by_cause[refused.call, refused.node, refused.why].append(refused)
    lines = []
    for (call, node, why), found in by_cause.items():
        volumes = some([*dict.fromkeys(facts.fs_name(refused.lockspace) for refused in found)])
        what = f"start {volumes} without {node}" if call == "start" else f"{call} {node} in {volumes}"
        lines.append(clean(f"the interlock refused to {what} {since(found[0].ago)} ago: {why}"))
    return lines
