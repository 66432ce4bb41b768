"""Decides which mails a node sends: a state machine, from samples of status to mails. Pure.

Each subject has an alarm: status as a whole, each limit of each volume, and each failed node. An alarm gives one mail
when it is raised, and one when it has been calm for a while. If it returns within a day, it has to be calm for an hour,
so a fault that comes and goes gives four mails, and never more than two in an hour after those.

ctl/mail.py takes the samples, keeps the state, and sends the mails.
"""

from collections.abc import Iterable, Mapping
from dataclasses import field, replace
from typing import Final

from libo2cb.human import DAY, HOUR, MINUTE, clean
from libo2cb.status import screens
from libo2cb.status.causes import causes
from libo2cb.status.facts import Facts, Space
from libo2cb.status.finding import SEVERITY, Finding, Verdict
from libo2cb.status.findings_space import filling_up
from libo2cb.status.redundancy import NodeState, node_states
from protocol.frozen import frozen

TROUBLE_SECONDS: Final = 2 * MINUTE
"""For this long status has to be other than OK."""
BOOT_SECONDS: Final = 8 * MINUTE
"""The time that a boot has for its first OK, before those minutes begin. The network and the array can be slow."""
FURTHER_SECONDS: Final = 15 * MINUTE
"""A finding that follows a mail sooner counts as part of the same event, unless it is worse or lasts an hour."""
CALM_SECONDS: Final = 2 * MINUTE
RELAPSE_SECONDS: Final = DAY
CALM_AFTER_RELAPSE_SECONDS: Final = HOUR
LIMITS: Final = (85, 95)
"""In percent of a volume."""
MARGIN: Final = 2
"""A volume has to fall this far below a limit to be calm."""


@frozen
class Mail:
    """One mail. Its subject lacks the node's name."""

    subject: str
    lines: tuple[str, ...]


@frozen
class Alarm:
    """The state of one subject. All times are seconds since the boot.

    Attributes:
        raised: a mail has told of it, and none has said that it is over.
        calm_since: while it is raised, since when its cause has been gone.
        ended: when it was last over.
        relapsed: it was raised soon after that.
    """

    raised: bool = False
    calm_since: float | None = None
    ended: float | None = None
    relapsed: bool = False

    def raise_at(self, now: float) -> "Alarm":
        """Return the alarm after its cause has been seen."""
        if self.raised:
            return replace(self, calm_since=None)
        return Alarm(raised=True, relapsed=self.ended is not None and now - self.ended < RELAPSE_SECONDS)

    def calm_at(self, now: float) -> "Alarm":
        """Return the alarm after its cause has been seen to be gone."""
        if not self.raised:
            return self
        since = now if self.calm_since is None else self.calm_since
        if now - since >= (CALM_AFTER_RELAPSE_SECONDS if self.relapsed else CALM_SECONDS):
            return Alarm(ended=now)
        return replace(self, calm_since=since)

    def disturbed(self) -> "Alarm":
        """Return the alarm after a sample that is not calm, and does not raise it either."""
        return replace(self, calm_since=None)

    def after_reboot(self) -> "Alarm":
        """Return the alarm without the times of an earlier boot."""
        return replace(self, calm_since=None, ended=None if self.ended is None else 0.0)


@frozen
class State:
    """What a node remembers between two samples. It changes only if something happens.

    Attributes:
        boot: the id of the boot in which its times count.
        was_ok: status has been OK in that boot.
        bad_since: since when status has not been OK.
        findings: since when each present finding has been seen.
        told: the findings that the mails of the present trouble have covered.
        told_at: when the last of those was sent; None if status has been OK since.
        told_verdict: the most severe one in those mails.
        volumes: the alarms by limit and volume.
        failure: identifies the last failure that has been seen.
        nodes: the alarms by the name of a failed node.
    """

    boot: str = ""
    was_ok: bool = False
    status: Alarm = field(default_factory=Alarm)
    bad_since: float | None = None
    findings: Mapping[str, float] = field(default_factory=dict)
    told: tuple[str, ...] = ()
    told_at: float | None = None
    told_verdict: Verdict = Verdict.OK
    volumes: Mapping[str, Alarm] = field(default_factory=dict)
    failure: str = ""
    nodes: Mapping[str, Alarm] = field(default_factory=dict)


def step(state: State, facts: Facts, boot: str, now: float) -> tuple[State, list[Mail]]:
    """Return the state after a sample of status, and the mails to send. `now` is in seconds since the boot."""
    if boot != state.boot:
        state = _after_reboot(state, boot)
    state, about_nodes = _step_nodes(state, facts, now)
    state, about_status = _step_status(state, facts, now)
    state, about_volumes = _step_volumes(state, facts, now)
    return state, [*about_nodes, *about_status, *about_volumes]


def _after_reboot(state: State, boot: str) -> State:
    return State(
        boot,
        status=state.status.after_reboot(),
        told=state.told,
        told_verdict=state.told_verdict,
        volumes={key: alarm.after_reboot() for key, alarm in state.volumes.items()},
        nodes={name: alarm.after_reboot() for name, alarm in state.nodes.items()},
    )


