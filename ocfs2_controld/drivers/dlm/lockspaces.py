"""The lifecycle of a lockspace on this node. The kernel reports its start and end, whoever created it. Pure.

    handle_uevent   the kernel waits: a program joins or leaves
    settle_join     the join goes to the group (JOINING), which takes locks, stops, and links (group/phases.py)
    start           all members have stopped, and the entries of lost nodes are removed: START
    kernel_done     the START succeeded: this node is irrevocably a member (USED), and the kernel is answered
    refuse          or the join did not get that far in time (IDLE)
    leave           STOP, unlink, answer; the group is told in the same step (LEAVING)

The kernel handles one join or leave at a time, and waits for the answer indefinitely. So a leave waits for nobody, and
a join only briefly. Longer waits happen outside the kernel (admission.py).
"""

from errno import EAGAIN, EBUSY, EHOSTUNREACH, EINVAL, EIO, ENOENT, ENOTCONN, EPERM, ETIMEDOUT, EUCLEAN
from typing import Final

from libo2cb.engine.advice import IS_DISKLESS, UNDECLARE_DISKLESS
from libo2cb.events import Event, log
from libo2cb.kernel.dlm.port import Lockspace, Running, Waits
from ocfs2_controld.core import votes
from ocfs2_controld.core.actions import CallKernel
from ocfs2_controld.core.events import Call, JoinScreened, KernelDone, PortTested
from ocfs2_controld.core.filesystem import RESTARTED, Local, RefusedJoin, Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.dlm import ledger, local_entry, recovery, replay_hold, stagger
from ocfs2_controld.drivers.dlm.state import SinceStart, WaitingJoin, dlm_state, is_removing, update
from ocfs2_controld.group import kernel_calls
from ocfs2_controld.group.stop import stop_group
from ocfs2_controld.mount.limits import check_limits
from ocfs2_controld.mount.requests import set_usage
from ocfs2_controld.status.reasons import engine_wait, fence_wait, leave_wait, mount_wait, title, unfenced
from protocol.framing import BadMessage
from protocol.frozen import FrozenMap, replace
from protocol.group import Group, Phase
from protocol.ordering import check_lockspace

MAX_REFUSED: Final = 16
"""Refused joins that status remembers."""
_PHASES: Final = (Phase.LOCK, Phase.STOP, Phase.START)
"""The phases that a group goes through for a join, in order."""


def handle_uevent(s: Step, fs: str, waits: Waits, *, clean: bool = False) -> None:
    """Handle a join or leave for which the kernel waits."""
    state, join = s.state, dlm_state(s.state).join
    answered = any(isinstance(a, CallKernel) and a.call is Call.ANSWER for a in s.actions)
    if answered or (join is not None and (join.fs, Waits.JOIN) == (fs, waits)):
        return  # a repeat of the same event: the next cannot come before our answer has reached the kernel
    s.do(log(Event.LOCKSPACE_ASKED, fs=fs, what=waits.value))
    if waits is Waits.LEAVE:
        leave(s, fs, clean=clean)
        _answer(s, fs, waits)
        return
    if state.local(fs).usage is Usage.USED:
        leave(s, fs)  # the lockspace that we know ended without an event, just before this daemon started
    update(state, join=WaitingJoin(fs, s.now + state.settings.join_seconds, asked_at=s.now))
    if state.settings.diskless:
        refuse(s, fs, EPERM, IS_DISKLESS, UNDECLARE_DISKLESS)
    elif invalid := _invalid(state, fs):
        refuse(s, fs, *invalid)


def _invalid(state: State, fs: str) -> tuple[int, str] | None:
    try:
        check_lockspace(fs)
    except BadMessage as error:
        return EINVAL, str(error)
    return check_limits(state, fs, "")


def settle_join(s: Step) -> None:
    """Advance the join that the kernel is waiting for: ask the mount group to admit this node, or fail the join.

    The group is asked only once an earlier leave of the same lockspace has finished, and nothing else blocks joins.
    """
    state, join = s.state, dlm_state(s.state).join
    if join is None or (Call.START.name, 0) in state.local(join.fs).calls:
        return
    join = _note_progress(s, join)
    ended = _prevents_renewal(state, join.fs)
    if ended and join.deadline <= s.now:
        reason = leave_wait(state, ended, s.now)
        refuse(s, join.fs, EBUSY, f"{title(state, ended)} has to be removed first: {reason.why}", reason.do)
    elif hopeless := _reason_to_refuse(state, join, s.now):
        refuse(s, join.fs, *hopeless)
    elif ended or _inherits_turn(state, join.fs) or (dlm_state(state).screens_joins and not join.screened):
        return
    elif _is_cleared(state.local(join.fs)) and state.join_block is None and untested(state) is None:
        set_usage(s, join.fs, Usage.JOINING)


