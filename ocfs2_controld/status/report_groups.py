"""The mount groups in ocfs2_controld's report."""

from collections.abc import Iterable
from typing import Final, Literal, TypeAlias

from libo2cb.status.reason import GROUP_CHANGING, Reason, waiting
from libo2cb.status.schema import (
    Change,
    Condition,
    ForgottenCondition,
    Group,
    Holder,
    Joiner,
    Member,
)
from ocfs2_controld.core import driver
from ocfs2_controld.core.filesystem import Local, Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.status import reasons
from ocfs2_controld.status.facts import Facts
from ocfs2_controld.status.reasons import name_of, one_per_node, unfenced
from ocfs2_controld.status.report_nodes import life_text, lost_node
from protocol.group import Group as TableGroup
from protocol.group import Phase
from protocol.identity import Life

MemberPhase: TypeAlias = Literal["running", "stopping", "stopped", "started", "away"]
GroupState: TypeAlias = Literal["joining", "running", "stopped", "starting", "leaving"]

_CONDITIONS: Final[dict[str, Literal["ring", "quorum", "fencing", "stopped", "locks"]]] = {
    "ring": "ring",
    "quorum": "quorum",
    "fencing": "fencing",
    "stopped": "stopped",
    "locks": "locks",
}
"""The START conditions that the schema knows. A kernel error is not one of them, and appears in waits_for."""
_NO_CHANGE_ID: Final = "----"
"""Placeholder for the id of a membership change that has none yet."""


def groups(state: State, now: float, facts: Facts) -> tuple[Group, ...]:
    """Describe all mount groups of the cluster, by label."""
    table = state.table.groups if state.table is not None else {}
    found = [_group(state, fs, now, facts) for fs in {*table, *state.locals}]
    return tuple(sorted(found, key=lambda g: (g.label, g.fs)))


def _group(state: State, fs: str, now: float, facts: Facts) -> Group:
    g, local = state.group(fs), state.locals.get(fs)
    how = _state(state, fs, g, local)
    running = how == "running"
    stopped_at = None if local is None or running else local.stopped_at
    conditions = () if running else reasons.conditions(state, fs, now)
    forgotten = (ForgottenCondition(ok=not c.reason, why=_why(c.reason)) for c in conditions if c.name == "forgotten")
    reason = None if running else _waits_for(state, fs, now, local)
    return Group(
        fs=fs,
        label=local.label if local else "",
        device=(local.path or None) if local else None,
        here=local is not None,
        state=how,
        members=tuple(_member(state, g, x, local) for x in sorted({*g.members})),
        lost=tuple(lost_node(state, x, now, facts) for x in one_per_node((*g.lost, *unfenced(state, g.lost)))),
        mount_points=local.mount_points if local else (),
        holders=_holders(state, fs),
        change=_change(state, g),
        conditions=_conditions(conditions),
        forgotten=next(forgotten, None),
        stopped_for=None if stopped_at is None else max(0.0, now - stopped_at),
        waits_for=_why(reason),
        code=reason.code if reason else None,
        queue=_queue(state, fs, now, facts),
        links=tuple(sorted(local.links)) if local else (),
    )


def _state(state: State, fs: str, g: TableGroup, local: Local | None) -> GroupState:
    if local is None:
        match g.phase:
            case Phase.RUN | Phase.LOCK:
                return "running"
            case Phase.START | Phase.RECOVER if g.answers:
                return "starting"
            case _:
                return "stopped"
    if local.usage in (Usage.RELEASING, Usage.LEAVING) or (local.usage is Usage.IDLE and local.region):
        return "leaving"
    if local.usage in (Usage.JOINING, Usage.WITHDRAWING):
        return "joining"
    if not local.running:
        return "stopped"
    starts = g.phase in (Phase.START, Phase.RECOVER) and local.started == g.start
    return "starting" if starts and state.group(fs).members != g.answers else "running"


def _member(state: State, g: TableGroup, life: Life, local: Local | None) -> Member:
    return Member(
        name=name_of(state, life), number=life.node, life=life_text(life), phase=_member_phase(state, g, life, local)
    )


