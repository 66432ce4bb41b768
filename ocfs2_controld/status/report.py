"""Builds ocfs2_controld's reply to REPORT from the state and a few facts that the event loop supplies."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final, Literal, TypeAlias

from libo2cb.drivers import traits
from libo2cb.engine.advice import critical_nodes
from libo2cb.fence.methods import METHODS
from libo2cb.status.process import DaemonRun
from libo2cb.status.schema import (
    Admission,
    Change,
    Condition,
    EngineState,
    ForgottenCondition,
    Group,
    Holder,
    JoinBar,
    Joiner,
    LastDeath,
    ListedNode,
    Lost,
    Member,
    Ocfs2Report,
    PeerDaemon,
    RefusedJoin,
    Wait,
    utc_text,
)
from ocfs2_controld.core import driver
from ocfs2_controld.core.cluster import FencePhase
from ocfs2_controld.core.events import NOT_CHECKED
from ocfs2_controld.core.filesystem import Local, Usage
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.state import State
from ocfs2_controld.core.votes import votes_lowered
from ocfs2_controld.status import reasons, remedies
from ocfs2_controld.status.fencing import deferred_notes, fence_delay, is_deferred
from ocfs2_controld.status.reasons import name_of, node_name, one_per_node, unfenced, who_fences
from ocfs2_controld.status.waits import waits
from protocol.group import MINOR, Phase
from protocol.group import Group as TableGroup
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


@dataclass(frozen=True, slots=True)
class Facts:
    """What the report needs beyond the state machine's state.

    Attributes:
        process: this run of the daemon.
        driver: the kernel driver.
        made: when the report is made, seconds since the epoch.
        signals: how often each signal was refused.
        violations: counts of protocol violations by connections, by kind.
        daemons: by node, when the current run of its daemon was first seen, on the state machine's clock.
        joiners: by filesystem and boot, when the join request was first seen, on the same clock.
        failures: by boot, how often its fence has failed, as announced to all nodes.
        notes: warnings about this kernel, for the operator.
        blocked_since: since when joins are blocked, on the same clock; None while they are not.
        fence_method: fencing.kind. The state machine knows all automatic methods as a command.
    """

    process: DaemonRun
    driver: str
    made: float
    signals: Mapping[str, int] = field(default_factory=dict)
    violations: Mapping[str, int] = field(default_factory=dict)
    daemons: Mapping[int, float] = field(default_factory=dict)
    joiners: Mapping[tuple[str, Life], float] = field(default_factory=dict)
    failures: Mapping[Life, int] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
    blocked_since: float | None = None
    fence_method: str = ""


def build(state: State, now: float, facts: Facts) -> Ocfs2Report:
    """Build the report.

    Args:
        state: the state machine's state.
        now: the time on the state machine's clock.
        facts: what the event loop adds.
    """
    engine = state.engine
    return Ocfs2Report(
        **facts.process.named(facts.made),
        ready=state.ready,
        reason=None if state.ready else reasons.why_not_ready(state) or "it has just started",
        cluster=engine.cluster or None,
        local=engine.local or None,
        local_name=engine.name(engine.local) if engine.local else None,
        engine=_engine(state),
        waits=_waits(state, now),
        signals_refused=dict(facts.signals),
        violations=_violations(state, facts),
        notes=(*facts.notes, *state.driver.warnings(state), *deferred_notes(state, now)),
        driver=facts.driver,
        freezes=traits(facts.driver).stop_freezes,
        fencing=METHODS[facts.fence_method or state.settings.fencing.name.lower()].description,
        o2cb=state.locks.connected,
        votes_lowered=votes_lowered(state),
        survives_corosync_restart=_survives_restart(state),
        groups=_groups(state, now, facts),
        nodes=_peers(state, now, facts),
        unfenced=tuple(_lost(state, x, now, facts) for x in one_per_node(state.table.unseen if state.table else ())),
        last_death=_last_death(state, now, facts),
        live_regions=sum(local.region for local in state.locals.values()),
        barred=_join_block(state, 0.0 if facts.blocked_since is None else now - facts.blocked_since),
        admissions=tuple(_admission(state, x.fs, x.deadline, now) for x in state.driver.pending_mounts(state)),
        refused_joins=tuple(
            RefusedJoin(
                lockspace=x.fs,
                errno=x.errno,
                why=x.why,
                do=x.do or None,
                ago=now - x.at,
                at=utc_text(facts.made - now + x.at),
            )
            for x in reversed(state.driver.refused_joins(state))
        ),
    )


def _join_block(state: State, seconds: float) -> JoinBar | None:
    if state.join_block is None or state.join_block.why == NOT_CHECKED:  # status already shows that corosync is down
        return None
    lasting = state.join_block.confirmed or seconds >= state.settings.report_after
    return JoinBar(why=state.join_block.why, seconds=seconds, lasting=lasting)


def _admission(state: State, fs: str, deadline: float, now: float) -> Admission:
    why, do = reasons.admission_wait(state, fs, now), remedies.for_group(state, fs, now)
    return Admission(fs=fs, why=why, do=do or None, gives_up=max(0.0, deadline - now))


def _survives_restart(state: State) -> bool:
    """Whether the fence is held here and on every peer. A peer that is absent for now may be restarting too."""
    members = {x.node for g in state.table.groups.values() for x in (*g.members, *g.lost)} if state.table else set()
    older = state.fencing.older_peers & (state.engine.members | members)
    return bool(state.settings.restart_seconds) and state.table is not None and not older


def life_text(life: Life) -> str:
    """Format a boot for reports, unabbreviated because an operator's acknowledgement repeats it."""
    return f"{life.node}/{life.boot}"