def _inherits_turn(state: State, fs: str) -> bool:
    """Whether a new join has to wait, because the group is still handling an earlier join of this node.

    The new join must not take the place of that one. A's join is refused, so A sends Withdraw, and its program retries
    at once. If A used the first attempt's START for the second, the Withdraw would arrive afterwards, and B would start
    again without A. Also, the disks of the first attempt were compared with the members', and may be other disks.
    """
    g = state.group(fs)
    return state.me in (g.joiner, *g.members)


def _is_cleared(local: Local) -> bool:
    """Whether the daemon has finished cleaning up after an earlier lockspace of this name, so that a join may begin.

    A's START fails, and the removal of its member entries waits for the retry delay. The program mounts again at once,
    and the kernel creates a new lockspace of the same name. If the old record were used for it, the daemon would skip
    setting the new lockspace's id.
    """
    return local.usage is Usage.IDLE and not local.region and not local.links


def _prevents_renewal(state: State, fs: str) -> str:
    """Return an ended lockspace whose record holds up this node's first join; empty if there is none.

    The end of the last lockspace can leave the kernel unable to send to a peer, until o2cb_controld has recreated that
    peer's entry. It does so only when no node-entry lock is held. The record of an ended lockspace keeps locks for its
    member entries, and for another node's join until the Leave has come back. They must not pass to the next one.
    """
    if any(local.usage is Usage.USED for local in state.locals.values()):
        return ""
    return min(state.locals.keys() - {fs}, default="")


def _note_progress(s: Step, join: WaitingJoin) -> WaitingJoin:
    """Restart the timeout of this node's join whenever it, or a join ahead of it in the queue, has finished a phase.

    After a power cut all nodes mount at once. The last in the queue would otherwise time out although nothing was
    stuck.
    """
    g = s.state.group(join.fs)
    order = g.queue if g.joiner is None else (g.joiner, *g.queue)
    if s.state.me not in order or s.state.local(join.fs).echo is not None:  # the echo has set a deadline of its own
        return join
    ahead = len(_PHASES) * order.index(s.state.me) - (_PHASES.index(g.phase) if g.phase in _PHASES else 0)
    if join.ahead is None:
        join = replace(join, ahead=ahead)
    elif ahead < join.ahead:
        # A daemon that has stood still may read of progress long after the deadline, which must not excuse that wait.
        join = replace(join, ahead=ahead, deadline=min(s.now, join.deadline) + s.state.settings.join_seconds)
    update(s.state, join=join)
    return join


def untested(state: State) -> WaitingJoin | None:
    """Return the join that still waits for the test of the DLM's TCP port, or None.

    If a firewall blocks that port, the join would hang in the kernel, and freeze the volume on all members.
    """
    dlm = dlm_state(state)
    return dlm.join if dlm.tests_port and dlm.join is not None and not dlm.join.tested else None


def port_tested(s: Step, result: PortTested) -> None:
    """Handle the result of testing the DLM's TCP port: let the waiting join go ahead, or refuse it."""
    join = untested(s.state)
    if join is None or join.fs != result.fs:
        return
    if result.why:
        refuse(s, join.fs, EHOSTUNREACH, result.why, result.do)
    else:
        update(s.state, join=replace(join, tested=True))


def screened(s: Step, result: JoinScreened) -> None:
    """Let the waiting join go ahead, or refuse it, as the plugin that looks for harmful mounts has decided."""
    join = dlm_state(s.state).join
    if join is None or (join.fs, join.asked_at) != (result.fs, result.asked_at):
        return
    if result.errno:
        refuse(s, join.fs, result.errno, result.why, result.do)
    else:
        update(s.state, join=replace(join, screened=True))


