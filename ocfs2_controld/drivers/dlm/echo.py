"""Rule `echo`: a joiner makes its first START only when every later quorum will know that it is a member. Pure.

C is the first to mount F, and reads its own words that make it a member. It is cut off, and A and B never get them:
they would mount F without a fence while C writes. So C asks for an echo, and waits for that of A or B.

The question is the joiner's STOPPED, the echo the STARTED of a node that is no member. In the phase START the table
passes over both. Members need not answer: the joiner's kernel waits for each of them.
"""

from typing import Final

from ocfs2_controld.core.filesystem import Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.dlm.state import Echo
from ocfs2_controld.group.reconcile import in_doubt
from protocol.frozen import replace
from protocol.group import Phase, Started, Stopped
from protocol.identity import Life

ANSWERED: Final = 2
"""The minor version from which on nodes answer. Beside older ones a joiner only waits to hear its own question."""


def awaited(s: Step, fs: str) -> bool:
    """Whether this node's START has to wait. It asks again where a change or a leave may have cost it an answer."""
    state, local, g = s.state, s.state.local(fs), s.state.group(fs)
    if local.usage is not Usage.JOINING or state.engine.members <= {x.node for x in g.members}:
        return False
    question, echo = Stopped(fs, g.start), Echo(g.start, state.channel.change, g.members)
    if local.space.echo is None or replace(local.space.echo, by=frozenset()) != echo:
        s.quietly(fs).space = replace(local.space, echo=echo)
        s.say(question)
        if state.join is not None and len(g.members) > 1 and owing(state, fs):
            # A has made the START, and would expel C after the grace time, although it is B that does not answer.
            deadline = min(state.join.deadline, s.now + state.settings.grace_seconds / 2)
            state.join = replace(state.join, deadline=deadline)
    return question in state.said or bool(owing(state, fs))


def owing(state: State, fs: str) -> tuple[Life, ...]:
    """Who has not answered, as long as there could be a quorum without all who know."""
    echo, g, engine = state.local(fs).space.echo, state.group(fs), state.engine
    if echo is None or state.minor < ANSWERED or (g.phase, g.start, g.joiner) != (Phase.START, echo.start, state.me):
        return ()
    know = echo.by | {x.node for x in g.members}
    # With two_node nobody is waited for: either node fences the other when it loses it, member or not.
    if not in_doubt(know, (n.number for n in engine.nodes), votes=engine.votes):
        return ()
    return tuple(p.life for node, p in sorted(state.present.items()) if node not in know)


def heard(s: Step, sender: Life, word: Stopped | Started) -> None:
    """A word that the table has passed over: perhaps a question, or an echo."""
    state, table, fs = s.state, s.state.table, word.fs
    g, space = state.group(fs), state.local(fs).space
    if table is None or state.minor < ANSWERED or (g.phase, g.start) != (Phase.START, word.start):
        return
    if isinstance(word, Stopped) and sender == g.joiner:
        # The START counts as made from here on. B has answered, C is cut off, and A, which was apart all the while,
        # comes back in the same ring: B's table must be newer than A's, which has no F.
        groups = table.groups.put(fs, replace(g, made=max(g.made, g.start)))
        state.table = replace(table, groups=groups, newest=max(table.newest, g.start))
        if state.me not in g.members:
            s.say(Started(fs, g.start))
    elif isinstance(word, Started) and space.echo is not None and space.echo.start == g.start:
        s.local(fs).space = replace(space, echo=replace(space.echo, by=space.echo.by | {sender.node}))
