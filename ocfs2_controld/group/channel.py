"""The channel: views, collections, changes, and the words said in them. Pure.

Each ring change and each membership event of the channel begins a collection. When every member of the view has made
its statement the change is complete, and words can be said in it. A word said in another change is dropped by
everybody, its sender too, which says it again if it still wants it (rule `tag`).
"""

from collections.abc import Iterable

from libo2cb.engine.port import ChannelMember, ChannelMembers, ChannelRing, Reason
from libo2cb.events import Event, log
from libo2cb.kernel.limits import LAST_NODE
from ocfs2_controld.core import votes
from ocfs2_controld.core.actions import CallKernel, Evict, Exit, LeaveChannel, Reset
from ocfs2_controld.core.events import Call, Garbled, Heard
from ocfs2_controld.core.state import Eviction, Present, State, Step, Usage
from ocfs2_controld.core.table import TaggedWord, apply, bound, needs_fence, proven_dead
from ocfs2_controld.drivers.dlm import echo
from ocfs2_controld.group import node_locks
from ocfs2_controld.group.reconcile import RUNS_ON, in_doubt, reconcile
from ocfs2_controld.status.reasons import named
from protocol.frozen import EMPTY, FrozenMap, replace
from protocol.group import (
    Claim,
    Expel,
    Fenced,
    Goodbye,
    Group,
    GroupTable,
    Identify,
    Inside,
    Phase,
    Refuse,
    Started,
    Statement,
    Stopped,
    View,
    ViewMember,
    Withdraw,
    Word,
)
from protocol.handshake import program_of, standard

DEVICE_SECONDS = 2.0
"""How long the first statement waits for the word on devices."""
EVICT_SECONDS = 2.0
"""How long a node that has to go may take to go by itself, before the engine is asked to evict it."""


def _runs(state: State, fs: str) -> bool:
    """Rule `found`: a lockspace that this daemon has found running, and has not stopped, runs too."""
    local = state.local(fs)
    return local.running or (state.settings.dlm and local.found)


def halt(s: Step, fs: str, cause: str) -> None:
    """STOP: at once, and whatever else goes on (law 6). With links nothing in the kernel is frozen by it.

    The STOP of a lockspace has returned before any word of this step is said: actions are carried out in order.
    """
    runs = _runs(s.state, fs)
    if runs and s.state.settings.dlm:
        s.do(CallKernel(Call.STOP, fs))
    if s.state.local(fs).found:
        s.local(fs).found = False
    if runs:
        local = s.local(fs)
        local.running, local.stopped_at, local.stop_cause = False, s.now, cause
        s.do(log(Event.GROUP_STOPPED, fs=fs, cause=cause))


def halt_all(s: Step, cause: str) -> None:
    """STOP of every group: quorum or the engine is lost."""
    for fs in s.state.locals:
        halt(s, fs, cause)


def _collect(s: Step) -> None:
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
            halt_groups_of(s, m.node, f"{state.engine.name(m.node)}: it is gone")
            state.away = state.away.without(m.node)
        else:
            if state.table is not None and state.minor < RUNS_ON:
                halt_groups_of(s, m.node, f"{state.engine.name(m.node)}: its daemon is away")
            if m.node != state.engine.local:
                state.away = state.away.put(m.node, s.now)
        out = state.evictions.get(m.node)
        if out is not None and (out.daemon or why is Reason.NODEDOWN):
            state.evictions = state.evictions.without(m.node)
    for m, _ in event.joined:
        state.away = state.away.without(m.node)
    ring = None if any(why is Reason.NODEDOWN for _, why in event.left) else state.channel.ring
    members = tuple(sorted(_member(m) for m in event.members))
    state.channel = replace(
        state.channel, members=members, expelled=frozenset(), ignoring=frozenset(), ring=ring, why=""
    )
    _collect(s)


def halt_groups_of(s: Step, node: int, cause: str) -> None:
    """STOP of each group that has this node as a member; of all while this daemon does not know its groups."""
    if s.state.table is None:
        halt_all(s, cause)
        return
    for fs, g in s.state.table.groups.items():
        if fs in s.state.locals and any(x.node == node for x in g.members):
            halt(s, fs, cause)


def ring_changed(s: Step, event: ChannelRing) -> None:
    """The ring under the channel: the totem callback."""
    # Who has said goodbye is in no group, and cannot come to one without being seen here again.
    engine, channel = s.state.engine, s.state.channel
    configured = [n.number for n in engine.nodes if n.number not in s.state.clean]
    doubt = channel.doubt or in_doubt(event.nodes, configured, two_node=engine.two_node, votes=engine.votes)
    early = channel.early if channel.ring is None else EMPTY
    s.state.channel = replace(channel, ring=event.ring, expelled=frozenset(), ignoring=frozenset(), doubt=doubt)
    _collect(s)
    for sender, statement in sorted(early.items()):
        _statement(s, sender, statement)


