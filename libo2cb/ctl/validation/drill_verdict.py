"""What a drill has shown, from the notes that its victim has kept and the times that the other nodes report. Pure.

No clocks are compared. Each node counts seconds from the announcement of the drill, and this node began last. So
whatever it did at a later time than another node reports has really happened later.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from libo2cb.ctl.validation.journal import NEED_THE_MODULE, RECORDS, Entry, Journal, Kind
from libo2cb.human import counted, listed, took
from libo2cb.kernel import safe_writes
from libo2cb.status.check_line import CheckLine, failed, passed, skipped
from protocol.validation import Account

TOPIC: Final = "drill"
AGAIN: Final = "repeat the drill"
AFTERWARDS: Final = "it resets if the others have recovered it. Then, or else now, run ocfs2_ctl validate"
SLACK_SECONDS: Final = 5.0
"""By which the last entry of a writer may precede its end, because a disk is slow."""
_DAMAGED: Final = (
    "do not use this cluster until its fence is repaired; then format the volume anew, and repeat the drill"
)


def fence_lines(node: str, journal: Journal, accounts: Mapping[str, Account]) -> Iterator[CheckLine]:
    """The lines that say whether the fence has stopped the victim's writes, and how long the others waited."""
    seen = {name: account for name, account in accounts.items() if account.watched}
    silent = journal.of(Kind.SILENT)
    if not silent:
        yield skipped(TOPIC, f"{node} has ended before it fell silent", AGAIN)
    elif not seen:
        yield skipped(TOPIC, "no node can report on the fence, because all daemons have restarted since", AGAIN)
    elif fences := sorted((it.fenced, name) for name, it in seen.items() if it.fenced is not None):
        at, fencer = fences[0]
        yield _fence(node, journal, fencer, seen[fencer], at - silent[0].time)
        yield _pause(node, seen, silent[0].time)
    else:
        yield _no_fence(node, journal, seen)


def outlived(node: str, journal: Journal) -> CheckLine:
    """The result of a drill whose victim still runs when its time is up.

    Only the other nodes know what they have done meanwhile.
    """
    waited, do = took(journal.drill.seconds), f"{AFTERWARDS}, which shows what has happened"
    if journal.drill.may_survive and _last_write(journal) < _last_sign(journal) - SLACK_SECONDS:
        return skipped(TOPIC, f"{node} cannot write any more, but still runs after {waited}; corosync runs again", do)
    return failed(TOPIC, f"no fence has stopped {node} within {waited}, so corosync runs again", do)


def _last_sign(journal: Journal) -> float:
    return max((entry.time for entry in journal.entries), default=0.0)


def _last_write(journal: Journal) -> float:
    return max((entry.time for entry in journal.of(Kind.BLOCK)), default=0.0)


def _fence(node: str, journal: Journal, fencer: str, account: Account, after: float) -> CheckLine:
    lost, at, last = account.lost or 0.0, account.fenced or 0.0, _last_sign(journal)
    claim = f'{fencer} has reported {node} as fenced ("{account.result}")'
    if late := [entry for entry in journal.of(*RECORDS) if entry.time > at]:
        what = f"{claim}, but {node} wrote {counted(len(late), 'record')} in the {took(late[-1].time - at)} after that"
        return failed(TOPIC, what, _DAMAGED)
    if last > at and not journal.drill.may_survive and not journal.of(Kind.ERROR):
        return failed(TOPIC, f"{claim}, but {node} kept running for {took(last - at)}", _DAMAGED)
    # A node that ends by itself, or resets when its corosync runs again, makes any fence look good.
    if after > journal.drill.seconds:
        what = f"{claim} only after {took(after)}, when {node} had given up waiting"
        return failed(TOPIC, what, f"ocfs2_ctl history on {fencer} shows where the time went")
    if any(entry.time < at for entry in journal.of(Kind.RESUMED)) or _last_write(journal) < lost - SLACK_SECONDS:
        return skipped(TOPIC, f"{claim}, but {node} or its writes had ended before", AGAIN)
    return passed(TOPIC, f"{fencer} fenced {node} {took(after)} after it fell silent: {account.result}")


def _pause(node: str, seen: Mapping[str, Account], silent: float) -> CheckLine:
    times = {name: (it.resumed, it.stopped) for name, it in seen.items() if it.resumed and it.stopped is not None}
    if not times:
        return skipped(TOPIC, "no node reports that the volume has run again without this one", "see ocfs2_ctl history")
    resumed, stopped = max(times.values())
    return passed(
        TOPIC,
        f"the volume was frozen on {listed(sorted(times))} for {took(stopped)}; with corosync's detection, the locks of"
        f" {node} were held up for {took(resumed - silent)}",
    )


def _no_fence(node: str, journal: Journal, seen: Mapping[str, Account]) -> CheckLine:
    for name, account in seen.items():
        if account.result:
            what = f"{name} could not fence {node}: {account.result}"
            return failed(TOPIC, what, f"repair that, run ocfs2_ctl fence test on {name}, and {AGAIN}")
    lasted = _last_sign(journal) - journal.of(Kind.SILENT)[0].time
    if lasted < journal.drill.seconds - SLACK_SECONDS:
        return skipped(
            TOPIC, f"{node} or its drill has ended after {took(lasted)}, before any fence was confirmed", AGAIN
        )
    what = f"no node has fenced {node}, although it was silent for {took(lasted)}"
    return failed(TOPIC, what, f"ocfs2_ctl history on {listed(sorted(seen), 'or')} shows what the fence has waited for")


def records_line(journal: Journal, lost: Sequence[Entry]) -> CheckLine:
    """The line that says whether the volume still has every record that was acknowledged."""
    count, point = len(journal.of(*RECORDS)), journal.drill.mount_point
    what = f"{point} has lost {len(lost)} of {counted(count, 'acknowledged record')}"
    if any(entry.kind not in NEED_THE_MODULE for entry in lost):
        return failed(TOPIC, what, _DAMAGED)
    if lost:
        module = safe_writes.name("gfs2" if journal.of(Kind.MAPPED) else "ocfs2")  # only GFS2 gets mapped records
        kinds = listed(sorted({entry.kind for entry in lost}), "or")
        why = f"all of them {kinds} writes, which {module} has not protected on the drill's kernel"
        return failed(TOPIC, f"{what}, {why}", f"report that, and use the safe settings in {safe_writes.MANUAL}")
    if not count:
        return skipped(TOPIC, f"no record was written to {point}", AGAIN)
    special = []
    for kind in sorted(NEED_THE_MODULE):
        if written := journal.of(kind):
            special.append(f"{len(written)} {kind}")
    among = f", among them {listed(special)}" if special else ""
    return passed(TOPIC, f"{point} has all of {counted(count, 'acknowledged record')}{among}")