def _reason_to_refuse(state: State, join: WaitingJoin, now: float) -> tuple[int, str] | None:
    """Return an errno and a message if the waiting join should fail now; None if it may go on waiting.

    While it waits, the kernel holds up this node's other mounts and unmounts. So it fails at once if it cannot succeed
    soon.
    """
    engine = state.engine
    if state.join_block is not None and state.join_block.confirmed:
        return EBUSY, state.join_block.why
    if state.fencing.self_fenced:
        return EIO, mount_wait(state, join.fs, now).why
    if moving := local_entry.wait(state):
        return EAGAIN, f"try again after {moving.why}"
    if not engine.up and state.table is not None:
        return ENOTCONN, f"{state.settings.setup.engine_unavailable}: {engine.why}"
    if engine.ring is not None and not engine.quorate:
        return ENOTCONN, f"no quorum ({len(engine.members)}/{len(engine.nodes)} nodes present)"
    # A node that was never seen may be about to start its daemon.
    pending = unfenced(state, (x for x in state.group(join.fs).lost if not x.unknown))
    if pending and state.needs_acknowledgement:
        return EAGAIN, fence_wait(state, pending[0], now).why
    if join.deadline <= now:
        after = "" if votes.unacknowledged(state, join.fs) else f" after {state.settings.join_seconds:.0f} s"
        return ETIMEDOUT, f"gave up{after}: {mount_wait(state, join.fs, now).why}{replay_hold.hint(state, join.fs)}"
    return None


def refuse(s: Step, fs: str, errno: int, why: str, do: str = "") -> None:
    """Fail the join that the kernel is waiting for, if there still is one for this lockspace.

    The other members need not be asked first, because this node has not taken any DLM lock yet.
    """
    state, join = s.state, dlm_state(s.state).join
    if join is None or join.fs != fs:
        return
    refused = RefusedJoin(fs, errno, why, do or mount_wait(state, fs, s.now).do or _engine_advice(state), s.now)
    if state.local(fs).usage is Usage.JOINING:
        set_usage(s, fs, Usage.IDLE)
        kernel_calls.take_down(s, fs)
    _answer(s, fs, Waits.JOIN, errno, f"{why}; do: {refused.do}" if refused.do else why)
    update(state, refused_joins=(*dlm_state(state).refused_joins, refused)[-MAX_REFUSED:])


def _engine_advice(state: State) -> str:
    """Return the remedy for a join that is refused because corosync is down or has no quorum; otherwise empty.

    Such a join can be refused during the state exchange, when the usual reason for a waiting mount names no remedy.
    """
    return reason.do if (reason := engine_wait(state)) else ""


def needs_no_stop(state: State, fs: str, g: Group) -> bool:
    """Return whether a lockspace that this daemon found running may go on, although its group has a new START.

    B has failed, and A's daemon is replaced while its kernel is still removing B. No other daemon has a table, so the
    group starts anew. The STOP would wait for the end of that recovery (rejoin.py). It can be left out if it would
    change nothing, and no other kernel takes part.
    """
    local = state.local(fs)
    if not local.found_running or not is_removing(state, fs) or state.table is None:
        return False
    is_alone = g.members == (state.me,) and local.links.keys() == {state.engine.local}
    return is_alone and set(g.lost) <= set(state.table.fenced)


def start(s: Step, fs: str) -> None:
    """Ask the kernel to start the lockspace, now that all members have stopped and are listed in it.

    The START still waits until the failed nodes' entries are removed (recovery.py), and for a short delay (stagger.py).
    """
    if recovery.unforgotten(s.state, fs) or stagger.must_wait(s, fs, s.state.group(fs)):
        return
    if s.state.local(fs).found_running:  # see `needs_no_stop`
        s.local(fs).found_running = False
        _started(s, fs)
    else:
        kernel_calls.ask_kernel(s, fs, Call.START)


def kernel_done(s: Step, event: KernelDone) -> None:
    """Handle the result of a kernel call for a lockspace.

    Results are handled before any other event, so the group is still as it was when the call was requested.
    """
    fs = event.fs
    if event.call in (Call.STOP, Call.ANSWER):
        if event.errno:  # a join could not be admitted, and has failed
            s.do(log(Event.KERNEL_REFUSED, "error", fs=fs, call="answer", errno=event.errno, cause=event.why))
            leave(s, fs)
        return
    if event.call is Call.MAKE_REGION and fs in s.state.locals:
        s.local(fs).gfs2 = event.journals is not None
    if event.call is Call.START and event.errno in (0, EUCLEAN):
        # The group takes the START of a held lockspace as made, so nobody is expelled, and the failed
        # node may return to other lockspaces. No member's kernel finishes its recovery without this one.
        s.local(fs).held = event.errno == EUCLEAN
        event = replace(event, errno=0)
    kernel_calls.kernel_done(s, event)
    if event.call is Call.UNLINK and not event.errno:
        ledger.unlinked(s, fs, event.number)
    if event.call is Call.START and event.errno in (0, EBUSY, EIO):
        _started(s, fs)
        if event.errno:  # it is unknown whether the lockspace runs
            stop_group(s, fs, event.why)
    elif event.errno and s.state.local(fs).usage is Usage.JOINING:
        refuse(s, fs, event.errno, event.why)  # the members are stopped for it, and must not wait for retries
    elif event.call is Call.START and event.errno == ENOENT:
        leave(s, fs)


