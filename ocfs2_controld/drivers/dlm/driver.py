"""The driver "dlm": a mount group is a lockspace of the kernel's DLM.

How it differs from "links":

- The kernel announces each join and leave by a uevent (lockspaces.py). A client's MOUNT only asks for admission
  (admission.py), and programs such as lvmlockd join without asking.
- STOP and START are calls to the kernel, and a stopped lockspace grants no locks.
- A failed node's entry is removed before the START, which makes the kernel replay its journal (recovery.py).
- A leave can need a journal replay too (withdraw.py).
- A node does not join with another disk than the members have (copies.py).
- A node joins again only when the kernels have finished removing it (rejoin.py).
- The lowest node starts a little later than the others (stagger.py).
"""

from collections.abc import Iterable, Iterator

from libo2cb.status.reason import NODE_IN_USE, Reason, waiting
from ocfs2_controld.core.actions import CallKernel
from ocfs2_controld.core.driver import Condition, Driver, PendingMount, Rules
from ocfs2_controld.core.events import (
    BackingsOffered,
    BackingsRead,
    Call,
    Event,
    KernelDone,
    KernelFound,
    KernelRemoving,
    LockspaceWaits,
    MountsRead,
    OrderingReceived,
    PortTested,
    PortTestsOffered,
)
from ocfs2_controld.core.filesystem import NO_DETAILS, Details, MountEvent, RefusedJoin, Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.dlm import admission, copies, lockspaces, recovery, rejoin, stagger, withdraw
from ocfs2_controld.drivers.dlm.state import DlmState, dlm_state, update
from ocfs2_controld.mount.requests import set_usage
from ocfs2_controld.status.reasons import name_of, o2cb_wait, previous_boot_wait, title
from protocol.frozen import replace
from protocol.group import Group, GroupTable, HaveLock, Leave, Started, Withdraw
from protocol.identity import Life
from protocol.ordering import Forgotten


