"""The events that the daemons log. They are an interface: status, tests and the invariant checks read them.

Each log line has time (UTC), level, node, daemon and event, plus the fields listed here. The JSON format adds `mono`
(monotonic nanoseconds), `boot` (the boot id) and `incarnation` (this run of the daemon). A group is identified by `fs`
(its UUID), a node's boot by `life` ("NUMBER/BOOTID" or "NUMBER/unknown"), a START as "RING#COUNT", and a membership
change by its hash.
"""

from enum import StrEnum
from typing import TypeAlias

from protocol.frozen import frozen

Field: TypeAlias = str | int | float | bool | list[str] | list[int] | None


class Event(StrEnum):
    """A log event. The comment on each lists its fields."""

    # either daemon
    STARTING = "starting"  # version, pid, driver
    READY = "ready"  # cause
    NOT_READY = "not_ready"  # cause
    EXITING = "exiting"  # cause
    SIGNAL_REFUSED = "signal_refused"  # signal, cause
    REPLACED = "replaced"  # a successor was announced; all state is left in place
    NAME_TAKEN = "name_taken"  # socket, pid, program
    ENGINE_UP = "engine_up"  # cluster, local
    ENGINE_DOWN = "engine_down"  # cause
    MEMBERS = "members"  # ring, quorate, members, joined, left, excused_by
    CONFIGURED = "configured"  # nodes
    NOTE = "note"  # cause: something about the cluster's configuration that an operator should know
    SHUTDOWN_ASKED = "shutdown_asked"  # question
    SHUTDOWN_ANSWERED = "shutdown_answered"  # question, allow, cause
    WAITING = "waiting"  # what, seconds, cause: anything stuck for longer than five seconds
    VIOLATION = "violation"  # peer, cause: a client, peer or message violated the protocol
    LOGS_DROPPED = "logs_dropped"  # count, cause
    PLUGIN_FAILED = "plugin_failed"  # plugin, cause
    SURPRISE = "surprise"  # state, cause: an unexpected (state, event) pair

    # o2cb_controld
    CLUSTER_MADE = "cluster_made"  # cluster
    CLUSTER_ADOPTED = "cluster_adopted"  # cluster, nodes
    CLUSTER_REMOVED = "cluster_removed"  # cluster
    NODE_WANTED = "node_wanted"  # number, name, address, port
    NODE_UNWANTED = "node_unwanted"  # number
    NODE_UNFIT = "node_unfit"  # number, name, cause: not a valid node for o2cb
    CHANGE_QUEUED = "change_queued"  # number, name, links (regions), cause
    CHANGE_CANCELLED = "change_cancelled"  # number
    NODE_MADE = "node_made"  # number, name, address, port
    NODE_REMOVED = "node_removed"  # number, name, address, port
    NODE_REFUSED = "node_refused"  # number, name, errno, cause: the kernel returned an error; retried later
    LOCK_ASKED = "lock_asked"  # number, address, port, request
    LOCK_GRANTED = "lock_granted"  # number, address, port, request
    LOCK_QUEUED = "lock_queued"  # number, request, cause
    LOCK_REFUSED = "lock_refused"  # number, request, errno, cause
    LOCK_CANCELLED = "lock_cancelled"  # number, request
    HEARTBEAT_UP = "heartbeat_up"  # region, device, number, name: a node has begun to heartbeat in this region
    HEARTBEAT_DOWN = "heartbeat_down"  # region, device, number, name: it has unmounted, or is dead
    HEARTBEAT_STOPPED = "heartbeat_stopped"  # region, device: this node has left the region, and sees nobody in it

    # ocfs2_controld, for the CPG group and the mount groups
    VIEW = "view"  # ring, members
    STATED = "stated"  # ring, life
    CHANGE_COMPLETE = "change_complete"  # change, ring, members (boots)
    MESSAGE_DROPPED = "message_dropped"  # change, peer, cause
    GROUP_STOPPED = "group_stopped"  # fs, cause
    GROUP_STARTED = "group_started"  # fs, start, ring (of the change), members (boots), lost (boots)
    GROUP_HELD = (
        "group_held"  # in place of group_started, with its fields: GFS2 would skip a journal, and stays stopped
    )
    GROUP_FINISHED = "group_finished"  # fs, start, members (boots)
    GROUP_RAN_ON = "group_ran_on"  # fs, start, members (boots): it kept running while this daemon was down
    JOIN_ASKED = "join_asked"  # fs
    JOIN_BEGUN = "join_begun"  # fs, life
    JOIN_UNDONE = "join_undone"  # fs, life, cause
    LEFT = "left"  # fs, life: when its own Leave is delivered
    AWAY = "away"  # life: its daemon left the CPG group, but the node is still in the cluster
    LIFE_LOST = "life_lost"  # fs, life, cause
    LIFE_FENCED = "life_fenced"  # life, cause
    SELF_FENCED = "self_fenced"  # cause: another node has removed this one's reservation key
    FENCE_STUCK = "fence_stuck"  # life, kind, cause: some node begins to fence a member that hangs the others
    FENCE_REQUESTED = "fence_requested"  # life, uid: an operator asks for a fence
    FENCE_BEGUN = "fence_begun"  # life, attempt
    FENCE_FAILED = "fence_failed"  # life, attempt, cause, retry (seconds)
    FENCE_ANSWERED = "fence_answered"  # life, code, output, seconds, cause: the result of a fence command
    FENCE_TESTED = "fence_tested"  # name, agent, ok, cause: a test of a device that fences nobody
    RESERVATION = "reservation"  # action (register or reserve), device, key: done to a shared disk
    VALIDATION = "validation"  # name, device, cause: this node has tried to remove that key for `ocfs2_ctl validate`
    KEY_RETURNED = "key_returned"  # name: a fenced, absent node has its reservation key again
    EXPELLED = "expelled"  # peer, cause
    PUT_OUT = "put_out"  # cause: other nodes have recovered this boot, so this node self-fences
    NODE_PUT_OUT = "node_put_out"  # peer, cause: evicted through corosync; does not count as a fence
    REFUSED_PEER = "refused_peer"  # peer, cause: a handshake block is incompatible
    LOCK_HELD = "lock_held"  # number, address, port
    LOCK_CLOSED = "lock_closed"  # number, address, port
    REGION_MADE = "region_made"  # fs
    REGION_REMOVED = "region_removed"  # fs
    LINKED = "linked"  # fs, number, name, address, life
    UNLINKED = "unlinked"  # fs, number, name
    KERNEL_REFUSED = "kernel_refused"  # fs, call, errno, cause
    LINKS_REFUSED = "links_refused"  # errno, cause: at start; each MOUNT is refused with it
    ADOPTED = "adopted"  # fs, links (node numbers): found in the kernel at start

    # ocfs2_controld, for the lockspaces of the dlm driver
    LOCKSPACE_ASKED = "lockspace_asked"  # fs, what (join, leave): the kernel waits for an answer
    LOCKSPACE_ANSWERED = "lockspace_answered"  # fs, what, errno, cause
    FORGET_ASKED = "forget_asked"  # fs, life, cause
    FORGOTTEN = "forgotten"  # fs, life
    INTERLOCK_REFUSED = "interlock_refused"  # fs, call (unlink, link, start), peer, cause
    REFRESHED = "refreshed"  # volume, peer, size, cause: a logical volume was refreshed for ocfs2_grow
    RIVAL = "rival"  # peer, cause: dlm_controld runs in this cluster
    DAMAGE_FOUND = "damage_found"  # fs, peer, cause
    DAMAGE_ENDED = "damage_ended"  # fs, peer, cause
    KERNEL_PROBLEM = "kernel_problem"  # kind, fs, peer, cause: I/O cannot proceed; the kinds are in protocol/health.py
    KERNEL_PROBLEM_ENDED = "kernel_problem_ended"  # kind, fs, peer, cause
    CACHE_DROP_BEGUN = "cache_drop_begun"  # fs, peer, pages, cause: to shorten the lock recovery on that peer
    CACHE_DROPPED = "cache_dropped"  # fs, peer, pages, seconds
    CACHE_DROP_FAILED = "cache_drop_failed"  # fs, peer, pages, cause
    JOURNAL_REPLAY_BEGUN = "journal_replay_begun"  # fs, name: of the failed node; a quick replay has no such line
    JOURNAL_REPLAYED = "journal_replayed"  # fs, name, journal, seconds: by this node or by another

    # ocfs2_controld, for its clients
    MOUNT_ASKED = "mount_asked"  # fs, pid, uid, program, device, service
    MOUNT_ANSWERED = "mount_answered"  # fs, code, cause, service
    MOUNT_RESULT = "mount_result"  # fs, code, service
    UNMOUNT_ASKED = "unmount_asked"  # fs, pid, uid, program, service
    UNMOUNT_ANSWERED = "unmount_answered"  # fs, code, cause, service
    CLIENT_LOST = "client_lost"  # fs, cause: disconnected between MOUNT and MRESULT, or its STATUS could not be sent
    MOUNT_SEEN = "mount_seen"  # fs, mount_point
    MOUNT_GONE = "mount_gone"  # fs
    DEADLINE = "deadline"  # fs, cause: a MOUNT timed out
    ACKNOWLEDGED = "acknowledged"  # life, uid: an operator confirms that the node is off


@frozen
class Log:
    """A log entry as a value, so that a state machine can emit it without I/O.

    Attributes:
        fields: the event's fields, as (name, value) pairs.
        level: debug, info, warning or error.
    """

    event: Event
    fields: tuple[tuple[str, Field], ...] = ()
    level: str = "info"


def log(event: Event, level: str = "info", **fields: Field) -> Log:
    """Build a Log, omitting fields whose value is None."""
    return Log(event, tuple((k, v) for k, v in fields.items() if v is not None), level)
