"""The lines of the status that only the driver dlm has. Pure."""

from collections import defaultdict
from errno import ENOTUNIQ

from libo2cb.status.facts import Facts
from libo2cb.status.human import clean, since, some
from libo2cb.status.schema import Group, RefusedJoin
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
