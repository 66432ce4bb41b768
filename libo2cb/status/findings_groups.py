"""Findings about mount groups and failed nodes. Pure."""

from collections.abc import Iterator, Mapping
from typing import Final

from libo2cb.engine.advice import BRING_UP
from libo2cb.status.facts import Facts
from libo2cb.status.finding import Finding, Verdict
from libo2cb.status.human import listed, moment_before, since, until
from libo2cb.status.schema import Condition, Group, Lost
from libo2cb.status.setup import START_ENGINE

QUORUM_ADVICE: Final = f"{BRING_UP}; umount works without quorum"
"""The advice if the daemon gives none."""
NO_ENGINE: Final = "the membership layer is unavailable"


def blocked(facts: Facts, group: Group) -> str | None:
    """What a group's recovery waits for, worded to follow "waits for"."""
    if group.state == "running":
        return None
    if away := [member for member in group.members if member.phase == "away"]:
        return ", ".join(_away(facts, member.number, member.name) for member in away)
    if unfenced := [lost.name for lost in group.lost if not lost.fenced]:
        return f"fencing of {' '.join(unfenced)}"
    failing = [condition for condition in group.conditions if not condition.ok]
    if failing:
        return failing[0].why or failing[0].name
    return (group.forgotten and group.forgotten.why) or group.waits_for


def _away(facts: Facts, number: int, name: str) -> str:
    peer = facts.peer(number)
    if peer is None or peer.away is None:
        return f"{name} (its ocfs2_controld does not respond)"
    fence = "" if peer.fenced_in is None else f"; fenced in {until(peer.fenced_in)}"
    return f"{name} (its ocfs2_controld has not responded for {since(peer.away)}{fence})"


def group_finding(facts: Facts, group: Group) -> Finding | None:
    """The finding about one group, if there is one."""
    name = facts.fs_name(group.fs)
    failing: dict[str, Condition] = {condition.name: condition for condition in group.conditions if not condition.ok}
    unfenced = [lost for lost in group.lost if not lost.fenced]
    asked = next((w for w in (facts.ocfs2.waits if facts.ocfs2 else ()) if w.fs == group.fs and w.do), None)
    lines: list[tuple[str, str]] = []
    if group.state == "stopped" and (unfenced or failing.keys() & {"ring", "quorum"} or asked):
        lost = {lost.number for lost in group.lost}
        here = " ".join(member.name for member in group.members if member.number not in lost)
        cause, lines = _why_stopped(facts, group, failing)
        head = f"{name} on {here or 'no remaining node'}: {cause}"
        if asked and asked.do and ("do", asked.do) not in lines and not unfenced:
            lines.append(("do", asked.do))
        return Finding(_stopped(facts), head, group.stopped_for, (*lines, *_since(facts, group)), group=group.fs)
    verdict = Verdict.ACTION if asked else Verdict.CHANGING
    waiting = blocked(facts, group)
    if asked:
        lines = [("why", asked.why), ("do", asked.do or "")]
    seconds = group.stopped_for if group.stopped_for is not None else asked.seconds if asked else None
    if group.state != "running":
        what = {"joining": "this node is joining", "leaving": "this node is leaving", "starting": "it is starting"}
        head = f"{name}: {what.get(group.state, 'it is stopped')}"
        if waiting and not asked:  # otherwise the next line says it
            head += f", and waits for {waiting}"
        return Finding(verdict, head, seconds, tuple(lines), group=group.fs)
    if group.queue:
        joiner = group.queue[0]
        head = f"{name}: {joiner.name} waits to join, for {joiner.why}"
        return Finding(verdict, head, joiner.seconds, tuple(lines), group=group.fs)
    return Finding(verdict, f"{name}: {asked.what}", seconds, tuple(lines), group=group.fs) if asked else None


def _stopped(facts: Facts) -> Verdict:
    return Verdict.FROZEN if facts.ocfs2 and facts.ocfs2.freezes else Verdict.STOPPED


