"""Old names of modules, functions, classes and constants, so that programs written against a release keep working.

This is the only place where an old name may appear. When you rename something:

- a module that moves gets a line in MOVED. The old name gives the same module as the new one, also to `python -m`;
- a module that is split gets a line in SPLIT;
- a public name of `libo2cb` or `protocol` gets a line in RENAMED.

Arguments, dataclass fields and methods that subclasses override cannot be aliased, so they keep their released names.
"""

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.abc import InspectLoader, Loader
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType
from typing import Any, Final

_ROOMS: Final = {
    "client": "connection join manager",
    "daemon": "machine",
    "kernel": "heartbeat inotify limits locks mount_port mounts nodes processes semaphores superblock verbose",
}
_DAEMON: Final = "cli logs memory notify pidfile server signals stream units units.__main__"

MOVED: Final = {
    **{f"libo2cb.{name}": f"libo2cb.{room}.{name}" for room, names in _ROOMS.items() for name in names.split()},
    **{f"libo2cb.service.{name}": f"libo2cb.daemon.{name}" for name in _DAEMON.split()},
    "libo2cb.check.knock": "libo2cb.kernel.syn_probe",
    "libo2cb.check.line": "libo2cb.status.check_line",
    "libo2cb.check.messages": "libo2cb.client.messages",
    "libo2cb.check.syn_probe": "libo2cb.kernel.syn_probe",
    "libo2cb.check.two_nodes": "libo2cb.fence.race",
    "libo2cb.check.words": "libo2cb.client.messages",
    "libo2cb.config_fencing": "libo2cb.config.fencing",
    "libo2cb.config_problems": "libo2cb.config.problems",
    "libo2cb.config_syntax": "libo2cb.config.syntax",
    "libo2cb.config_text": "libo2cb.config.text",
    "libo2cb.config_values": "libo2cb.config.values",
    "libo2cb.daemon.last_end": "libo2cb.daemon.last_exit",
    "libo2cb.daemon.making_way": "libo2cb.daemon.replacement",
    "libo2cb.daemon.parking": "libo2cb.daemon.fd_store",
    "libo2cb.daemon.shell": "libo2cb.daemon.event_loop",
    "libo2cb.daemon.threads": "libo2cb.threads",
    "libo2cb.engine.choose": "libo2cb.choose",
    "libo2cb.engine.corosync.cuts": "libo2cb.engine.corosync.link_monitor",
    "libo2cb.engine.corosync.said": "libo2cb.engine.corosync.callbacks",
    "libo2cb.engine.model": "libo2cb.sandbox.engine.model",
    "libo2cb.engine.sandbox": "libo2cb.sandbox.engine.ports",
    "libo2cb.engine.switchboard": "libo2cb.sandbox.engine.switchboard",
    "libo2cb.engine.values": "libo2cb.sandbox.engine.values",
    "libo2cb.engine.wire": "libo2cb.sandbox.engine.wire",
    "libo2cb.fence.running": "libo2cb.fence.runner",
    "libo2cb.fence.setup": "libo2cb.ctl.setup",
    "libo2cb.fence.setup.changes": "libo2cb.ctl.setup.changes",
    "libo2cb.fence.setup.config_edit": "libo2cb.ctl.setup.config_edit",
    "libo2cb.fence.setup.sbd": "libo2cb.ctl.setup.sbd",
    "libo2cb.fence.setup.scsi": "libo2cb.ctl.setup.scsi",
    "libo2cb.fence.trial": "libo2cb.fence.tester",
    "libo2cb.kernel.alive": "libo2cb.kernel.disk_heartbeat",
    "libo2cb.kernel.choose": "libo2cb.choose",
    "libo2cb.kernel.dlm.told": "libo2cb.kernel.dlm.tracker",
    "libo2cb.kernel.error_table": "libo2cb.error_table",
    "libo2cb.kernel.home": "libo2cb.sandbox.kernel.home",
    "libo2cb.kernel.journal": "libo2cb.sandbox.kernel.journal",
    "libo2cb.kernel.rules": "libo2cb.sandbox.kernel.rules",
    "libo2cb.kernel.sandbox": "libo2cb.sandbox.kernel.tree",
    "libo2cb.report_client": "libo2cb.client.report",
    "libo2cb.sandbox.ask": "libo2cb.sandbox.hub_client",
    "libo2cb.sandbox.mount_journal": "libo2cb.sandbox.kernel.mount_journal",
    "libo2cb.sandbox.mounts": "libo2cb.sandbox.kernel.mounts",
    "libo2cb.sandbox.refs": "libo2cb.sandbox.kernel.refs",
    "libo2cb.service": "libo2cb.daemon",
    "libo2cb.service.client": "libo2cb.daemon.ordering",
    "libo2cb.service.report": "libo2cb.status.schema",
    "libo2cb.service.report_groups": "libo2cb.status.schema_groups",
    "libo2cb.service.report_parts": "libo2cb.status.schema_parts",
    "libo2cb.service.ring": "libo2cb.daemon.logs",
    "libo2cb.service.threads": "libo2cb.threads",
    "libo2cb.status.of_groups": "libo2cb.status.findings_groups",
    "libo2cb.status.of_nodes": "libo2cb.status.findings_nodes",
    "libo2cb.tools.check": "libo2cb.ctl.check",
    "libo2cb.tools.check_output": "libo2cb.ctl.check_output",
    "libo2cb.tools.convert": "libo2cb.ctl.convert",
    "libo2cb.tools.convert_dlm": "libo2cb.ctl.convert_dlm",
    "libo2cb.tools.facts": "libo2cb.status.facts",
    "libo2cb.tools.fence_now": "libo2cb.ctl.fence_now",
    "libo2cb.tools.fenced": "libo2cb.ctl.fence_ack",
    "libo2cb.tools.grow": "libo2cb.ctl.grow",
    "libo2cb.tools.hb_ctl": "libo2cb.ctl.hb_ctl",
    "libo2cb.tools.human": "libo2cb.status.human",
    "libo2cb.tools.info": "libo2cb.ctl.status",
    "libo2cb.tools.lockspaces": "libo2cb.ctl.lockspaces",
    "libo2cb.tools.salvage": "libo2cb.ctl.salvage",
    "libo2cb.tools.screens": "libo2cb.status.screens",
    "libo2cb.tools.setup_o2cb": "libo2cb.ctl.setup.o2cb",
    "libo2cb.tools.silence": "libo2cb.tools.no_answer",
    "libo2cb.tools.verdict": "libo2cb.status.verdict",
    "libo2cb.tools.watch": "libo2cb.ctl.watch",
    "o2cb_controld.daemon": "o2cb_controld.runtime.daemon",
    "o2cb_controld.documents": "o2cb_controld.runtime.queries",
    "o2cb_controld.ending": "o2cb_controld.shutdown",
    "o2cb_controld.hands": "o2cb_controld.runtime.kernel",
    "o2cb_controld.ledger": "o2cb_controld.lock_requests",
    "o2cb_controld.lives": "o2cb_controld.drivers.dlm",
    "o2cb_controld.mind": "o2cb_controld.controller",
    "o2cb_controld.peers": "o2cb_controld.runtime.ordering_server",
    "o2cb_controld.reasons": "o2cb_controld.status.reasons",
    "o2cb_controld.remedies": "o2cb_controld.status.remedies",
    "o2cb_controld.report": "o2cb_controld.status.report",
    "o2cb_controld.waits": "o2cb_controld.status.waits",
    "ocfs2_controld.actions": "ocfs2_controld.core.actions",
    "ocfs2_controld.calls": "ocfs2_controld.group.kernel_calls",
    "ocfs2_controld.change": "ocfs2_controld.group.reconcile",
    "ocfs2_controld.clients": "ocfs2_controld.runtime.client_server",
    "ocfs2_controld.daemon": "ocfs2_controld.runtime.daemon",
    "ocfs2_controld.devices": "ocfs2_controld.runtime.mount_table",
    "ocfs2_controld.dlm": "ocfs2_controld.drivers.dlm",
    "ocfs2_controld.dlm.admission": "ocfs2_controld.drivers.dlm.admission",
    "ocfs2_controld.dlm.echo": "ocfs2_controld.group.echo",
    "ocfs2_controld.dlm.forgetting": "ocfs2_controld.drivers.dlm.recovery",
    "ocfs2_controld.dlm.hands": "ocfs2_controld.drivers.dlm.kernel",
    "ocfs2_controld.dlm.lockspaces": "ocfs2_controld.drivers.dlm.lockspaces",
    "ocfs2_controld.dlm.presence": "ocfs2_controld.drivers.dlm.monitor",
    "ocfs2_controld.dlm.state": "ocfs2_controld.drivers.dlm.state",
    "ocfs2_controld.dlm_tool": "ocfs2_controld.plugins.dlm_tool",
    "ocfs2_controld.dlm_tool.listing": "ocfs2_controld.plugins.dlm_tool.listing",
    "ocfs2_controld.dlm_tool.server": "ocfs2_controld.plugins.dlm_tool.server",
    "ocfs2_controld.dlm_tool.sides": "ocfs2_controld.plugins.registry",
    "ocfs2_controld.dlm_tool.status": "ocfs2_controld.plugins.dlm_tool.status",
    "ocfs2_controld.doing": "ocfs2_controld.runtime.executor",
    "ocfs2_controld.errands": "ocfs2_controld.runtime.tasks",
    "ocfs2_controld.events": "ocfs2_controld.core.events",
    "ocfs2_controld.evictions": "ocfs2_controld.core.votes",
    "ocfs2_controld.explain": "ocfs2_controld.status.reasons",
    "ocfs2_controld.fence_command": "libo2cb.fence.methods.command",
    "ocfs2_controld.fence_watch": "ocfs2_controld.fence.monitor",
    "ocfs2_controld.fencing": "ocfs2_controld.fence.coordinator",
    "ocfs2_controld.groupwork": "ocfs2_controld.group.phases",
    "ocfs2_controld.grow": "ocfs2_controld.plugins.grow",
    "ocfs2_controld.grow.lvm": "ocfs2_controld.plugins.grow.lvm",
    "ocfs2_controld.grow.round": "ocfs2_controld.plugins.grow.round",
    "ocfs2_controld.grow.side": "ocfs2_controld.plugins.grow.plugin",
    "ocfs2_controld.hands": "ocfs2_controld.drivers.links.kernel",
    "ocfs2_controld.holders": "ocfs2_controld.drivers.links.process_watch",
    "ocfs2_controld.locks": "ocfs2_controld.group.node_locks",
    "ocfs2_controld.neighbour": "ocfs2_controld.runtime.ordering_client",
    "ocfs2_controld.plocks": "ocfs2_controld.plugins.plocks",
    "ocfs2_controld.plocks.book": "ocfs2_controld.plugins.plocks.table",
    "ocfs2_controld.plocks.device": "ocfs2_controld.plugins.plocks.device",
    "ocfs2_controld.plocks.file": "ocfs2_controld.plugins.plocks.file",
    "ocfs2_controld.plocks.held": "ocfs2_controld.plugins.plocks.held",
    "ocfs2_controld.plocks.journal": "ocfs2_controld.plugins.plocks.journal",
    "ocfs2_controld.plocks.listing": "ocfs2_controld.plugins.plocks.listing",
    "ocfs2_controld.plocks.mind": "ocfs2_controld.plugins.plocks.manager",
    "ocfs2_controld.plocks.outbox": "ocfs2_controld.plugins.plocks.outbox",
    "ocfs2_controld.plocks.peers": "ocfs2_controld.plugins.plocks.peers",
    "ocfs2_controld.plocks.records": "ocfs2_controld.plugins.plocks.records",
    "ocfs2_controld.plocks.side": "ocfs2_controld.plugins.plocks.plugin",
    "ocfs2_controld.plocks.spans": "ocfs2_controld.plugins.plocks.spans",
    "ocfs2_controld.ports": "ocfs2_controld.runtime.ports",
    "ocfs2_controld.questions": "ocfs2_controld.runtime.queries",
    "ocfs2_controld.remedies": "ocfs2_controld.status.remedies",
    "ocfs2_controld.report": "ocfs2_controld.status.report",
    "ocfs2_controld.rival": "ocfs2_controld.plugins.dlm_guard",
    "ocfs2_controld.rival.mind": "ocfs2_controld.plugins.dlm_guard.guard",
    "ocfs2_controld.rival.side": "ocfs2_controld.plugins.dlm_guard.plugin",
    "ocfs2_controld.room": "ocfs2_controld.mount.limits",
    "ocfs2_controld.services": "ocfs2_controld.drivers.links.holders",
    "ocfs2_controld.sessions": "ocfs2_controld.mount.clients",
    "ocfs2_controld.sides": "ocfs2_controld.core.plugin",
    "ocfs2_controld.table": "ocfs2_controld.core.table",
    "ocfs2_controld.voice": "ocfs2_controld.runtime.transport",
    "ocfs2_controld.waits": "ocfs2_controld.status.waits",
    "ocfs2_controld.witness": "ocfs2_controld.plugins.peer_check",
}
"""Old module to new module."""

