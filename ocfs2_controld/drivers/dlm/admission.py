"""Answers a client's mount request with the dlm driver, as soon as the kernel's join would succeed. Pure.

mount.ocfs2 asks the daemon before it calls mount(2). It is kept waiting here, for example for quorum or a fence,
because a join that waits inside the kernel blocks all other joins and leaves on this node.

This *admission* reserves nothing. The actual join and leave are later uevents from the kernel. So the client's report
of its result, its unmount request and its exit do not affect the mount group.
"""

from errno import EBUSY, EINVAL, EPERM, ETIMEDOUT
from typing import Final

from libo2cb.engine.advice import IS_DISKLESS, UNDECLARE_DISKLESS
from libo2cb.events import Event, log
from ocfs2_controld.core.filesystem import Details, MountEvent, RefusedJoin, Role, Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.dlm.lockspaces import MAX_REFUSED
from ocfs2_controld.drivers.dlm.state import Mounter, dlm_state, update
from ocfs2_controld.mount.requests import ALREADY, answer_mount, answer_unmount, defer_answer, with_warning
from ocfs2_controld.status.reasons import admission_wait, wrong_cluster
from protocol.group import Join, Withdraw

_TUNEFS: Final = "tunefs.ocfs2"
_TOOLS: Final = frozenset({_TUNEFS, "fsck.ocfs2", "mkfs.ocfs2"})
"""They take locks with value blocks of 32 bytes. In the lockspace of a mount, fs/dlm copies 64 bytes into those."""


def handle_request(s: Step, event: MountEvent, fs: str, d: Details) -> None:
    """Handle a client's request or disconnection."""
    state = s.state
    if event is MountEvent.MOUNT:
        defer_answer(s, fs, d)
        mounter = Mounter(d.cluster, d.label, s.now + state.settings.mount_seconds)
        update(state, mounters=dlm_state(state).mounters.put(d.connection, mounter))
    elif event is MountEvent.UNMOUNT:
        answer_unmount(s, fs, d, 0, "OK")
    elif event is MountEvent.CLIENT_GONE and d.connection in dlm_state(state).mounters:
        s.do(log(Event.CLIENT_LOST, fs=fs, cause="while its MOUNT waited"))
        update(state, mounters=dlm_state(state).mounters.without(d.connection))


def settle(s: Step) -> None:
    """Answer each waiting mount request that may now go ahead, has to be refused, or has timed out."""
    state = s.state
    for connection, mounter in dlm_state(state).mounters.items():
        fs, service = state.sessions[connection].fs, state.sessions[connection].service
        if (answer := _refuse_tool(s, fs, service) or _decide(s, fs, mounter)) is None:
            _have_unseen_fenced(s, fs)
        else:
            if answer[0] == 0 and (service in _TOOLS or fs == dlm_state(state).tool_lockspace):
                update(state, tool_lockspace=fs if service in _TOOLS else "")
            update(state, mounters=dlm_state(state).mounters.without(connection))
            answer_mount(s, fs, connection, *answer, role=Role.MOUNTING if answer[0] in (0, ALREADY) else Role.FREE)


def _refuse_tool(s: Step, fs: str, service: str) -> tuple[int, str] | None:
    """Keep a tool out of the lockspace of a mount. The tool does not print the reason, so status gets it."""
    if service not in _TOOLS or not (obstacle := _obstacle(s.state, fs, service)):
        return None
    why = f"{service} could corrupt the kernel's memory, because {obstacle}"
    others = (it for it in dlm_state(s.state).refused_joins if it.fs != fs)
    update(s.state, refused_joins=(*others, RefusedJoin(fs, EBUSY, why, "", s.now))[-MAX_REFUSED:])
    return EBUSY, why


def _obstacle(state: State, fs: str, service: str) -> str:
    local = state.local(fs)
    clients = (it for it in state.sessions.values() if it.fs == fs and it.role is not Role.FREE)
    if local.mount_points or any(it.service not in _TOOLS for it in clients):
        return "this node has the volume mounted; unmount it on all nodes, or use ocfs2_ctl grow"
    # The mount table lacks a container's mount, and one that was unmounted lazily. The other tools notice those
    # themselves. The lockspace of a tool that was killed does not count: the next run removes it.
    is_of_tool = fs == dlm_state(state).tool_lockspace and not local.path
    if service == _TUNEFS and local.usage in {Usage.JOINING, Usage.USED} and not is_of_tool:
        return "this node still uses the volume; end the container or program that keeps it"
    return ""


def _decide(s: Step, fs: str, mounter: Mounter) -> tuple[int, str] | None:
    state = s.state
    if state.engine.cluster not in ("", mounter.cluster):
        return EINVAL, wrong_cluster(mounter.cluster, state.engine.cluster)
    if state.local(fs).usage is Usage.USED:
        return ALREADY, with_warning(s, "Already mounted, go ahead")
    if state.settings.diskless:
        return EPERM, f"{IS_DISKLESS}; {UNDECLARE_DISKLESS}"
    if state.join_block is not None and state.join_block.confirmed:
        return EBUSY, state.join_block.why
    reason = admission_wait(state, fs, s.now)
    if reason is None:
        return 0, with_warning(s, "OK")
    if s.now < mounter.deadline:
        return None
    s.do(log(Event.DEADLINE, "warning", fs=fs, cause=reason.why))
    return ETIMEDOUT, f"gave up after {state.settings.mount_seconds:.0f} s: {reason.why}"


def _have_unseen_fenced(s: Step, fs: str) -> None:
    """Trigger startup fencing for a waiting mount request, by asking to join and cancelling that at once.

    Unseen nodes are fenced only when a mount group waits for them, and the mount has not created one yet. The cancelled
    join leaves such a group in the table.
    """
    state = s.state
    unseen = state.complete and state.has_quorum and state.join_block is None and state.table and state.table.unseen
    if unseen and state.group(fs).idle and fs not in state.locals and s.send(Join(fs)):
        s.send(Withdraw(fs))