def lost(s: Step, why: str) -> None:
    """The engine is gone. Links and mounts stay; the groups stop."""
    halt_all(s, f"the engine's channel is lost: {why}")
    s.state.channel = replace(
        s.state.channel, ring=None, members=(), expelled=frozenset(), ignoring=frozenset(), doubt=True, why=why
    )
    s.state.away = EMPTY
    _collect(s)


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
            claims[fs] = Claim(Inside.MEMBER, _runs(state, fs), local.started)
        elif joining and local.region and state.me in g.members:
            # Its join has finished, and its client is about to be told.
            claims[fs] = Claim(Inside.MEMBER, local.running, local.started)
    return FrozenMap(claims)


def asks_devices(state: State, now: float) -> bool:
    """Whether a daemon that has just started still asks whether what it found in the kernel is used by anybody.

    Its first statement depends on that. A device that does not answer is taken for used: others wait for the statement.
    """
    if state.table is not None:
        return False
    return any(
        local.usage is Usage.RELEASING and not local.busy and now < local.since + DEVICE_SECONDS
        for local in state.locals.values()
    )


def tell(s: Step) -> None:
    """Make our statement, once for each view, when all STOPs that it is about have returned (rule `stopped`)."""
    state, channel = s.state, s.state.channel
    if channel.told or not state.engine.up or not state.found or state.ending is not None or state.reset is not None:
        return
    view = state.view
    if view is None or state.member not in view.members:
        return
    identity = state.identity
    if identity is None or asks_devices(state, s.now):
        return
    state.standing = identity
    if channel.doubt:
        halt_all(s, "the other nodes could have had a quorum without this one")
    statement = Statement(
        view=view,
        life=state.me,
        incarnation=state.settings.incarnation,
        nonce=f"{state.settings.incarnation}.{channel.count}",
        identity=identity,
        blocks=state.settings.blocks,
        # Number 300 can be no node of OCFS2. It has never written, and is never fenced before a first mount.
        configured=tuple(n.number for n in state.engine.nodes if 0 < n.number <= LAST_NODE),
        table=state.table,
        claims=_claims(state),
        away=tuple(sorted(state.away)),
        doubt=channel.doubt,
    )
    state.channel = replace(channel, told=True, count=channel.count + 1)
    s.words.append(statement)
    s.do(log(Event.STATED, "debug", ring=str(view.ring), life=str(state.me)))


def heard(s: Step, event: Heard) -> None:
    """An envelope in the channel's order."""
    if event.sender == s.state.member and _speaker(s.state, event.sender, event.envelope.change) is not None:
        s.state.said, s.state.said_at = s.state.said.difference(event.envelope.words), s.now
    for word in event.envelope.words:
        match word:
            case Statement():
                _statement(s, event.sender, word)
            case Expel():
                _expel(s, event.sender, word)
            case _:
                _tagged(s, event.sender, event.envelope.change, word)


def _statement(s: Step, sender: ViewMember, said: Statement) -> None:
    channel, view = s.state.channel, s.state.view
    if sender in channel.ignoring and said.table is not None:
        _come_back(s, s.state.engine.name(sender.node))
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
        _complete(s, view)


def _come_back(s: Step, peer: str) -> None:
    """End, for a successor that is with the others again.

    A's daemon hangs, and B's, which is started anew, goes on without it after the grace time. A wakes, and takes that
    from nobody without a table: to A this daemon is a member that never answers, and here A is none. B's successor
    comes to a new view, in which both make their statements. Where B has a region, one of the two is fenced.
    """
    if not any(local.region for local in s.state.locals.values()):
        _give_up(
            s, f"ocfs2_controld on {peer} answers again, and this one has gone on without it: it has to start anew"
        )


def _refused(s: Step, statements: Iterable[Statement]) -> FrozenMap[int, str]:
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
        _give_up(s, f"this daemon cannot talk to the running cluster: {refused[state.engine.local]}")


def _give_up(s: Step, why: str) -> None:
    s.state.ending = why
    s.do(LeaveChannel(), Exit(1, why))