SPLIT: Final = {
    f"ocfs2_controld.{old}": tuple(f"ocfs2_controld.{name}" for name in new.split())
    for old, new in {
        "channel": "group.delivery group.eviction group.log group.stop group.views",
        "mind": "controller group.membership timers",
        "state": "core.cluster core.filesystem core.settings core.state core.step",
        "usage": "drivers.links.mounts mount.requests",
    }.items()
} | {"libo2cb.tools.fence_devices": ("libo2cb.ctl.fence_test", "libo2cb.ctl.fence_unfence")}
"""Old module to the modules that share its contents now."""

RENAMED: Final[dict[str, dict[str, str]]] = {
    "libo2cb.check.cluster": {
        "of_daemons": "check_daemons",
        "of_nodelist": "check_nodelist",
        "of_quorum": "check_quorum",
    },
    "libo2cb.check.fencing": {
        "of_cut": "check_partition",
        "of_kind": "check_kind",
        "of_test": "check_device_test",
        "SBD_UNITS": "libo2cb.fence.methods.agents:SBD_UNITS",
    },
    "libo2cb.check.kernel": {"of_kernel": "check_kernel"},
    "libo2cb.status.check_line": {"EXIT_WRONG": "EXIT_FAILED", "fine": "passed", "wrong": "failed"},
    "libo2cb.client.messages": {"CheckWord": "CheckMessage", "has_witness": "answers_peer_check"},
    "libo2cb.check.peers": {"of_peers": "check_peers"},
    "libo2cb.check.stacks": {"in_the_way": "check_other_stacks"},
    "libo2cb.kernel.syn_probe": {
        "KNOCKS": "TRIES",
        "Knocker": "SynProbe",
        "SynProbe.heard": "answered",
        "SynProbe.knock": "send",
    },
    "libo2cb.check.volumes": {"of_volumes": "check_volumes"},
    "libo2cb.cluster_conf": {"LAST_NUMBER": "MAX_NODE_NUMBER", "MOST_BYTES": "MAX_BYTES"},
    "libo2cb.config": {
        name: f"libo2cb.config.values:{name}" for name in ("AbsolutePath", "Port", "Seconds", "SocketName")
    },
    "libo2cb.config.fencing": {
        "Fencing.head_start": "survivor_delay",
        "Fencing.testable": "libo2cb.fence.methods:is_testable",
        "Fencing.way": "mode",
    },
    "libo2cb.config.text": {"places": "key_lines"},
    "libo2cb.config.values": {"Word": "Choice", "word": "normalize_choice"},
    "libo2cb.daemon.event_loop": {
        "EventLoop.of_engine": "note_node_name",
        "EventLoop.stir": "wake",
        "EventLoop.tell": "post",
        "Shell": "EventLoop",
    },
    "libo2cb.daemon.fd_store": {
        "handed_back": "inherited_descriptors",
        "park": "store_descriptor",
        "unpark": "remove_descriptors",
    },
    "libo2cb.daemon.last_exit": {"End": "ExitRecord", "LastEnd": "LastExit", "LastExit.hear": "observe"},
    "libo2cb.daemon.machine": {"Table.drawing": "markdown"},
    "libo2cb.daemon.memory": {
        "HOLES": "INTERNED_STRINGS",
        "KEPT": "TRIM_THRESHOLD",
        "YOUNG": "YOUNG_THRESHOLD",
        "level": "run_with_flat_memory",
    },
    "libo2cb.daemon.notify": {
        "LONGEST_PACE": "MAX_INTERVAL",
        "PACE": "MIN_INTERVAL",
        "ServiceManager.stir": "schedule_update",
    },
    "libo2cb.daemon.program": {
        "LOOK_SECONDS": "CHECK_SECONDS",
        "trouble": "why_not_runnable",
        "troubles": "check_runnable",
    },
    "libo2cb.daemon.replacement": {"MADE_WAY": "EXIT_REPLACED"},
    "libo2cb.daemon.signals": {"ASKED": "HANDLED"},
    "libo2cb.daemon.stream": {"Budget.give": "release", "Cause": "StreamEnd"},
    "libo2cb.threads": {"MOST_IDLE": "MAX_IDLE", "Worker.under_way": "in_progress"},
    "libo2cb.engine.advice": {
        "NOT_ALONE": "MANUAL_FENCING",
        "about_cut": "partition_advice",
        "about_fencing": "fencing_warnings",
        "for_quorum": "quorum_advice",
    },
    "libo2cb.engine.corosync.addresses": {"Whereabouts": "NodeAddress", "places": "choose_addresses"},
    "libo2cb.engine.corosync.assembler": {
        "Assembler": "QuorumTracker",
        "QuorumNews": "QuorumTracker",
        "QuorumTracker.hear": "handle",
    },
    "libo2cb.engine.corosync.channel": {"LONGEST_PAUSE": "MAX_PAUSE"},
    "libo2cb.engine.corosync.errors": {"AWAY": "NOT_RUNNING", "ENDED": "EXITED", "NoSeat": "RingTooLarge"},
    "libo2cb.engine.corosync.handles": {"Handle.say": "emit"},
    "libo2cb.engine.corosync.libraries": {
        "LONGEST_PAUSE": "MAX_PAUSE",
        "insist": "call_with_retry",
        "outcome": "retry_for_code",
    },
    "libo2cb.engine.corosync.link_monitor": {"CONFIRM": "CONFIRM_SECONDS", "LOOK": "POLL_SECONDS"},
    "libo2cb.engine.corosync.membership": {
        "ASK_AGAIN": "RETRY_SECONDS",
        "CorosyncMembership.put_out": "evict",
        "MANY": "MAX_KEY_CHANGES",
    },
    "libo2cb.engine.corosync.names": {"call": "name_nodes"},
    "libo2cb.engine.corosync.nodelist": {
        "Configuration.told": "event_fields",
        "SEATS": "MAX_RING_MEMBERS",
        "seated": "can_join_cpg",
    },
    "libo2cb.engine.corosync.process": {"ProcessEnd": "ProcessWatch", "shows_the_end": "signals_exit"},
    "libo2cb.engine.corosync.session": {
        "Connector.tell": "emit",
        "Hear": "Handler",
        "LONGEST_PAUSE": "MAX_PAUSE",
        "Link": "Connection",
        "SILENCE": "CONNECT_SECONDS",
        "SILENT": "NOT_RESPONDING",
        "Session": "Connector",
    },
    "libo2cb.engine.port": {"MembershipPort.put_out": "evict"},
    "libo2cb.engine.votes": {"ONE_EACH": "DEFAULT_VOTES", "Votes.suffice": "has_quorum"},
    "libo2cb.fence.agent": {"FenceAgent.aim": "outlet"},
    "libo2cb.fence.runner": {"DEATH_SECONDS": "KILL_SECONDS", "KEPT_BYTES": "MAX_OUTPUT_BYTES"},
    "libo2cb.fence.scsi.advice": {"check": "libo2cb.check.fencing:check_reservations"},
    "libo2cb.fence.secret_file": {"DeviceTrouble": "DeviceError", "MOST_BYTES": "MAX_BYTES"},
    "libo2cb.kernel.dlm.lockspaces": {"LOG_PACE": "LOG_INTERVAL", "STEP": "POLL_SECONDS", "TAKEN_UP": "START_SECONDS"},
    "libo2cb.kernel.dlm.nodes": {"LAST_NUMBER": "MAX_NODE_NUMBER", "MOST_ADDRESSES": "MAX_ADDRESSES"},
    "libo2cb.kernel.dlm.tracker": {
        "LockspaceTracker.heard": "note_uevent",
        "LockspaceTracker.heard_all": "end_uevents",
        "Told": "LockspaceTracker",
    },
    "libo2cb.kernel.limits": {
        "ANYWHERE": "DEFAULT_REMEDIES",
        "FIRST_NODE": "MIN_NODE",
        "LAST_NODE": "MAX_NODE",
        "LAST_PORT": "MAX_PORT",
        "about_names": "name_warnings",
    },
    "libo2cb.kernel.links": {"NOBODY": "IMPOSSIBLE_NAME", "WHY_NOT": "LINKS_REFUSED", "takes_links": "supports_links"},
    "libo2cb.kernel.mounts": {"SandboxMounts": "libo2cb.sandbox.kernel.mounts:SandboxMounts"},
    "libo2cb.kernel.node_tree": {"StandingTree": "ExistingTree"},
    "libo2cb.kernel.port": {"StandingNode": "NodeEntry"},
    "libo2cb.kernel.semaphores": {"LARGEST": "MAX_VALUE"},
    "libo2cb.kernel.tree": {"Listed": "DirectoryEntry", "What": "EntryType"},
    "libo2cb.kernel.verbose": {"everything_told": "trace_everything", "told": "traced_call"},
    "libo2cb.sandbox.arguments": {"of_up": "add_up_arguments"},
    "libo2cb.sandbox.connection": {"Connection.say": "send"},
    "libo2cb.sandbox.engine.model": {
        "Cluster.put_out": "evict",
        "Queued": "QueuedEvent",
        "State": "Activity",
        "Underway": "QueuedEvent",
        "Verdict": "ShutdownVerdict",
    },
    "libo2cb.sandbox.engine.ports": {"LONGEST_PAUSE": "MAX_PAUSE", "SandboxMembership.put_out": "evict"},
    "libo2cb.sandbox.engine.values": {
        "Queued": "QueuedEvent",
        "State": "Activity",
        "Underway": "QueuedEvent",
        "Verdict": "ShutdownVerdict",
    },
    "libo2cb.sandbox.exchange": {"Exchange.hear": "handle_message", "Word": "RequestHandler"},
    "libo2cb.sandbox.homes": {"PATIENCE": "TIMEOUT", "STEP": "POLL_SECONDS", "Settings": "NodeSettings"},
    "libo2cb.sandbox.hub_client": {"HubAway": "HubUnreachable"},
    "libo2cb.sandbox.kernel.dlm.home": {"DlmHome.look": "current"},
    "libo2cb.sandbox.kernel.dlm.model": {"Broken": "UnsafeCall", "MOST_ADDRESSES": "MAX_ADDRESSES"},
    "libo2cb.sandbox.kernel.dlm.parts": {"LEAST": "MIN_VALUES", "MOST": "MAX_VALUES"},
    "libo2cb.sandbox.kernel.dlm.programs": {"LOOK": "POLL_MILLISECONDS"},
    "libo2cb.sandbox.kernel.dlm.state": {"Said": "KernelOutput", "carry_out": "execute", "said": "kernel_output"},
    "libo2cb.sandbox.kernel.mounts": {"ASIDE": "NEW_TABLE", "Hold.lasts": "is_active"},
    "libo2cb.sandbox.kernel.rules": {
        "LARGEST_BLOCK": "MAX_BLOCK",
        "LARGEST_OCTET": "MAX_OCTET",
        "SMALLEST_BLOCK": "MIN_BLOCK",
    },
    "libo2cb.sandbox.power": {"living": "live_processes"},
    "libo2cb.sandbox.skew": {"LONGEST_SKEW": "MAX_SKEW", "LONGEST_STOP": "MAX_STOP", "SHORTEST_STOP": "MIN_STOP"},
    "libo2cb.sandbox.store": {"FIRST": "FIRST_DESCRIPTOR", "MOST": "MAX_DESCRIPTORS"},
    "libo2cb.status.facts": {"Silent": "NoAnswer"},
    "libo2cb.status.finding": {"Finding.tells": "mentions"},
    "libo2cb.status.findings_groups": {
        "FOR_QUORUM": "QUORUM_ADVICE",
        "of_group": "group_finding",
        "of_unseen": "unseen_findings",
    },
    "libo2cb.status.findings_nodes": {
        "of_engine": "engine_findings",
        "of_nodes": "node_findings",
        "of_readiness": "readiness_findings",
        "of_unreached": "unreachable_findings",
    },
    "libo2cb.status.process": {"Named": "RunFields"},
    "libo2cb.status.setup": {"PLAIN": "DEFAULT_SETUP", "Setup.begin_anew": "restart_all"},
    "libo2cb.tools.common": {
        "SOON": "SHORT_TIMEOUT",
        "answer": "print_result",
        "complain": "print_error",
        "given": "require_nonempty",
        "say": "print_stderr",
    },
    "libo2cb.ctl.lockspaces": {"COUNTING": "COUNT_SECONDS"},
    "libo2cb.tools.mount": {"Signals.came": "received"},
    "libo2cb.tools.mount_dlm": {"complaints_of": "kernel_errors_of"},
    "libo2cb.tools.mount_options": {"strange": "unknown_option"},
    "libo2cb.tools.no_answer": {"unserved": "describe_failure"},
    "libo2cb.tools.waiting": {"Waiting": "WaitDisplay"},
    "libo2cb.ctl.watch": {"LEAST": "MIN_SECONDS", "MOST": "MAX_SECONDS", "Picture": "Screen"},
    "libo2cb.wording": {"errno_words": "errno_text", "os_words": "os_error_text", "unseen": "describe_invisible"},
    "protocol.client": {
        "Worded": "protocol.lists:HasKeyword",
        **{name: f"protocol.lists:{name}" for name in ("MAX_ITEM", "ListError", "ListReader", "document", "items")},
    },
    "protocol.dlm_controld": {"OURS": "UNSUPPORTED_MAJOR"},
    "protocol.dlm_tool": {"MOST_BODY": "MAX_BODY", "MOST_NODES": "MAX_NODES", "MOST_TEXT": "MAX_TEXT"},
    "protocol.framing": {"spell": "join_words"},
    "protocol.group": {
        "GroupWord": "GroupMessage",
        "MOST": "MAX_DOCUMENT",
        "MOST_GROUPS": "MAX_GROUPS",
        "MOST_LIVES": "MAX_LIVES",
        "PIECE": "MAX_PIECE",
        "Word": "Message",
    },
    "protocol.handshake": {
        "Handshake.judge": "compare_nodes",
        "LONGEST_PROGRAM": "MAX_PROGRAM",
        **{name: f"protocol.blocks:{name}" for name in ("MAX_DATA", "Mode", "decode", "encode", "magic_of", "mode_of")},
    },
    "protocol.plocks": {"EVERYBODY": "ALL_NODES", "LockWord": "LockRecord"},
}
"""Current module to {old name: new name}.

A new name that is in another module is written "module:name". A method or property is written "Class.old": "new",
and a property that became a function in another module "Class.old": "module:function".
"""