def _engine(state: State) -> EngineState:
    engine = state.engine
    numbers = {n.number for n in engine.nodes}
    critical = critical_nodes(engine.votes, engine.members if engine.quorate else (), numbers, two_node=engine.two_node)
    return EngineState(
        up=engine.up,
        ring=str(engine.ring) if engine.ring else None,
        quorate=engine.quorate,
        votes=f"{len(numbers & engine.members)}/{len(numbers)}" if numbers else None,
        members=tuple(sorted(engine.members)),
        reason=None if engine.up else engine.why or None,
        do=remedies.for_engine(state) or None,
        nodelist=tuple(
            ListedNode(name=n.name, number=n.number, address=n.address, critical=n.number in critical)
            for n in engine.nodes
        ),
    )


def _waits(state: State, now: float) -> tuple[Wait, ...]:
    found = [w for w in waits(state, now) if now - w.since >= state.settings.report_after]
    return tuple(
        Wait(
            what=w.what,
            seconds=now - w.since,
            why=w.why or "no reason known",
            do=w.do or None,
            fs=w.fs or None,
            node=w.node or None,
        )
        for w in sorted(found, key=lambda w: (w.since, w.what))
    )


def _violations(state: State, facts: Facts) -> dict[str, int]:
    own = {
        "protocol": state.counts.get("violations", 0),
        "surprise": state.counts.get("surprises", 0),
        "kernel_refusal": state.counts.get("kernel_refusals", 0),
    }
    return {kind: count for kind, count in {**facts.violations, **own}.items() if count}


def _groups(state: State, now: float, facts: Facts) -> tuple[Group, ...]:
    table = state.table.groups if state.table is not None else {}
    groups = [_group(state, fs, now, facts) for fs in {*table, *state.locals}]
    return tuple(sorted(groups, key=lambda g: (g.label, g.fs)))


def _group(state: State, fs: str, now: float, facts: Facts) -> Group:
    g, local = state.group(fs), state.locals.get(fs)
    how = _state(state, fs, g, local)
    running = how == "running"
    stopped_at = None if local is None or running else local.stopped_at
    conditions = () if running else reasons.conditions(state, fs, now)
    forgotten = (ForgottenCondition(ok=c.ok, why=c.why or None) for c in conditions if c.name == "forgotten")
    return Group(
        fs=fs,
        label=local.label if local else "",
        device=(local.path or None) if local else None,
        here=local is not None,
        state=how,
        members=tuple(_member(state, g, x, local) for x in sorted({*g.members})),
        lost=tuple(_lost(state, x, now, facts) for x in one_per_node((*g.lost, *unfenced(state, g.lost)))),
        mount_points=local.mount_points if local else (),
        holders=_holders(state, fs),
        change=_change(state, g),
        conditions=_conditions(conditions),
        forgotten=next(forgotten, None),
        stopped_for=None if stopped_at is None else max(0.0, now - stopped_at),
        waits_for=None if running else _waits_for(state, fs, now, local) or None,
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
        Condition(name=_CONDITIONS[c.name], ok=c.ok, why=c.why or None) for c in conditions if c.name in _CONDITIONS
    )