def _step_status(state: State, facts: Facts, now: float) -> tuple[State, list[Mail]]:
    found = screens.shown_findings(facts)
    if not found:
        return _step_ok(state, facts, now)
    if not state.was_ok and now < BOOT_SECONDS:
        return state, []
    bad_since = now if state.bad_since is None else state.bad_since
    seen = {key: state.findings.get(key, now) for key in map(_key, found)}
    state = replace(state, status=state.status.disturbed(), bad_since=bad_since, findings=seen)
    if state.status.raised:
        found_new = [it for it in found if _is_news(state, it, now)]
    else:
        found_new = list(found) if now - bad_since >= TROUBLE_SECONDS else []
    if not found_new:
        return state, []
    state = replace(
        state,
        status=state.status.raise_at(now),
        told=tuple(sorted({*state.told, *seen})),
        told_at=now,
        told_verdict=min(state.told_verdict, found[0].verdict, key=SEVERITY.index),
    )
    worst = causes(facts, found_new)[0]
    return state, [_with_status(f"{screens.verdict_word(worst.verdict)}: {worst.head}", facts)]


def _step_ok(state: State, facts: Facts, now: float) -> tuple[State, list[Mail]]:
    state = replace(state, was_ok=True, bad_since=None, findings={}, told_at=None)
    may_still_be_full = bool(facts.unmeasured) and any(key.startswith("volume_full ") for key in state.told)
    alarm = state.status if may_still_be_full else state.status.calm_at(now)
    if alarm.raised or not state.status.raised:
        return replace(state, status=alarm), []
    state = replace(state, status=alarm, told=(), told_verdict=Verdict.OK)
    return state, [_with_status("the trouble is over", facts)]


def _key(finding: Finding) -> str:
    return clean(f"{finding.code} {finding.group} {finding.node}")


def _is_news(state: State, finding: Finding, now: float) -> bool:
    """Whether a finding needs a mail although there has been one. A fault that stays for days must hide no other."""
    began = state.findings[_key(finding)]
    if _key(finding) in state.told or now - began < TROUBLE_SECONDS:
        return False
    is_worse = SEVERITY.index(finding.verdict) < SEVERITY.index(state.told_verdict)
    is_another_event = state.told_at is None or began - state.told_at >= FURTHER_SECONDS
    return is_worse or is_another_event or now - began >= HOUR


def _step_volumes(state: State, facts: Facts, now: float) -> tuple[State, list[Mail]]:
    """A volume that is not mounted, or has not answered, keeps its alarms as they are."""
    alarms, mails = dict(state.volumes), []
    for space in facts.spaces:
        passed, left = [], []
        for limit in LIMITS:
            key = clean(f"{limit} {space.lockspace or space.mount_point}")  # JSON cannot hold every name
            before = alarms.pop(key, Alarm())
            if space.waiver:
                continue
            after = _judge_limit(before, space, limit, now)
            if after != Alarm():
                alarms[key] = after
            if after.raised and not before.raised:
                passed.append(limit)
            elif before.raised and not after.raised:
                left.append(limit)
        if passed:
            finding = filling_up(facts, space)
            mails.append(Mail(finding.head, (finding.head, *screens.details_of(finding))))
        elif left:
            subject = f"{space.mount_point} is below {min(left)} % again"
            mails.append(Mail(subject, (filling_up(facts, space).head,)))
    return replace(state, volumes=alarms), mails


def _judge_limit(alarm: Alarm, space: Space, limit: int, now: float) -> Alarm:
    if space.percent >= limit:
        return alarm.raise_at(now)
    return alarm.calm_at(now) if space.percent < limit - MARGIN else alarm.disturbed()


def _step_nodes(state: State, facts: Facts, now: float) -> tuple[State, list[Mail]]:
    if facts.ocfs2 is None:
        return state, []
    alarms, mails, failure = dict(state.nodes), [], state.failure
    if death := facts.ocfs2.last_death:
        # Its time would not do, because that moves with the clock.
        failure = f"{facts.ocfs2.incarnation} {death.node} {death.stopped_for}"
        if failure != state.failure:
            before = alarms.get(death.node, Alarm())
            alarms[death.node] = before.raise_at(now)
            if not before.raised:
                mails.append(_with_status(f"{death.node} has failed, and has been fenced", facts, _advice(death.node)))
    states = node_states(facts)
    for name, before in alarms.items():
        alarms[name] = before.calm_at(now) if states.get(name) is NodeState.ONLINE else before.disturbed()
        if before.raised and not alarms[name].raised:
            mails.append(_with_status(f"{name} is back", facts))
    return replace(state, failure=failure, nodes=alarms), mails


def _advice(node: str) -> tuple[str, ...]:
    return (
        f"  why  {node} left the cluster without unmounting, or hung the others; ocfs2_ctl history shows what happened",
        f"  do   boot {node} unless it does that by itself, and look for the cause there: journalctl -b -1",
    )


def _with_status(subject: str, facts: Facts, advice: Iterable[str] = ()) -> Mail:
    return Mail(subject, (subject, *advice, "", "ocfs2_ctl status shows:", "", *screens.status(facts)))