class Moved:
    """An import finder that knows the old names."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None = None, _target: ModuleType | None = None) -> ModuleSpec | None:
        """Return a spec for an old module, or for a current one that has old names; None for any other."""
        if name in RENAMED:
            spec = PathFinder.find_spec(name, path)
            if spec is not None and spec.origin is not None:
                spec.loader = _RenamingLoader(name, spec.origin)
            return spec
        if name in SPLIT:
            return ModuleSpec(name, _MergingLoader(SPLIT[name]))
        if name not in MOVED:
            return None
        if any(old.startswith(f"{name}.") for old in MOVED):
            # An old package stays a module of its own, since its submodules went to several new packages.
            return ModuleSpec(name, _MergingLoader((MOVED[name],)), is_package=True)
        return ModuleSpec(name, _AliasLoader(MOVED[name]))


def _resolve(where: str) -> Any:
    module, _, name = where.partition(":")
    return getattr(import_module(module), name)


def _as_property(where: str) -> property:
    return property(lambda self: _resolve(where)(self))  # noqa: PLW0108 (resolved on first use)


class _RenamingLoader(SourceFileLoader):
    """Loads a module as usual, and adds its old names."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        renamed = {}
        for old, new in RENAMED[self.name].items():
            class_name, _, member = old.rpartition(".")
            if class_name:
                owner = getattr(module, class_name)
                setattr(owner, member, _as_property(new) if ":" in new else getattr(owner, new))
            else:
                renamed[old] = new

        def from_elsewhere(old: str) -> object:
            # Imported on first use: the other module may well import this one.
            if old not in renamed:
                raise AttributeError(f"module {self.name!r} has no attribute {old!r}")
            return _resolve(renamed[old])

        vars(module).update({old: getattr(module, new) for old, new in renamed.items() if ":" not in new})
        vars(module)["__getattr__"] = from_elsewhere


class _MergingLoader(Loader):
    """Fills a module of its own with the contents of several others."""

    def __init__(self, parts: Sequence[str]) -> None:
        self._parts = parts

    def exec_module(self, module: ModuleType) -> None:
        for part in self._parts:
            contents = vars(import_module(part))
            vars(module).update({name: value for name, value in contents.items() if not name.startswith("__")})


class _AliasLoader(Loader):
    """Returns the module of the new name itself."""

    def __init__(self, new: str) -> None:
        self._new = new
        self._spec: ModuleSpec | None = None

    def create_module(self, _spec: ModuleSpec) -> ModuleType:
        module = import_module(self._new)
        self._spec = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        module.__spec__ = self._spec  # the import system has just replaced it with the old name's spec

    def get_code(self, _name: str) -> CodeType | None:
        """Return the code that `python -m` runs."""
        from importlib.util import find_spec  # noqa: PLC0415 (costs time, and only `python -m` needs it)

        spec = find_spec(self._new)
        return spec.loader.get_code(self._new) if spec and isinstance(spec.loader, InspectLoader) else None


sys.meta_path.insert(0, Moved)