def _why_stopped(facts: Facts, group: Group, failing: Mapping[str, Condition]) -> tuple[str, list[tuple[str, str]]]:
    """Why a group is stopped: the first line, and the lines below it."""
    engine = facts.ocfs2.engine if facts.ocfs2 else None
    unfenced = [lost for lost in group.lost if not lost.fenced]
    names = listed([lost.name for lost in unfenced])
    if engine and not engine.up:
        return NO_ENGINE, [("why", engine.reason or "reason unknown"), ("do", engine.do or START_ENGINE)]
    if "quorum" in failing:
        # In a minority partition all other nodes look failed. Fencing them would power off the healthy side.
        why = [("why", f"{names} may still be running with quorum: do not power any node off")] if unfenced else []
        return failing["quorum"].why or "no quorum", [*why, ("do", (engine and engine.do) or QUORUM_ADVICE)]
    if unfenced:
        state = "has failed and is" if len(unfenced) == 1 else "have failed and are"
        return f"{names} {state} not yet fenced", [x for life in unfenced for x in _lost_lines(facts, life)]
    waiting = blocked(facts, group) or "its recovery"
    whys = [condition.why or condition.name for condition in failing.values()]
    return f"it waits for {waiting}", [("why", why) for why in whys if why != waiting]


def _since(facts: Facts, group: Group) -> Iterator[tuple[str, str]]:
    """When the group stopped, and what that means for I/O."""
    report = facts.ocfs2
    if report is None:
        return
    if group.stopped_for is not None:
        yield ("at", moment_before(report.made, group.stopped_for))
    if report.freezes:
        yield ("now", "anything that needs a new lock waits, including umount")
    else:
        unsafe = report.engine.quorate and any(not lost.fenced for lost in group.lost)
        fence = "; only fencing stops a failed node from writing" if unsafe else ""
        yield ("but", f"nothing is frozen: its members keep writing{fence}")


def _lost_lines(facts: Facts, lost: Lost, *, unseen: bool = False) -> list[tuple[str, str]]:
    """Why a failed node is not fenced yet, and what to do. An `unseen` node may be running without the daemon."""
    if lost.held:
        return [("why", lost.held), ("do", lost.do or "nothing yet")]
    if facts.ocfs2 and not facts.ocfs2.engine.quorate:
        # Nothing starts, so nobody needs a fence yet.
        return [("why", "fencing waits for quorum")]
    off = facts.setup.switch_off(lost.name, unseen=unseen)
    if facts.ocfs2 is None or not facts.ocfs2.fencing.alone:
        return [("why", f"fencing is manual: an operator must confirm that {lost.name} is off"), ("do", off)]
    attempt = f"{facts.ocfs2.fencing.attempt} for {lost.name}" + (f" on {lost.by}" if lost.by else "")
    if lost.last_error is None:
        state = f"attempt {lost.attempts} is in progress" if lost.attempts else "the first attempt is due"
        return [("why", f"{attempt}: {state}"), ("do", "nothing yet: fencing is in progress")]
    coming = "" if lost.next_try is None else f"; next attempt in {until(lost.next_try)}"
    why = f'{attempt}: attempt {lost.attempts} failed, "{lost.last_error}"{coming}'
    return [("why", why), ("do", off)]


def unseen_findings(facts: Facts) -> Iterator[Finding]:
    """Nodes that have not been seen since startup; or why joins are blocked, in which case nobody is fenced."""
    if facts.ocfs2 and (bar := facts.ocfs2.barred):
        how = Verdict.ACTION if bar.lasting else Verdict.CHANGING
        yield Finding(how, f"no lockspace can be joined: {bar.why}", bar.seconds)
        return
    reported = {lost.number for group in facts.groups if group.state == "stopped" for lost in group.lost}
    for lost in facts.ocfs2.unfenced if facts.ocfs2 else ():
        if not lost.fenced and not lost.deferred and lost.number not in reported:
            lines = _lost_lines(facts, lost, unseen=True)
            by_hand = lost.do or any("fence ack" in text for _, text in lines)
            verdict = Verdict.ACTION if by_hand else Verdict.CHANGING
            head = f"{lost.name} has not been seen since startup and may still write: the first mounts wait"
            yield Finding(verdict, head, lines=tuple(lines), node=lost.number)