def _complete(s: Step, view: View) -> None:
    """Every member of the view has made its statement: the table after it follows from these alone."""
    state = s.state
    statements = [x for _, x in sorted(state.channel.statements.items())]
    if refused := _refused(s, statements):
        _refuse(s, refused)
        return
    outcome = reconcile(view, list(state.channel.statements.values()), dlm=state.settings.dlm)
    if state.settings.dlm:
        node_locks.arrived(s, {x.life for x in statements} - {p.life for p in state.present.values()})
    old, state.table, state.minor = state.table, outcome.table, outcome.minor
    state.present = FrozenMap(
        {m.node: _present(m, x) for m, x in sorted(state.channel.statements.items())},
    )
    state.spoke = state.spoke.merge(dict.fromkeys(state.present, view.ring))
    state.clean -= set(state.present)
    still = {x.node for g in outcome.table.groups.values() for x in g.away}
    state.away = FrozenMap({n: state.away.get(n, s.now) for n in sorted(still)})
    state.channel = replace(state.channel, change=outcome.change, doubt=False)
    why = "others have recovered it, or have it switched off"
    must_go = {life.node: Eviction(s.now + EVICT_SECONDS, why, daemon=False) for life in outcome.void}
    state.evictions = FrozenMap({**{n: out for n, out in state.evictions.items() if n not in state.present}, **must_go})
    lives = [str(p.life) for p in state.present.values()]
    s.do(log(Event.CHANGE_COMPLETE, change=outcome.change, ring=str(view.ring), members=lives))
    _note(s, old or GroupTable(), outcome.table)
    s.dirty.update(outcome.table.groups, state.locals)
    s.needs_changed = True
    if state.me in outcome.void:
        reset(s, "others have recovered this node, or are having it switched off: only a reset brings it back")


def _present(member: ViewMember, said: Statement) -> Present:
    return Present(member, said.life, said.identity, said.incarnation, program_of(said.blocks))


def reset(s: Step, cause: str) -> None:
    """No way back in without a reset (law 9): a node whose filesystem others have recovered would flush stale data."""
    if s.state.reset is not None:
        return
    s.state.reset = cause
    s.do(log(Event.PUT_OUT, "error", cause=cause))
    if any(local.region for local in s.state.locals.values()):
        s.do(Reset(cause))
    else:
        s.do(LeaveChannel(), Exit(1, cause))


def _expel(s: Step, sender: ViewMember, word: Expel) -> None:
    """An expulsion acts at once, like a membership event: it is for the member whose statement is missing."""
    view = s.state.view
    if view is None or word.view != view or word.member not in view.members or sender not in view.members:
        return
    if _settled(s.state, word.member) and not _settled(s.state, sender):
        # B is of a broken build, and understands neither A nor C. Were a newcomer's word to count against those who
        # have a table, B could have the whole cluster reset.
        s.do(log(Event.MESSAGE_DROPPED, "warning", peer=s.state.engine.name(sender.node), change="expel"))
        return
    s.do(log(Event.EXPELLED, "error", peer=s.state.engine.name(word.member.node), cause=word.cause))
    if word.member == s.state.member:
        reset(s, f"expelled by {s.state.engine.name(sender.node)}: {word.cause}")
        return
    halt_groups_of(s, word.member.node, f"{s.state.engine.name(word.member.node)} was expelled: {word.cause}")
    s.state.evictions = s.state.evictions.put(
        word.member.node, Eviction(s.now + EVICT_SECONDS, word.cause, daemon=True)
    )
    channel = s.state.channel
    ignoring = channel.ignoring if _settled(s.state, sender) else channel.ignoring | {word.member}
    s.state.channel = replace(channel, expelled=channel.expelled | {word.member}, ignoring=ignoring)
    _collect(s)


def _settled(state: State, member: ViewMember) -> bool:
    """Whether a member was in the last complete change, or has stated a table in this view."""
    present, said = state.present.get(member.node), state.channel.statements.get(member)
    return (present is not None and present.member == member) or (said is not None and said.table is not None)


def settle_evictions(s: Step) -> None:
    """Have the engine evict who should have gone by itself. One node asks, with quorum; it counts as no fence.

    A's daemon hangs. It was expelled, and B and C go on; but each new member of the channel would have to wait for A's
    statement again. And A, should it be recovered by others and go on, is to hear nothing more of the cluster. Whose
    vote is needed stays all the same (evictions.py).
    """
    state = s.state
    if not state.evictions or not state.acts:
        return
    go, _ = votes.due(state, s.now)
    for node in go:
        out = state.evictions[node]
        state.evictions = state.evictions.put(node, replace(out, due=s.now + state.settings.grace_seconds))
        s.do(log(Event.NODE_PUT_OUT, "warning", peer=state.engine.name(node), cause=out.why), Evict(node, out.why))