def _started(s: Step, fs: str) -> None:
    """Record that the kernel has started the lockspace. If this node was joining, tell the kernel that it has joined.

    That is done without waiting for the other members, because the join can no longer be cancelled: from its first
    START, this node has a slot in their kernels. The mount still returns only when all members have started (invariant
    10), since the kernel's own recovery waits for them.
    """
    kernel_calls.mark_running(s, fs, s.state.group(fs))
    s.local(fs).driver_state = None
    if s.state.local(fs).usage is Usage.JOINING:
        set_usage(s, fs, Usage.USED)
        _answer(s, fs, Waits.JOIN)


def leave(s: Step, fs: str, *, clean: bool = False) -> None:
    """Stop a lockspace on this node and leave its group, after the kernel has released all its locks.

    It is safe for a leaving node to stop alone, so this works without quorum and without corosync.
    """
    stop_group(s, fs, "this node leaves")
    s.local(fs).held = False
    known = SinceStart(left_cleanly=frozenset({s.state.engine.local})) if clean else None
    set_usage(s, fs, Usage.LEAVING).driver_state = known
    kernel_calls.take_down(s, fs)


def _answer(s: Step, fs: str, waits: Waits, errno: int = 0, why: str | None = None) -> None:
    """Answer the uevent of a join or leave. This must be the last kernel call for it.

    A STOP after the answer would never return. And if the daemon is killed before the answer, its successor still finds
    the uevent pending, and can finish the work.
    """
    update(s.state, join=None)
    update(s.state, refused_joins=tuple(x for x in dlm_state(s.state).refused_joins if x.fs != fs))
    line = log(Event.LOCKSPACE_ANSWERED, "error" if errno else "info", fs=fs, what=waits.value, errno=errno, cause=why)
    s.do(CallKernel(Call.ANSWER, fs, errno), line)


def adopt(s: Step, space: Lockspace, source: tuple[str, str], entries: frozenset[int]) -> None:
    """Take over a lockspace from an earlier run, without clearing anything that is running (invariant 5).

    Args:
        space: the lockspace, as the kernel shows it.
        source: device path and label, if it is mounted.
        entries: the nodes that have a comms entry.
    """
    fs = space.name
    if space.waits is Waits.JOIN and not space.links:
        handle_uevent(s, fs, Waits.JOIN)
        return
    local = set_usage(s, fs, Usage.USED)
    local.region, local.links = True, FrozenMap(dict.fromkeys(space.links))
    local.held, local.gfs2 = space.held, space.gfs2
    local.found_running = space.running in (Running.STARTING, Running.RUNNING)
    local.driver_state = SinceStart(inherited=frozenset(space.links), unlinked=entries.difference(space.links))
    local.stopped_at = s.now
    local.stop_cause = RESTARTED
    local.mount_points, (local.path, local.label) = s.state.mounts.get(fs, ()), source
    s.do(log(Event.ADOPTED, fs=fs, links=list(space.links)))
    if space.running is Running.STOPPED:
        s.do(CallKernel(Call.STOP, fs))  # one whose recovery has failed, or has not begun yet, looks the same
    if space.running in (Running.ENDING, Running.GONE):
        leave(s, fs)
    elif space.waits is Waits.LEAVE:
        handle_uevent(s, fs, Waits.LEAVE)
    elif space.waits is Waits.JOIN and local.found_running:
        _answer(s, fs, Waits.JOIN)
    elif space.waits is Waits.JOIN:
        # Nothing shows whether it was ever started, so it can neither continue as a member nor join as a new one.
        leave(s, fs)
        update(s.state, join=WaitingJoin(fs, s.now))
        refuse(s, fs, EAGAIN, "ocfs2_controld was restarted during the join: try again")
