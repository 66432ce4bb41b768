"""Views of the CPG group, and the state exchange that turns a view into a membership change.

Each ring change and each CPG membership event begins a state exchange, in which every member of the view multicasts
a Statement. When all have been delivered the change is complete, and other messages can be sent in it.
"""

from collections.abc import Iterable

from libo2cb.engine.port import ChannelMember, ChannelMembers, ChannelRing, Reason
from libo2cb.events import Event, log
from libo2cb.kernel.limits import LAST_NODE
from ocfs2_controld.core import votes
from ocfs2_controld.core.cluster import Eviction, Present
from ocfs2_controld.core.filesystem import Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.core.votes import in_doubt
from ocfs2_controld.fence import coordinator, storage, timing
from ocfs2_controld.group import absence, node_locks, quorum
from ocfs2_controld.group.log import log_table_change
from ocfs2_controld.group.reconcile import NOT_ALONE, RUNS_ON, Alone, reconcile
from ocfs2_controld.group.stop import exit_daemon, is_running, reset_node, stop_all, stop_groups_of
from protocol.frozen import EMPTY, FrozenMap, replace
from protocol.group import (
    Claim,
    GroupTable,
    Inside,
    Statement,
    View,
    ViewMember,
)
from protocol.handshake import program_of, standard, started_of

DEVICE_SECONDS = 2.0
"""How long the first statement waits for the word on devices."""
EVICT_SECONDS = 2.0
"""How long a node that has to go may take to go by itself, before the engine is asked to evict it."""


def begin_exchange(s: Step) -> None:
    """A new view: whatever was said in the old one is void."""
    state = s.state
    state.channel = replace(
        state.channel, statements=EMPTY, early=EMPTY, told=False, change=None, refused=EMPTY, since=s.now
    )
    state.said = frozenset()
    if (view := state.view) is not None:
        s.do(log(Event.VIEW, "debug", ring=str(view.ring), members=[f"{m.node}/{m.pid}" for m in view.members]))


def _member(m: ChannelMember) -> ViewMember:
    return ViewMember(m.node, m.pid)


def members_changed(s: Step, event: ChannelMembers) -> None:
    """Daemons came or went.

    A daemon's end is not a node's: it leaves the life a member whose daemon is away, and its groups run on (law 8);
    where a daemon of version 1.0 is in the change they stop, as that one does. PROCDOWN is a death, LEAVE a daemon that
    makes way for its successor. NODEDOWN is the loss of the life, and makes the ring unknown until the next totem
    callback: in between both old ring numbers agree, and a START would go by a stale quorum (rule `ring`).
    """
    state = s.state
    for m, why in event.left:
        if why is Reason.NODEDOWN:
            stop_groups_of(s, m.node, f"{state.engine.name(m.node)}: it is gone")
            absence.node_left(s, m.node)
        else:
            if state.table is not None and state.minor < RUNS_ON:
                stop_groups_of(s, m.node, f"{state.engine.name(m.node)}: its daemon is away")
            if m.node != state.engine.local:
                absence.daemon_left(s, m.node)
                timing.daemon_left(s, m.node)
        out = state.evictions.get(m.node)
        if out is not None and (out.daemon or why is Reason.NODEDOWN):
            state.evictions = state.evictions.without(m.node)
    for m, _ in event.joined:
        absence.daemon_joined(s, m.node)
    ring = None if any(why is Reason.NODEDOWN for _, why in event.left) else state.channel.ring
    members = tuple(sorted(_member(m) for m in event.members))
    if back := state.clean & {m.node for m in members if m not in state.channel.members}:
        state.clean -= back
        quorum.stop_without_quorum(s)
    state.channel = replace(
        state.channel, members=members, expelled=frozenset(), ignoring=frozenset(), ring=ring, why=""
    )
    begin_exchange(s)


def ring_changed(s: Step, event: ChannelRing) -> None:
    """The ring under the channel: the totem callback."""
    # Who has said goodbye is in no group, and cannot come to one without being seen here again.
    engine, channel = s.state.engine, s.state.channel
    configured = [n.number for n in engine.nodes if n.number not in s.state.clean]
    doubt = channel.doubt or in_doubt(event.nodes, configured, two_node=engine.two_node, votes=engine.votes)
    minority = not set(configured) <= set(event.nodes) and not votes.is_majority(engine, event.nodes)
    early = channel.early if channel.ring is None else EMPTY
    s.state.channel = replace(
        channel, ring=event.ring, expelled=frozenset(), ignoring=frozenset(), doubt=doubt, minority=minority
    )
    begin_exchange(s)
    for sender, statement in sorted(early.items()):
        handle_statement(s, sender, statement)


