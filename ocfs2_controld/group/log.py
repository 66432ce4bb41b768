"""Log events for changes to the replicated table."""

from libo2cb.events import Event, log
from ocfs2_controld.core.step import Step
from ocfs2_controld.core.table import TaggedMessage, needs_fence, proven_dead
from ocfs2_controld.status.reasons import name_of
from protocol.group import Fenced, Group, GroupTable, Message, Phase, Withdraw


def affected_groups(message: Message, table: GroupTable) -> set[str]:
    """The groups that a message can change: the one it names, or all."""
    fs = getattr(message, "fs", None)
    return {fs} if fs is not None else set(table.groups)


def log_table_change(s: Step, old: GroupTable, new: GroupTable, message: TaggedMessage | None = None) -> None:
    """Log how a membership change or a message has changed the groups."""
    names = {*old.groups, *new.groups} if message is None else affected_groups(message, new)
    fenced = set(new.fenced) - set(old.fenced)
    if isinstance(message, Fenced):
        # If the last group that needed the fence continues at once, the table has already dropped the record.
        fenced |= {*proven_dead(message)} & {*needs_fence(old)}
    for life in sorted(fenced):
        how = getattr(message, "how", "a newer boot of the node, or another member's table")
        s.do(log(Event.LIFE_FENCED, "warning", life=str(life), cause=how))
    for fs in sorted(names):
        was, now = old.groups.get(fs, Group()), new.groups.get(fs, Group())
        if was is not now:
            _log_group_change(s, fs, was, now, message)


def _log_group_change(s: Step, fs: str, was: Group, now: Group, message: TaggedMessage | None) -> None:
    for life in now.lost:
        if life not in was.lost:
            s.do(log(Event.LIFE_LOST, "warning", fs=fs, life=str(life), cause=name_of(s.state, life)))
            if fs in s.state.locals:
                s.state.last_death = (life, s.now, None)
    for life in now.away:
        if life not in was.away:
            s.do(log(Event.AWAY, "warning", fs=fs, life=str(life)))
    # A joiner that withdraws cancels its START, which then never finishes.
    finished = was.phase in (Phase.START, Phase.RECOVER) and now.phase not in (Phase.START, Phase.RECOVER)
    withdrawn = isinstance(message, Withdraw)
    # If quorum is lost between A's START and the message that finishes it, A has stopped and nothing runs there.
    local = s.state.local(fs)
    runs = s.state.me in now.members and local.running and not local.held and local.started == now.start
    if finished and not withdrawn and runs and now.start == was.start:
        members = [str(x) for x in now.members]
        s.do(log(Event.GROUP_FINISHED, fs=fs, start=str(now.start), members=members))
    if now.joiner is not None and now.joiner != was.joiner:
        s.do(log(Event.JOIN_BEGUN, fs=fs, life=str(now.joiner)))