def _member_phase(state: State, g: TableGroup, life: Life, local: Local | None) -> MemberPhase:
    if life in g.away or life.node in state.away:
        return "away"
    if life == state.me and local is not None and not local.running:
        return "stopped"
    match g.phase:
        case Phase.STOP:
            return "stopped" if life in g.answers else "stopping"
        case Phase.START | Phase.RECOVER if life in g.answers:
            return "started"
        case Phase.START:
            return "stopped"
        case Phase.RECOVER:
            return "stopped" if _has_stopped(state, g, life) else "stopping"
        case _:
            return "running"


def _has_stopped(state: State, g: TableGroup, life: Life) -> bool:
    """Whether a member has stopped for recovery, as shown by its state exchange (sent after its STOPs) or Stopped."""
    if state.channel.change is not None:
        return life.node in state.present and life not in g.unstopped
    return any(m.node == life.node for m in state.channel.statements)


def _holders(state: State, fs: str) -> tuple[Holder, ...]:
    services = state.driver.services(state, fs).items()
    return tuple(Holder(service=name, pid=s.pid or None, program=s.program or None) for name, s in sorted(services))


def _sorted_names(state: State, lives: Iterable[Life]) -> tuple[str, ...]:
    return tuple(name_of(state, x) for x in sorted(lives))


def _change(state: State, g: TableGroup) -> Change | None:
    members, answers = set(g.members), set(g.answers)
    if g.phase in (Phase.RUN, Phase.LOCK):
        return None
    stopped, missing, start, start_owing = members, set[Life](), set[Life](), set[Life]()
    if g.phase is Phase.STOP:
        stopped, missing = answers & members, members - answers
    else:
        if g.phase is Phase.RECOVER:
            missing = {x for x in members if x in g.away or not _has_stopped(state, g, x)}
            stopped = members - missing
        if answers:
            start, start_owing = answers, members - answers
    return Change(
        id=state.channel.change or _NO_CHANGE_ID,
        stopped=_sorted_names(state, stopped),
        owing=_sorted_names(state, missing),
        start=_sorted_names(state, start),
        start_owing=_sorted_names(state, start_owing),
        finished=False,
    )


def _conditions(conditions: Iterable[driver.Condition]) -> tuple[Condition, ...]:
    return tuple(
        Condition(name=_CONDITIONS[c.name], ok=not c.reason, why=_why(c.reason))
        for c in conditions
        if c.name in _CONDITIONS
    )


def _why(reason: Reason | None) -> str | None:
    return (reason.why or None) if reason else None


def _waits_for(state: State, fs: str, now: float, local: Local | None) -> Reason | None:
    if local is None:
        return reasons.group_wait(state, fs, now)
    if local.usage is Usage.RELEASING:
        user = state.driver.device_user(state, fs) or "its user is not known"
        return reasons.device_wait(state, fs).worded(f"the device, which is still in use: {user}")
    if local.usage is Usage.LEAVING:
        return reasons.leave_wait(state, fs, now)
    if local.usage in (Usage.JOINING, Usage.WITHDRAWING):
        return reasons.mount_wait(state, fs, now)
    return reasons.start_wait(state, fs, now)


def _queue(state: State, fs: str, now: float, facts: Facts) -> tuple[Joiner, ...]:
    g, local = state.group(fs), state.local(fs)
    lives = [*((g.joiner,) if g.joiner is not None else ()), *g.queue]
    deadline = state.driver.mount_deadline(state, fs)
    mine = local.usage in (Usage.JOINING, Usage.WITHDRAWING) or deadline is not None
    if mine and state.me not in lives:
        lives.append(state.me)
    found = []
    for life in lives:
        if life == state.me:
            seconds, reason = now - local.since, reasons.mount_wait(state, fs, now)
            gives_up = None if deadline is None else max(0.0, deadline - now)
        else:
            seconds, gives_up = now - facts.joiners.get((fs, life), now), None
            reason = reasons.group_wait(state, fs, now) or waiting(GROUP_CHANGING, "its turn to join")
            if g.joiner is not None and g.joiner != life:
                reason = reason.worded(f"{name_of(state, g.joiner)}, which joins first")
        found.append(
            Joiner(
                name=name_of(state, life),
                number=life.node,
                life=life_text(life),
                seconds=max(0.0, seconds),
                why=reason.why,
                code=reason.code,
                gives_up=gives_up,
            )
        )
    return tuple(found)
