"""The simulated cluster in which the last step of a lock recovery takes time, if it has removed a member.

The lockspace runs meanwhile. But a STOP returns only at the end of the step, and blocks the daemon until then. Such a
STOP fails the run, unless something else has happened besides the departure that caused the step. It excuses the loss
of its node only once it has waited for the grace time.
"""

from libo2cb.kernel.dlm.port import Waits
from libo2cb.sandbox.engine.model import Activity
from ocfs2_controld.core.actions import CallKernel
from ocfs2_controld.core.events import Call, KernelRemoving
from ocfs2_controld.drivers.dlm.state import dlm_state
from protocol.group import Phase
from tests.cluster.dlm.checked import DlmCheckedCluster
from tests.cluster.invariants import InvariantViolation
from tests.cluster.machines import short
from tests.invariants.history import Engine


class RemovalCluster(DlmCheckedCluster):
    """The cluster.

    Attributes:
        step_seconds: returns the length of the next step on a node.
        removed: (A, lockspace, B): A has unlinked B, and no recovery has run to its end since.
        step_ends: by node and lockspace, when the running step ends.
        troubles: how many unmounts and faults there have been since the cluster was last calm. A running step is one.
        blocked: the boots whose daemon has had to wait for a step.
        stalled: the boots whose daemon has waited for steps for the grace time on end.
    """

    _now = 0.0

    def __init__(self, size, **options):
        super().__init__(size, **options)
        self.step_seconds = lambda _number: 0.0
        self.removed = set()
        self.step_ends = {}
        self.troubles = 0
        self.blocked = set()
        self.stalled = set()
        self._blocked_since = {}

    # The kernel.

    def _carry_out(self, node, call):
        done = super()._carry_out(node, call)
        # The kernel removes only a node that its last START had, and not one that was merely linked.
        if call.call is Call.UNLINK and not done[0].errno and call.number in node.kernel.members(call.fs):
            self.removed.add((node.number, call.fs, call.number))
        return done

    def _recovered(self, fs, members):
        super()._recovered(fs, members)
        for number in sorted(members):
            if any(entry[:2] == (number, fs) for entry in self.removed):
                self.step_ends[number, fs] = self.now + self.step_seconds(number)
        self._end_steps()

    def _ended(self, node, fs):
        """A leave amid a join gets a STOP of its own, right after the START that has already removed the leaver."""
        others = (other.kernel for other in self.nodes.values() if other is not node)
        if (node.number, fs) in self.through and any(fs in it.dlm.spaces and not it.members(fs) for it in others):
            self.troubles += 1
        self._forget(node.number, fs)
        super()._ended(node, fs)

    def _end_steps(self):
        for (number, fs), end in list(self.step_ends.items()):
            if end <= self.now:
                self._forget(number, fs)

    def _forget(self, number, fs):
        self.step_ends.pop((number, fs), None)
        self.removed = {entry for entry in self.removed if entry[:2] != (number, fs)}

    def _ocfs2_step(self, state, taken):
        """The driver's port looks at the kernel's log before each step."""
        node = next(node for node in self.nodes.values() if node.ocfs2 is state)
        members = frozenset((fs, gone) for n, fs, gone in self.removed if n == node.number and node.kernel.runs(fs))
        if members != dlm_state(state).removing:
            taken = [*taken, KernelRemoving(members)]
        return super()._ocfs2_step(state, taken)

    # Troubles, besides those that the run injects.

    def power_off(self, number, *, unreceived=()):
        """Also by a fence, which can hit a node's next boot."""
        self.troubles += self.nodes[number].power
        super().power_off(number, unreceived=unreceived)

    def kill_ocfs2(self, number):
        """Two moments make the restart of a daemon a trouble, because all members then stop and start again.

        One is before the end of a START that the daemon takes part in. The other is when no daemon is left that knows
        the groups, unless this node is alone.
        """
        node = self.nodes[number]
        others = [other for other in self.nodes.values() if other.power and other is not node]
        if node.ocfs2 is not None:
            tables = [other.ocfs2.table for other in others if other.ocfs2 and other.ocfs2.table]
            groups = [table.groups.get(fs) for table in tables for fs in node.kernel.dlm.spaces]
            if (others and not tables) or any(g and g.phase not in (Phase.RUN, Phase.LOCK) for g in groups):
                self.troubles += 1
        super().kill_ocfs2(number)

    # A STOP during the step.

    def _is_blocked(self, node):
        call = node.ocfs2_todo[0] if node.ocfs2_todo else None
        if not isinstance(call, CallKernel) or call.call is not Call.STOP:
            return False
        if (node.number, call.fs) not in self.step_ends:
            return False
        if self.troubles < 2:
            raise InvariantViolation(f"invariant 24: n{node.number} stops {short(call.fs)} in the last step")
        self.blocked.add(node.life)
        return True

    def _waits(self, node, action):
        return (isinstance(action, CallKernel) and self._is_blocked(node)) or super()._waits(node, action)

    def choices(self):
        blocked = {("ocfs2 acts", str(n)) for n, node in self.nodes.items() if self._is_blocked(node)}
        return [choice for choice in super().choices() if choice not in blocked]

    def is_stalled(self, node):
        return node.life in self.stalled

    # Time.

    def wakes(self):
        """Time skips the polls of a held join, which see nothing new before the end of a step."""
        held = [join for n in self.nodes.values() if n.ocfs2 for join in dlm_state(n.ocfs2).delayed_joins.values()]
        polls = {join.poll_at for join in held} if self.step_ends else set()
        others = (at for at in super().wakes() if at not in polls)
        return [*others, *(join.until for join in held), *self.step_ends.values()]

    @property
    def now(self):
        return self._now

    @now.setter
    def now(self, later):
        if later > self._now:
            self._note_stalls(later)
            self._note_passed_time()
            self._now = later
            self._end_steps()

    def _note_stalls(self, later):
        blocked = (node.life for node in self.nodes.values() if self._is_blocked(node))
        self._blocked_since = {life: self._blocked_since.get(life, self._now) for life in blocked}
        self.stalled |= {life for life, since in self._blocked_since.items() if later >= since + self.grace}

    def _note_passed_time(self):
        for number, node in self.nodes.items():
            if self._is_blocked(node):
                self.fact(number, Engine.PAUSED)
                self.fact(number, Engine.RESUMED)
        running = [node for node in self.nodes.values() if node.power]
        is_late = any(choice[0] != "o2cb tick" for choice in self.choices())
        if is_late or not all(map(self._is_healthy, running)):
            self.troubles += 1
        elif all(map(self._is_calm, running)):
            self.troubles = int(bool(self.step_ends))

    def _is_healthy(self, node):
        engine = self.engine.engines[node.number]
        has_daemons = node.o2cb is not None and node.ocfs2 is not None and not node.paused and not node.ocfs2_todo
        is_in_cluster = engine.state is Activity.UP and engine.quorate and not engine.side
        return has_daemons and is_in_cluster and not node.refusals and node.life not in self.falsely_fenced

    def _is_calm(self, node):
        """An earlier trouble can still bring a STOP.

        An unmount does when its turn comes. So does the return of a node that has left while a daemon was restarted,
        because that daemon cannot rule out that the node has had quorum meanwhile.
        """
        if any(program.wants is Waits.LEAVE for program in node.kernel.programs):
            return False
        if node.ocfs2.table and node.ocfs2.table.unseen:
            return False
        return all(self._has_recovered(node, fs) for fs in node.kernel.dlm.spaces)

    def _has_recovered(self, node, fs):
        """A lockspace whose join still waits has no members."""
        members = node.kernel.members(fs)
        return all(self.nodes[n].kernel.runs(fs) and self.nodes[n].kernel.members(fs) == members for n in members)