def channel_lost(s: Step, why: str) -> None:
    """The engine is gone. Links and mounts stay; the groups stop."""
    stop_all(s, f"the engine's channel is lost: {why}")
    s.state.channel = replace(
        s.state.channel, ring=None, members=(), expelled=frozenset(), ignoring=frozenset(), doubt=True, why=why
    )
    s.state.away, s.state.comebacks = EMPTY, EMPTY
    begin_exchange(s)


def _claims(state: State) -> FrozenMap[str, Claim]:
    claims: dict[str, Claim] = {}
    for fs, local in state.locals.items():
        g = state.group(fs)
        joining = local.usage in (Usage.JOINING, Usage.WITHDRAWING)
        if joining and g.joiner == state.me and state.me in g.members:
            claims[fs] = Claim(Inside.JOINING, local.running, local.started)
        elif local.usage is Usage.LEAVING:
            # Nobody uses the device any more, as the kernel says, so there is nothing to recover and nothing to flush.
            # A leaves and is killed before it has taken its links down; its successor finds them, and must not be taken
            # for a member that others have recovered, and reset for it.
            continue
        elif local.region and not joining and local.usage is not Usage.IDLE:
            claims[fs] = Claim(Inside.MEMBER, is_running(state, fs), local.started)
        elif joining and local.region and state.me in g.members:
            # Its join has finished, and its client is about to be told.
            claims[fs] = Claim(Inside.MEMBER, local.running, local.started)
    return FrozenMap(claims)


def is_checking_devices(state: State, now: float) -> bool:
    """Whether a daemon that has just started still asks whether what it found in the kernel is used by anybody.

    Its first statement depends on that. A device that does not answer is taken for used: others wait for the statement.
    """
    if state.table is not None:
        return False
    return any(
        local.usage is Usage.RELEASING and not local.busy and now < local.since + DEVICE_SECONDS
        for local in state.locals.values()
    )


def send_statement(s: Step) -> None:
    """Make our statement, once for each view, when all STOPs that it is about have returned (rule `stopped`)."""
    state, channel = s.state, s.state.channel
    if channel.told or not state.engine.up or not state.found or state.ending is not None or state.reset is not None:
        return
    view = state.view
    if view is None or state.member not in view.members:
        return
    identity = state.identity
    if identity is None or is_checking_devices(state, s.now):
        return
    if (due := storage.statement_due(state)) is not None and s.now < due:
        return
    state.standing = identity
    if channel.doubt:
        stop_all(s, "the other nodes could have had a quorum without this one")
    statement = Statement(
        view=view,
        life=state.me,
        incarnation=state.settings.incarnation,
        nonce=f"{state.settings.incarnation}.{channel.count}",
        identity=identity,
        blocks=state.settings.blocks,
        # Number 300 can be no node of OCFS2. It has never written, and is never fenced before a first mount.
        configured=tuple(n.number for n in state.engine.nodes if 0 < n.number <= LAST_NODE),
        table=storage.stated_table(state),
        claims=_claims(state),
        away=tuple(sorted(state.away)),
        doubt=channel.doubt,
        minority=channel.minority,
        keyless=tuple(sorted(state.fencing.keyless or ())),
    )
    state.channel = replace(channel, told=True, count=channel.count + 1)
    s.messages.append(statement)
    s.do(log(Event.STATED, "debug", ring=str(view.ring), life=str(state.me)))


def handle_statement(s: Step, sender: ViewMember, said: Statement) -> None:
    """Record a member's statement; the last one of the view completes the change."""
    channel, view = s.state.channel, s.state.view
    absence.daemon_stated(s, sender.node)
    if sender in channel.ignoring and said.table is not None:
        _restart_to_rejoin(s, s.state.engine.name(sender.node))
        return
    if channel.ring is None and sender in channel.members:
        s.state.channel = replace(channel, early=channel.early.put(sender, said))
    # Rule `view`: a statement that answers another ring, or other members, speaks of another world.
    if view is None or said.view != view or sender not in view.members or channel.change is not None:
        return
    if said.life.node != sender.node or sender in channel.statements:
        return
    s.state.channel = replace(channel, statements=channel.statements.put(sender, said))
    if len(s.state.channel.statements) == len(view.members):
        _complete_change(s, view)