class DlmDriver(Driver):
    """Drives lockspaces. See Driver for when each method is called."""

    rules = Rules(
        stop_freezes=True,
        replays_fenced=True,
        keeps_unseen_members=True,
        locks_per_boot=True,
        members_know_writers=True,
        always_acknowledges=True,
        extended_nodes=True,
    )

    def begin(self, state: State) -> None:
        """Set up the driver's state. The service lock is held for the whole run (monitor.py)."""
        state.service, state.driver_state = True, DlmState()

    def adopt(self, s: Step, found: KernelFound) -> None:
        """Take over each lockspace."""
        for space in found.lockspaces:
            lockspaces.adopt(s, space, found.sources.get(space.name, ("", "")), found.entries)

    def handle(self, s: Step, event: Event) -> bool:
        """Handle uevents, results of kernel calls, port tests, readings of disks and FORGOTTEN."""
        match event:
            case KernelDone():
                lockspaces.kernel_done(s, event)
            case LockspaceWaits():
                lockspaces.handle_uevent(s, event.fs, event.waits, clean=event.clean)
            case KernelRemoving():
                update(s.state, removing=event.members)
            case PortTestsOffered():
                update(s.state, tests_port=event.offered)
            case PortTested():
                lockspaces.port_tested(s, event)
            case BackingsOffered():
                copies.offered(s, reads=event.offered)
            case BackingsRead():
                copies.was_read(s, event)
            case OrderingReceived(Forgotten() as answer):
                recovery.handle_forgotten(s, answer)
            case _:
                return False
        return True

    def mount_event(self, s: Step, event: MountEvent, fs: str, details: Details = NO_DETAILS) -> None:
        """Apply the group's results to the kernel's join or leave. Client requests affect only admission."""
        if event is MountEvent.REFUSED:
            lockspaces.refuse(s, fs, details.code, details.text)
        elif event is MountEvent.LEFT:
            set_usage(s, fs, Usage.IDLE)
        else:
            admission.handle_request(s, event, fs, details)

    def mount_points_changed(self, s: Step, fs: str, _before: tuple[str, ...], table: MountsRead) -> None:
        """Record device and label for status, the only use of the mount table."""
        local = s.local(fs)
        local.path, local.label = table.sources.get(fs, (local.path, local.label))

    def give_up_join_by(self, s: Step, _fs: str, deadline: float) -> None:
        """Shorten the deadline of the kernel's join. There is only one at a time."""
        if (join := dlm_state(s.state).join) is not None:
            update(s.state, join=replace(join, deadline=min(join.deadline, deadline)))

    def ordering_reset(self, s: Step) -> None:
        """Drop the open FORGETs. Those that are still needed are sent again."""
        update(s.state, forgetting=frozenset())

    def table_replaced(self, s: Step, old: GroupTable) -> None:
        """Keep the failures that the new table has not heard of."""
        recovery.keep_dropped(s, old)

    def before_groups(self, s: Step) -> None:
        """Mark changing lockspaces, which wait for each other, and advance the kernel's join, which waits for them."""
        recovery.mark_changing(s)
        lockspaces.settle_join(s)

    def after_locks(self, s: Step) -> None:
        """Advance the kernel's join, which may have waited for a leave that has just ended."""
        lockspaces.settle_join(s)

    def settle(self, s: Step) -> None:
        """Answer the MOUNTs that can be answered."""
        admission.settle(s)
        copies.settle(s.state)

    def deadlines(self, state: State) -> Iterator[float]:
        """The timeouts of the kernel's join and of waiting MOUNTs, and the delays of STARTs and joins."""
        own = dlm_state(state)
        if own.join is not None:
            yield own.join.deadline
        yield from (mounter.deadline for mounter in own.mounters.values())
        yield from stagger.deadlines(state)
        yield from rejoin.deadlines(state)

    def stop(self, s: Step, fs: str) -> None:
        """Request the STOP. Actions run in order, so it has returned before any message of this step is sent."""
        s.do(CallKernel(Call.STOP, fs))

    def prepare(self, s: Step, fs: str, g: Group) -> None:
        """Unlink fenced nodes and have their entries removed."""
        recovery.prepare(s, fs, g)

    def may_start(self, s: Step, fs: str, g: Group) -> bool:
        """Return False if this node is leaving, or has already made this START.

        A has made this START, and stopped again because it lost and regained quorum. B is running, so A
        would start alone. Instead A reports that it has made the START, and then that it is stopped, so all restart.
        """
        if not lockspaces.takes_part(s.state, fs):
            return False
        if s.state.local(fs).started == g.start:
            s.send(Started(fs, g.start))
            return False
        return True

    def delays_join(self, s: Step, fs: str, g: Group) -> bool:
        """Return True while the kernel is still removing the joiner."""
        return rejoin.must_wait(s, fs, g)

    def lock_answer(self, s: Step, fs: str, g: Group, joiner: Life) -> HaveLock | None:
        """Return it once the disks have been read, and on the joiner compared."""
        return copies.lock_answer(s, fs, g, joiner)

    def lock_answered(self, s: Step, node: int, message: HaveLock) -> None:
        """Keep the member's disks."""
        copies.member_answered(s, node, message)

    def link_blocked_by(self, state: State, life: Life) -> str:
        """Return a lockspace that still needs the entry of the node's previous boot removed."""
        return recovery.blocking_lockspace(state, life)

    def start(self, s: Step, fs: str, _g: Group) -> None:
        """Ask the kernel to start. The group is told when the call has returned."""
        lockspaces.start(s, fs)

    def leave_message(self, state: State, fs: str) -> Leave:
        """Return a Leave that says whether it is known to be clean."""
        return withdraw.leave_message(state, fs)

    def member_left(self, s: Step, node: int, message: Leave | Withdraw) -> None:
        """Remember whether the leave was clean."""
        withdraw.member_left(s, node, message)

    def needs_recovery(self, state: State, fs: str, node: int) -> bool:
        """Return True unless the node is known to have left cleanly."""
        return withdraw.needs_recovery(state, fs, node)

    def warnings(self, state: State) -> Iterable[str]:
        """Warn that older daemons do not pass on a GFS2 withdraw."""
        return withdraw.warnings(state)

    def conditions(self, state: State, fs: str) -> Iterable[Condition]:
        """Return the condition that the entries of failed nodes have been removed."""
        return (Condition("forgotten", _forget_wait(state, fs)),)

    def slow_call(self, state: State) -> str:
        """Since Linux 6.12 the removal of a node waits until a TCP connect to it has timed out."""
        pending = dlm_state(state).forgetting
        return f"the removal of {name_of(state, min(life for life, _ in pending))}" if pending else ""

    def needs_o2cb(self, state: State, fs: str) -> bool:
        """Whether admission or the removal of a node entry needs o2cb_controld."""
        return any(x.fs == fs for x in self.pending_mounts(state)) or bool(recovery.unforgotten(state, fs))

    def pending_mounts(self, state: State) -> Iterator[PendingMount]:
        """The MOUNTs that wait for admission."""
        for connection, mounter in dlm_state(state).mounters.items():
            session = state.sessions[connection]
            yield PendingMount(session.fs, mounter.label, session.since, mounter.deadline)

    def untested_join(self, state: State) -> tuple[str, float] | None:
        """See lockspaces.untested."""
        join = lockspaces.untested(state)
        return None if join is None else (join.fs, join.deadline)

    def unread_backings(self, state: State) -> frozenset[tuple[str, float]]:
        """See copies.py."""
        readings = dlm_state(state).readings
        return frozenset((fs, each.asked_at) for fs, each in readings.items() if each.backings is None)

    def refused_joins(self, state: State) -> tuple[RefusedJoin, ...]:
        """Return the refused joins. Their programs got only an errno, so status shows the reason."""
        return dlm_state(state).refused_joins


DLM = DlmDriver()


def _forget_wait(state: State, fs: str) -> Reason | None:
    """Describe the lost boot's entry that blocks a lockspace's START or a join; None if there is none."""
    for life in recovery.unforgotten(state, fs):
        what = f"the removal of {name_of(state, life)} from the kernel"
        if pins := [title(state, other) for other, local in sorted(state.locals.items()) if life.node in local.links]:
            return waiting(NODE_IN_USE, f"{what}: {pins[0]} still links it")
        return o2cb_wait(state, f"{what}: {state.locks.why or 'o2cb_controld has not answered'}")
    g = state.group(fs)
    return previous_boot_wait(state, () if g.joiner is None else (*g.members, g.joiner))
