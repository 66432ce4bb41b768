"""Mutations that harm no data, but leave the volumes frozen, or cost a healthy node.

simulation/test_survivors.py finds the first two by seeds alone.
"""

from tests.mutation.edit import Mutation

_COORDINATOR, _TURNS = "ocfs2_controld/fence/coordinator.py", "ocfs2_controld/core/turns.py"
_STUCK, _BACKLOG = "ocfs2_controld/plugins/stuck/machine.py", "ocfs2_controld/group/backlog.py"

OF_SURVIVORS: tuple[Mutation, ...] = (
    Mutation(
        "a-fence-is-never-due",
        "invariant 27",
        "ocfs2_controld/core/fence_time.py",
        "return max(due, _after_delay(state, life, now))",
        "return now + 1e6",
    ),
    Mutation(
        "the-election-ignores-fence-methods",
        "invariant 27",
        "ocfs2_controld/core/state.py",
        "return any(peer.has_method and n not in self.evictions for n, peer in self.present.items())",
        "return False",
    ),
    Mutation("a-failing-fence-is-not-passed-on", "invariant 27", _COORDINATOR, " and not has_passed_on", ""),
    Mutation("a-stuck-fence-is-not-passed-on", "invariant 26", _STUCK, " and not self._turn.awaited", ""),
    Mutation("a-fence-never-comes-back", "invariant 27", _TURNS, "max(0, self.awaited - 1)", "self.awaited"),
    Mutation("a-hung-daemon-keeps-a-fence", "invariant 27", _COORDINATOR, "if is_overdue or not", "if not"),
    Mutation(
        "each-node-has-its-own-back-off",
        "invariant 27",
        _TURNS,
        "return max(due, now + retry_pause(failures, settings))",
        "return due",
    ),
    Mutation(
        "a-short-fault-costs-the-longest-pause",
        "invariant 27",
        _TURNS,
        "min(failures - 1, MAX_DOUBLINGS)",
        "0 if failures < 3 else MAX_DOUBLINGS",
    ),
    Mutation(
        "a-daemon-judges-before-it-reads",
        "invariant 24",
        _BACKLOG,
        "if s.read_until is not None and deadline <= s.read_until:",
        "if True:",
    ),
    Mutation("a-late-marker-counts", "invariant 24", _BACKLOG, "if not is_outdated(state, sent, s.now):", "if True:"),
    Mutation(
        "an-exchange-counts-against-a-member",
        "invariant 24",
        "ocfs2_controld/group/views.py",
        " + s.now - s.state.channel.since",
        "",
    ),
    Mutation(
        "a-restart-loses-the-start-counter",
        "invariant 24",
        "ocfs2_controld/fence/handover.py",
        "s.local(fs).started = start\n",
        "pass\n",
    ),
    Mutation(
        "gfs2-gets-time-to-reconnect",
        "invariant 27",
        "ocfs2_controld/fence/reconnect.py",
        "if silence.until > s.now and _shares_gfs2(s.state, node):",
        "if False:",
    ),
    Mutation(
        "the-last-lockspace-passes-its-locks-on",
        "invariant 27",
        "ocfs2_controld/drivers/dlm/lockspaces.py",
        "min(state.locals.keys() - {fs},",
        "min((x for x in state.locals.keys() - {fs} if state.locals[x].links),",
    ),
)