def _restart_to_rejoin(s: Step, peer: str) -> None:
    """End, for a successor that is with the others again.

    A's daemon hangs, and B's, which is started anew, goes on without it after the grace time. A wakes, and takes that
    from nobody without a table: to A this daemon is a member that never answers, and here A is none. B's successor
    comes to a new view, in which both make their statements. Where B has a region, one of the two is fenced.
    """
    if not any(local.region for local in s.state.locals.values()):
        exit_daemon(
            s, f"ocfs2_controld on {peer} answers again, and this one has gone on without it: it has to start anew"
        )


def _incompatible(s: Step, statements: Iterable[Statement]) -> FrozenMap[int, str]:
    """Whose handshake blocks do not fit those of the running cluster: of its lowest member that has a table."""
    order = sorted(statements, key=lambda x: (x.table is None, x.life.node))
    reference, judge = order[0], standard(s.state.settings.port)
    found: dict[int, str] = {}
    for x in order[1:]:
        refusal = judge.judge(reference.blocks, x.blocks, reference.identity.name, x.identity.name)
        if refusal is not None:
            found[x.life.node] = str(refusal)
    return FrozenMap(found)


def _refuse(s: Step, refused: FrozenMap[int, str]) -> None:
    """The change cannot be completed with these; who is one of them ends."""
    state = s.state
    state.channel = replace(state.channel, refused=refused)
    for node, why in sorted(refused.items()):
        s.do(log(Event.REFUSED_PEER, "error", peer=state.engine.name(node), cause=why))
    if state.engine.local in refused:
        exit_daemon(s, f"this daemon cannot talk to the running cluster: {refused[state.engine.local]}")


def _alone(state: State, view: View) -> Alone:
    """What this node may add to its statement, if nobody else has to compute the same table."""
    if view.members != (state.member,):
        return NOT_ALONE
    me = {state.engine.local}
    sole = (fs for fs, local in state.locals.items() if local.usage is Usage.USED and local.links.keys() == me)
    return Alone(frozenset(sole), contested=state.engine.two_node and bool(state.present.keys() - me - state.clean))


def _complete_change(s: Step, view: View) -> None:
    """Every member of the view has made its statement: the table after it follows from these alone."""
    state = s.state
    statements = [x for _, x in sorted(state.channel.statements.items())]
    if refused := _incompatible(s, statements):
        _refuse(s, refused)
        return
    outcome = reconcile(view, list(state.channel.statements.values()), state.driver.rules, _alone(state, view))
    if state.driver.rules.locks_per_boot:
        node_locks.release_for_new_boots(s, {x.life for x in statements} - {p.life for p in state.present.values()})
    old, state.table, state.minor = state.table, outcome.table, outcome.minor
    state.present = FrozenMap(
        {m.node: _present(m, x) for m, x in sorted(state.channel.statements.items())},
    )
    state.spoke = state.spoke.merge(dict.fromkeys(state.present, view.ring))
    still = {x.node for g in outcome.table.groups.values() for x in g.away}
    state.away = FrozenMap({n: state.away.get(n, s.now) for n in sorted(still)})
    state.channel = replace(state.channel, change=outcome.change, doubt=False, minority=False)
    coordinator.change_completed(s, statements)
    why = "others have recovered it, or have it switched off"
    must_go = {life.node: Eviction(s.now + EVICT_SECONDS, why, daemon=False) for life in outcome.void}
    state.evictions = FrozenMap({**{n: out for n, out in state.evictions.items() if n not in state.present}, **must_go})
    lives = [str(p.life) for p in state.present.values()]
    s.do(log(Event.CHANGE_COMPLETE, change=outcome.change, ring=str(view.ring), members=lives))
    log_table_change(s, old or GroupTable(), outcome.table)
    s.dirty.update(outcome.table.groups, state.locals)
    s.needs_changed = True
    if state.me in outcome.void:
        reset_node(s, "others have recovered this node, or are having it switched off: only a reset brings it back")


def _present(member: ViewMember, said: Statement) -> Present:
    return Present(member, said.life, said.identity, said.incarnation, program_of(said.blocks), started_of(said.blocks))
