"""Mutations that each remove one rule of the time to reconnect."""

from tests.mutation.edit import Mutation

RECONNECT = "ocfs2_controld/fence/reconnect.py"

OF_RECONNECT: tuple[Mutation, ...] = (
    Mutation(
        "a-silent-node-is-fenced-at-once",
        "invariant 24",
        "ocfs2_controld/core/fence_time.py",
        ", state.reconnect_ends(life.node))",
        ")",
    ),
    Mutation(
        "two-nodes-wait-to-reconnect", "invariant 23", RECONNECT, "0.0 if state.engine.two_node else state", "state"
    ),
    Mutation("a-flapping-link-keeps-its-time", "invariant 3", RECONNECT, "s.now)) >= MAX_USES:", "s.now)) >= 99:"),
    Mutation("uses-never-expire", "invariant 24", RECONNECT, " if now < at + USES_SECONDS)", ")"),
    Mutation(
        "a-reboot-uses-the-time-up",
        "invariant 24",
        RECONNECT,
        "present.life.boot == silence.boot",
        "bool(silence.boot)",
    ),
    Mutation("a-loss-of-quorum-uses-the-time-up", "invariant 24", RECONNECT, 'replace(silence, boot="")', "silence"),
    Mutation("a-restart-uses-the-time-up", "invariant 24", RECONNECT, " and (hold is None or hold.until <= s.now)", ""),
    Mutation("an-idle-node-uses-the-time-up", "invariant 24", RECONNECT, "needed = node in awaited and ", "needed = "),
    Mutation(
        "an-expelled-node-gets-time",
        "invariant 3",
        "ocfs2_controld/group/eviction.py",
        "    reconnect.deny(s, message.member.node)\n",
        "",
    ),
    Mutation("a-condemned-node-gets-time", "invariant 3", RECONNECT, "if node in condemned:", "if False:"),
    Mutation("the-time-outlasts-a-fence", "invariant 3", RECONNECT, "min(silence.until, s.now)", "silence.until"),
    Mutation("the-time-is-not-passed-on", "invariant 24", RECONNECT, "    _adopt(s, statements)\n", ""),
    Mutation(
        "the-time-is-not-handed-over",
        "invariant 24",
        "ocfs2_controld/fence/handover.py",
        "        reconnects=fencing.reconnects,\n",
        "",
    ),
    Mutation(
        "an-unobserved-node-gets-no-time",
        "invariant 24",
        "ocfs2_controld/fence/handover.py",
        "reconnect.left_unobserved(s, nodes)",
        "pass",
    ),
)