def garbled(s: Step, event: Garbled) -> None:
    """What cannot be understood expels its sender: passed over, it would make the tables differ.

    Whoever has no table yet is itself the one that does not fit. B is of the next major version, and comes to a cluster
    of the old one: neither understands the other. If B expelled all others from its view, it would be alone with the
    engine's quorum, and have them switched off before its first mount.
    """
    peer = s.state.engine.name(event.sender.node)
    s.count("violations")
    s.do(log(Event.VIOLATION, "error", peer=peer, cause=event.why))
    view = s.state.view
    if event.sender == s.state.member or event.sender not in s.state.channel.members:
        return
    if s.state.table is None:
        why = f"this daemon cannot talk to the running cluster: what {peer} says cannot be understood: {event.why}"
        _give_up(s, why)
    elif view is not None and event.sender in view.members:
        expel(s, event.sender, f"it says what cannot be understood: {event.why}")


def expel(s: Step, member: ViewMember, cause: str) -> None:
    """Multicast that a member is expelled from this view."""
    view = s.state.view
    if view is not None:
        s.say(Expel(view, member, cause))


def _speaker(state: State, sender: ViewMember, change: str | None) -> Present | None:
    """Who says this, if a word of this change counts now."""
    if change is None or change != state.channel.change or state.table is None:
        return None
    present = state.present.get(sender.node)
    return present if present is not None and present.member == sender else None


def _tagged(s: Step, sender: ViewMember, change: str | None, word: TaggedWord) -> None:
    channel, table = s.state.channel, s.state.table
    present = _speaker(s.state, sender, change)
    if present is None or table is None:
        s.do(log(Event.MESSAGE_DROPPED, "debug", change=str(change), peer=s.state.engine.name(sender.node)))
        return
    if isinstance(word, Identify) and word.identity.number == sender.node and not bound(table, present.life):
        s.state.present = s.state.present.put(sender.node, replace(present, identity=word.identity))
        s.dirty.update(s.state.locals)
        if sender == s.state.member:
            s.state.standing = word.identity
    if isinstance(word, Goodbye):
        s.state.clean |= {sender.node}
    if channel.ring is None:
        return
    after = apply(table, channel.ring, present.life, word)
    if after is table:
        if s.state.settings.dlm and isinstance(word, Stopped | Started):
            echo.heard(s, present.life, word)
        fs = getattr(word, "fs", None)
        s.dirty.update(() if fs is None else (fs,))
        return
    s.state.table = after
    if isinstance(word, Refuse):
        s.refusals.append(word)
    _note(s, table, after, word)
    s.dirty.update(_concerned(word, table) | _concerned(word, after))


def _concerned(word: Word, table: GroupTable) -> set[str]:
    fs = getattr(word, "fs", None)
    return {fs} if fs is not None else set(table.groups)


def _note(s: Step, old: GroupTable, new: GroupTable, word: TaggedWord | None = None) -> None:
    """Log what a change or a word has made of the groups."""
    names = {*old.groups, *new.groups} if word is None else _concerned(word, new)
    fenced = set(new.fenced) - set(old.fenced)
    if isinstance(word, Fenced):
        # Where the last group that asked goes on at once, the table has forgotten it again.
        fenced |= {*proven_dead(word.life)} & {*needs_fence(old)}
    for life in sorted(fenced):
        how = getattr(word, "how", "a newer life of the node, or another member's table")
        s.do(log(Event.LIFE_FENCED, "warning", life=str(life), cause=how))
    for fs in sorted(names):
        was, now = old.groups.get(fs, Group()), new.groups.get(fs, Group())
        if was is not now:
            _note_group(s, fs, was, now, word)


def _note_group(s: Step, fs: str, was: Group, now: Group, word: TaggedWord | None) -> None:
    for life in now.lost:
        if life not in was.lost:
            s.do(log(Event.LIFE_LOST, "warning", fs=fs, life=str(life), cause=named(s.state, life)))
            if fs in s.state.locals:
                s.state.last_death = (life, s.now, None)
    for life in now.away:
        if life not in was.away:
            s.do(log(Event.AWAY, "warning", fs=fs, life=str(life)))
    # A joiner that withdraws takes its START back: nobody finishes that one.
    finished = was.phase in (Phase.START, Phase.RECOVER) and now.phase not in (Phase.START, Phase.RECOVER)
    withdrawn = isinstance(word, Withdraw)
    # Quorum is lost between A's START and the word that ends it for all: A has stopped, and nothing runs there.
    local = s.state.local(fs)
    runs = s.state.me in now.members and local.running and local.started == now.start
    if finished and not withdrawn and runs and now.start == was.start:
        members = [str(x) for x in now.members]
        s.do(log(Event.GROUP_FINISHED, fs=fs, start=str(now.start), members=members))
    if now.joiner is not None and now.joiner != was.joiner:
        s.do(log(Event.JOIN_BEGUN, fs=fs, life=str(now.joiner)))
