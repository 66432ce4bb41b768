"""What status says about waits for locks. Pure."""

import shlex
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

from libo2cb.human import clean, columns, counted, listed, since, some
from libo2cb.status.facts import Facts
from libo2cb.status.finding import Finding, Verdict, finding_for
from libo2cb.status.lock_waits import LVM, LockWait
from libo2cb.status.lockspaces import is_volume
from libo2cb.status.reason import action

LONG_SECONDS: Final = 60.0
MAX_ROWS: Final = 100
_EXPLAINING: Final = frozenset(
    {"disk_failed", "journal_aborted", "journal_replay", "recovery_last_step", "replay_running", "withdrawn"}
)
"""Like a frozen volume, these say better why its locks wait."""
_BLOCKED: Final = "ps -eLo stat,pid,wchan:32,comm | grep ^D"


def lock_findings(facts: Facts, others: Sequence[Finding]) -> Iterator[Finding]:
    """The longest wait for each volume and holder, unless one of the other findings explains it."""
    causes = [it for it in others if it.verdict in {Verdict.FROZEN, Verdict.STOPPED} or it.code in _EXPLAINING]
    alike: defaultdict[object, list[LockWait]] = defaultdict(list)
    for wait in _longest_first(facts):
        is_long = not wait.intended and (wait.seconds or 0.0) > LONG_SECONDS
        if is_long and not any(cause.concerns(wait.lockspace) for cause in causes):
            alike[wait.lockspace, wait.holders or wait.master, wait.waiter == _local(facts)].append(wait)
    for first, *more in alike.values():
        found = _finding(facts, first).about((facts.fs_name(first.lockspace),), first.lockspace)
        found = found.plus(*(("do", advice) for advice in _to_find_the_file(facts, first)))
        further = f"{counted(len(more), 'more such wait')}: ocfs2_ctl status --details"
        yield found.plus(("and", further)) if more else found


def _finding(facts: Facts, wait: LockWait) -> Finding:
    waiter, holders = _waiter(facts, wait), listed([_name(facts, node) for node in wait.holders])
    remedy = "look for a job with slow or throttled I/O, and let it finish or end it"
    if _local(facts) in wait.holders and wait.waiter != _local(facts):
        why = "this node is the cause: some operation here has not finished, so the lock cannot be handed over"
        head = f"this node holds the lock of {wait.subject}, for which {waiter} waits"
        return finding_for(action("lock_held", why, f"{remedy}: {_BLOCKED}"), head, wait.seconds)
    head = f"{waiter} waits for the lock of {wait.subject}"
    if wait.holders:
        head += f", held by {holders}"
        why, do = f"some operation on {holders} has not finished", f"on {holders}, {remedy}: {_BLOCKED}"
    elif wait.master == _local(facts):
        why, do = "no node holds it at this moment", "run ocfs2_ctl status on the other nodes, and here again"
    else:
        master = _name(facts, wait.master)
        why = f"only {master}, the lock's master, knows which node holds it"
        do = f"on {master}: ocfs2_ctl status{' --details' if wait.inode is None else ''}"
    return finding_for(action("lock_wait", why, do), head, wait.seconds)


def _to_find_the_file(facts: Facts, wait: LockWait) -> Iterator[str]:
    """The first command takes no cluster lock. `find` can hang, because a waiter may hold its directory's lock."""
    if wait.inode is None or (group := facts.group(wait.lockspace)) is None:
        return
    point = shlex.quote(next(iter(facts.use(group).mount_points), "MOUNT_POINT"))
    if is_volume(group.fs):
        device = shlex.quote(group.device) if group.device else f"$(findmnt -nvo SOURCE {point})"
        yield f"to find the file: debugfs.ocfs2 -R 'findpath <{wait.inode}>' {device}"
        return
    open_files = f"grep -lsx ino:.{wait.inode} /proc/*/fdinfo/* | sed s/fdinfo/fd/ | xargs -r readlink"
    yield f"to find the file on a node that has it open: {open_files}"
    yield f"or, though this may wait for the lock too: find {point} -xdev -inum {wait.inode} -print -quit"


def table(facts: Facts, only: str | None = None) -> list[str]:
    """All waits, however short or intended, of all lockspaces or of one."""
    waits = [wait for wait in _longest_first(facts) if only in {None, wait.lockspace}]
    rows = [["LOCK OF", "IN", "KIND", "FOR", "WAITER", "HOLDER"]]
    for wait in waits[:MAX_ROWS]:
        unknown = "?" if wait.master in {None, _local(facts)} else f"see status on {_name(facts, wait.master)}"
        holders = " ".join(_name(facts, node) for node in wait.holders) or unknown
        time = "-" if wait.seconds is None else since(wait.seconds)
        waiter = "-" if wait.kind == LVM else _waiter(facts, wait)
        rows.append([wait.subject, facts.fs_name(wait.lockspace), wait.kind, time, waiter, holders])
    more = [f"and {len(waits) - MAX_ROWS} more: ocfs2_ctl status --json"] if len(waits) > MAX_ROWS else []
    return [*columns(rows), *more] if waits else []


def notes(facts: Facts, only: str | None = None) -> list[str]:
    """A line for each reason why waits may have been missed."""
    by_reason = defaultdict(list)
    for lockspace, why in facts.lock_tables:
        if why and only in {None, lockspace}:
            by_reason[why].append(facts.fs_name(lockspace))
    return [
        clean(f"note: not all lock waits on {some(names)} could be checked: {why}") for why, names in by_reason.items()
    ]


def _longest_first(facts: Facts) -> list[LockWait]:
    return sorted(facts.lock_waits, key=lambda wait: -(wait.seconds or 0.0))


def _local(facts: Facts) -> int | None:
    return facts.ocfs2.local if facts.ocfs2 else None


def _name(facts: Facts, node: int | None) -> str:
    if node is None:
        return "another node"
    return peer.name if (peer := facts.peer(node)) else f"nodeid {node}"


def _waiter(facts: Facts, wait: LockWait) -> str:
    node = _name(facts, wait.waiter)
    return f"{wait.program} (pid {wait.pid}) on {node}" if wait.pid else node
