"""Builds o2cb_controld's reply to REPORT from the state and a few facts that the event loop supplies."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Literal

from libo2cb.drivers import traits
from libo2cb.engine.advice import quorum_advice
from libo2cb.engine.port import Cut
from libo2cb.kernel.o2cb.port import NodeEntry
from libo2cb.status.process import DaemonRun, reported_wait
from libo2cb.status.reason import STARTING, Reason, action
from libo2cb.status.schema import (
    CutLink,
    Detours,
    EngineState,
    Identity,
    ListedNode,
    LockRequest,
    O2cbReport,
    TreeNode,
    Wait,
)
from libo2cb.status.schema_heartbeat import Heartbeat
from libo2cb.wording import shown
from o2cb_controld.state import State
from o2cb_controld.status.reasons import describe_change, describe_request, queue_reason, why_not_ready
from o2cb_controld.status.waits import current_waits
from o2cb_controld.topology import ORPHANS, Conflict, Difference, Nothing, invalid_nodes
from protocol.identity import NodeIdentity

Tree = Literal["ok", "missing", "incomplete", "differs", "unwanted", "unfit"]


@dataclass(frozen=True, slots=True)
class Facts:
    """What the report needs beyond the state machine's state.

    Attributes:
        process: this run of the daemon.
        made: when the report is made, seconds since the epoch.
        links: regions by node name, as the kernel shows them now.
        uses: what would keep the daemon from exiting now.
        peers: display names by connection id, such as "ocfs2_controld pid 4711".
        violations: counts of protocol violations by connections, by kind.
        silent: a kernel call that hangs, and for how many seconds; None if there is none.
        cuts: failures of the corosync link that the DLM uses, each with when it was first seen, on the clock of `now`.
        heartbeat: the last reading of the disk heartbeat and the time-outs.
        detours: the DLM's ways over a second link.
    """

    process: DaemonRun
    made: float
    links: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    uses: tuple[str, ...] = ()
    peers: Mapping[int, str] = field(default_factory=dict)
    violations: Mapping[str, int] = field(default_factory=dict)
    silent: tuple[str, float] | None = None
    cuts: Mapping[Cut, float] = field(default_factory=dict)
    heartbeat: Heartbeat | None = None
    detours: Detours | None = None


def build(state: State, now: float, facts: Facts) -> O2cbReport:
    """Build the report.

    Args:
        state: the state machine's state.
        now: the time on the state machine's clock.
        facts: what the event loop adds.
    """
    engine = state.engine
    members = engine.members or ()
    numbers = {c.number for c in engine.configured}
    difference = state.difference()
    local_name = state.name_of(engine.local) if engine.local else None
    own = {"ordering": state.totals.violations, "surprise": state.totals.surprises}
    violations = {**facts.violations, **{kind: count for kind, count in own.items() if count}}
    return O2cbReport(
        **facts.process.named(facts.made),
        ready=state.ready,
        reason=None if state.ready else state.unready or "it has just started",
        code=None if state.ready else unready.code if (unready := why_not_ready(state)) else STARTING,
        cluster=engine.cluster or None,
        local=engine.local or None,
        local_name=local_name,
        engine=EngineState(
            up=engine.up,
            ring=str(engine.ring) if engine.ring else None,
            quorate=engine.quorate,
            votes=f"{len(numbers.intersection(members))}/{len(numbers)}" if numbers else None,
            members=members,
            reason=engine.reason or None,
            do=_for_engine(state) or None,
            nodelist=tuple(ListedNode(name=n.name, number=n.number, address=n.address) for n in engine.configured),
        ),
        waits=_waits(state, now, facts, difference),
        signals_refused=dict(state.totals.refused_signals),
        violations=violations,
        driver=state.driver,
        nodes=_nodes(state, now, facts, difference),
        requests=tuple(
            LockRequest(
                request=r.request,
                node=_identity(r.identity),
                seconds=_seconds(state, now, describe_request(r)),
                why=r.reason or "it has just been requested",
            )
            for r in state.requests.values()
        ),
        cut_links=tuple(
            CutLink(name=state.name_of(c.node), number=c.node, link=c.link, address=c.address, seconds=now - since)
            for c, since in sorted(facts.cuts.items())
            if c.node in members
        ),
        heartbeat=facts.heartbeat,
        detours=facts.detours,
        staying="; ".join(facts.uses) or None,
        notes=(*engine.notes, *_old_names(state, difference)),
    )


def _old_names(state: State, difference: Difference) -> Iterator[str]:
    """Yield a note for each node that the kernel and its log still know by an old name. This blocks nothing."""
    for number in difference.renamed():
        if (entries := difference.entry(number)) is not None:
            name = shown(state.name_of(number))
            old = shown(entries.name)
            yield f"in this node's kernel and its log {name} is still called {old}, until {name} has nothing mounted"


def _for_engine(state: State) -> str:
    """Return the remedy while corosync is down or inquorate. Quorum is irrelevant with disk heartbeat."""
    engine = state.engine
    if not engine.up:
        return engine.do or state.setup.start_engine
    if engine.quorate or engine.ring is None or traits(state.driver).disk_heartbeat:
        return ""
    return quorum_advice(
        engine.votes, engine.members or (), (c.number for c in engine.configured), state.driver, state.setup.engine
    )


def _waits(state: State, now: float, facts: Facts, difference: Difference) -> tuple[Wait, ...]:
    known = current_waits(state)
    for renamed in difference.renamed():
        known.pop(describe_change(state, renamed, difference.need(renamed)), None)
    waits = []
    for subject, wait in state.waits.items():
        seconds, found = now - wait.since, known.get(subject)
        if found is not None and seconds >= state.report_after:
            waits.append(_wait(subject, seconds, found.after(seconds), found.node))
    if facts.silent is not None:
        why = "the kernel has not returned from this call; all other changes wait behind it"
        waits.append(_wait(*facts.silent, action("kernel_call_hung", why, "see the kernel's log (dmesg)")))
    return tuple(sorted(waits, key=lambda w: -w.seconds))


def _wait(what: str, seconds: float, reason: Reason, node: int = 0) -> Wait:
    return reported_wait(what, seconds, reason, summary=f"{what} waits", node=node)


def _nodes(state: State, now: float, facts: Facts, difference: Difference) -> tuple[TreeNode, ...]:
    members = state.engine.members or ()
    nodes: list[TreeNode] = []
    unawaited = (*difference.renamed(), *difference.renewed())
    configured = {c.number: c for c in state.engine.configured}
    for number in difference.numbers():
        if number == ORPHANS:
            continue
        entries = difference.entry(number)
        wanted = difference.wanted.get(number)
        need = difference.need(number)
        slot = state.slots.get(number)
        waits = isinstance(need, Conflict) or (slot is not None and bool(slot.cause))
        queued = waits and number not in unawaited and not isinstance(need, Nothing)
        there = entries.identity if entries else wanted
        if there is None:
            continue
        node, reason = configured.get(number), queue_reason(state, number, need) if queued else None
        differs = entries is not None and wanted is not None and not difference.exists(wanted)
        nodes.append(
            TreeNode(
                name=node.name if node else state.display_name(there.name),
                number=number,
                address=there.address,
                port=there.port,
                local=number == state.engine.local,
                member=number in members,
                tree=_tree(entries, wanted, difference),
                holders=tuple(sorted(facts.peers.get(c, f"connection {c}") for c, n in state.granted if n == number)),
                links=facts.links.get(there.name, ()),
                queue=f"{describe_change(state, number, need)}: {reason.why}" if reason else None,
                code=reason.code if reason else None,
                why=reason.why if reason else None,
                queue_seconds=_seconds(state, now, describe_change(state, number, need)) if queued else None,
                wanted=_identity(state.with_display_name(wanted)) if differs and wanted else None,
                unreached=node.unreached or None if node else None,
                do=node.do or None if node else None,
            )
        )
    nodes += [_orphan(s) for s in state.entries if s.number == ORPHANS]
    for u in invalid_nodes(state.engine.configured, state.port, state.remedies, state.limits):
        address = next(c.address for c in state.engine.configured if c.number == u.number)
        nodes.append(
            TreeNode(
                name=u.name,
                number=u.number,
                address=address,
                port=state.port,
                local=u.number == state.engine.local,
                member=u.number in members,
                tree="unfit",
                queue=u.why,
                do=u.do or None,
            )
        )
    return tuple(sorted(nodes, key=lambda n: (n.number, n.name)))


def _orphan(s: NodeEntry) -> TreeNode:
    return TreeNode(name=s.name, number=0, address=s.address, port=s.port, member=False, tree="incomplete")


def _tree(entries: NodeEntry | None, wanted: NodeIdentity | None, difference: Difference) -> Tree:
    if entries is None:
        return "missing"
    if wanted is None:
        return "unwanted"
    if difference.exists(wanted):
        return "ok"
    return "differs" if entries.complete and entries.identity.key != wanted.key else "incomplete"


def _identity(i: NodeIdentity) -> Identity:
    return Identity(name=i.name, number=i.number, address=i.address, port=i.port)


def _seconds(state: State, now: float, subject: str) -> float:
    """Return how long this has been waiting."""
    wait = state.waits.get(subject)
    return now - wait.since if wait is not None else 0.0