def _waits_for(state: State, fs: str, now: float, local: Local | None) -> str:
    if local is None:
        return reasons.group_wait(state, fs, now)
    if local.usage is Usage.RELEASING:
        return f"the device, which is still in use: {state.driver.device_user(state, fs) or 'its user is not known'}"
    if local.usage is Usage.LEAVING:
        return reasons.exchange_wait(state) or (local.refusal[2] if local.refusal else "its own leave")
    if local.usage in (Usage.JOINING, Usage.WITHDRAWING):
        return reasons.why_mount_waits(state, fs, now)
    return reasons.group_wait(state, fs, now) or local.stop_cause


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
            seconds, why = now - local.since, reasons.why_mount_waits(state, fs, now)
            gives_up = None if deadline is None else max(0.0, deadline - now)
        else:
            seconds, gives_up = now - facts.joiners.get((fs, life), now), None
            wait = reasons.group_wait(state, fs, now)
            first = g.joiner if g.joiner not in (None, life) else None
            why = f"{name_of(state, first)}, which joins first" if first else wait or "its turn to join"
        found.append(
            Joiner(
                name=name_of(state, life),
                number=life.node,
                life=life_text(life),
                seconds=max(0.0, seconds),
                why=why,
                gives_up=gives_up,
            )
        )
    return tuple(found)


def _lost(state: State, life: Life, now: float, facts: Facts) -> Lost:
    fence, table = state.fences.get(life), state.table
    device = state.settings.fencing is not FencingKind.MANUAL
    actor = who_fences(state, life) if device and state.has_quorum else 0
    attempts, error, due = 0, None, None
    if device and fence is not None:
        attempts = fence.attempts
        error = fence.text if fence.phase is FencePhase.FAILED else None
        due = max(0.0, fence.due - now) if fence.phase in (FencePhase.FAILED, FencePhase.WAITING) else None
    elif actor and table is not None:
        # Another node is fencing. All nodes learn that an attempt began or failed, but not why.
        failures, acts = facts.failures.get(life, 0), life in table.begun
        attempts = failures + acts
        error = f"see the log of {state.engine.name(actor)}" if failures and not acts else None
    fenced = table is not None and life in table.fenced
    hold = None if fenced else fence_delay(state, life, now)
    return Lost(
        name=name_of(state, life),
        number=life.node,
        life=life_text(life),
        fenced=fenced,
        by=state.engine.name(actor) if actor else None,
        attempts=attempts,
        last_error=error,
        next_try=due,
        deferred=is_deferred(state, life, now),
        held=hold.why if hold else None,
        do=(hold.do or None) if hold else None,
    )


def _peers(state: State, now: float, facts: Facts) -> tuple[PeerDaemon, ...]:
    numbers = sorted({n.number for n in state.engine.nodes} | set(state.present) | set(state.away))
    return tuple(_peer(state, number, now, facts) for number in numbers)


def _peer(state: State, number: int, now: float, facts: Facts) -> PeerDaemon:
    """Describe a peer. Its uptime is at least the time since we first saw it, which limits errors from clock skew."""
    mine = number == state.engine.local
    here = state.present.get(number)
    away = state.away.get(number)
    on_channel = any(m.node == number for m in state.channel.members)
    since = away if away is not None else state.engine.gone_at.get(number)
    up: float | None = None
    if mine:
        up = facts.made - facts.process.started
    elif away is None and here is not None and (on_channel or state.channel.change is not None):
        up = max(now - facts.daemons.get(number, now), facts.made - here.started if here.started else 0.0)
    in_groups = state.table is not None and any(x.node == number for g in state.table.groups.values() for x in g.away)
    return PeerDaemon(
        name=node_name(state, number),
        number=number,
        life=life_text(state.me) if mine else life_text(here.life) if here is not None else None,
        version=facts.process.version if mine else (here.program or None) if here is not None else None,
        earlier_release=here is not None and here.minor < MINOR,
        up=None if up is None else max(0.0, up),
        up_at_least=up is not None and not mine and here is not None and not here.started,
        away=None if since is None or up is not None else max(0.0, now - since),
        fenced_in=max(0.0, away + state.settings.grace_seconds - now) if away is not None and in_groups else None,
    )


def _last_death(state: State, now: float, facts: Facts) -> LastDeath | None:
    if state.last_death is None:
        return None
    life, at, stopped_for = state.last_death
    if stopped_for is None:
        return None
    ago = max(0.0, now - at)
    return LastDeath(node=name_of(state, life), ago=ago, at=utc_text(facts.made - ago), stopped_for=stopped_for)
