"""Rule `echo`: a joiner makes its first START only when every later quorum will know that it is a member. Pure.

C is the first to mount F, and corosync delivers to C the messages that make it a member. C is cut off, and A and B
never get them: they would mount F without a fence while C writes. So C asks for an acknowledgement, and waits for that
of A or B.

The request is the joiner's Stopped, the acknowledgement the Started of a node that is not a member. In the phase START
the table ignores both. Members need not acknowledge: the mount waits for each of their STARTs anyway.
"""

from typing import Final

from ocfs2_controld.core.filesystem import Echo, Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.group.reconcile import in_doubt
from protocol.frozen import replace
from protocol.group import Phase, Started, Stopped
from protocol.identity import Life

EVERY_DRIVER: Final = 3
"""The minor version from which on all nodes acknowledge. With the driver dlm every version that is admitted does."""


def _applies(state: State) -> bool:
    return state.driver.rules.always_acknowledges or state.minor >= EVERY_DRIVER


def awaited(s: Step, fs: str) -> bool:
    """Whether this node's START has to wait. It asks again if a change or a leave may have cost it an answer."""
    state, local, g = s.state, s.state.local(fs), s.state.group(fs)
    joining = local.usage in (Usage.JOINING, Usage.WITHDRAWING) and not local.running
    if not joining or not _applies(state) or state.engine.members <= {x.node for x in g.members}:
        return False
    question, echo = Stopped(fs, g.start), Echo(g.start, state.channel.change, g.members)
    if local.echo is None or replace(local.echo, by=frozenset()) != echo:
        s.quietly(fs).echo = echo
        s.say(question)
        if len(g.members) > 1 and owing(state, fs):
            # A has made the START, and would expel C after the grace time, although it is B that does not answer.
            state.driver.give_up_join_by(s, fs, s.now + state.settings.grace_seconds / 2)
    return question in state.said or bool(owing(state, fs))


def owing(state: State, fs: str) -> tuple[Life, ...]:
    """Who has not acknowledged, as long as there could be a quorum without any node that knows of the join."""
    echo, g, engine = state.local(fs).echo, state.group(fs), state.engine
    if echo is None or not _applies(state) or (g.phase, g.start, g.joiner) != (Phase.START, echo.start, state.me):
        return ()
    know = echo.by | {x.node for x in g.members}
    # With two_node nobody is waited for: either node fences the other when it loses it, member or not.
    if not in_doubt(know, (n.number for n in engine.nodes), votes=engine.votes):
        return ()
    return tuple(p.life for node, p in sorted(state.present.items()) if node not in know)


def heard(s: Step, sender: Life, word: Stopped | Started) -> None:
    """Take a message that the table has ignored: it may be a request, or an acknowledgement."""
    state, table, fs = s.state, s.state.table, word.fs
    g, echo = state.group(fs), state.local(fs).echo
    if table is None or not _applies(state) or (g.phase, g.start) != (Phase.START, word.start):
        return
    if isinstance(word, Stopped) and sender == g.joiner:
        # The START counts as made from here on. B has answered, C is cut off, and A, which was apart all the while,
        # comes back in the same ring: B's table must be newer than A's, which has no F.
        groups = table.groups.put(fs, replace(g, made=max(g.made, g.start)))
        state.table = replace(table, groups=groups, newest=max(table.newest, g.start))
        if state.me not in g.members:
            s.say(Started(fs, g.start))
    elif isinstance(word, Started) and echo is not None and echo.start == g.start:
        s.local(fs).echo = replace(echo, by=echo.by | {sender.node})
