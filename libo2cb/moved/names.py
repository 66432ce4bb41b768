"""What the functions, classes and constants of earlier releases are called now."""

from typing import Final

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
    "libo2cb.check.volumes": {"of_volumes": "check_volumes", "read_fstab": "libo2cb.volumes.table:read_table"},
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
    "libo2cb.engine.corosync.handles": {"Handle.say": "emit"}
    | {
        name: f"libo2cb.engine.corosync.{module}:{name}"
        for module, names in {
            "cfg": ("Cfg", "LINKS", "REASON_BYTES"),
            "cmap": ("Cmap", "CMAP_STRING", "CMAP_TRACK_ALL", "KEY_BYTES", "VALUE_BYTES"),
            "cpg": ("Cpg", "DELIVER_INITIAL_TOTEM_CONF", "GROUP_MEMBERS", "TYPE_AGREED", "group_members"),
            "quorum": ("Quorum", "QUORUM_FREE", "TRACK_CHANGES", "TRACK_CURRENT"),
        }.items()
        for name in names
    },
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
    "libo2cb.ctl.setup.scsi": {"BY_ID": "libo2cb.ctl.setup.reservations:BY_ID"},
    "libo2cb.fence.scsi.advice": {"check": "libo2cb.check.fencing:check_reservations"},
    "libo2cb.fence.scsi.disk": {
        "Disk.adopt": "test_connection",  # nothing has to be prepared for a preemption any more
        "guard": "libo2cb.moved.agent_calls:guard",
        **{name: f"libo2cb.fence.scsi.sg:{name}" for name in ("SAVE_KEYS", "parse", "read")},
        **{name: f"libo2cb.fence.scsi.tools:{name}" for name in ("MPATHPERSIST", "send", "tool_of")},
    },
    "libo2cb.fence.scsi.topology": {
        name: f"libo2cb.kernel.block:{name}"
        for name in (
            *("BY_NUMBER", "attribute", "below", "by_number", "connection", "identity"),
            *("in_sysfs", "leaves", "live_paths", "paths", "uncovered", "volume_group"),
        )
    },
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
    "libo2cb.ctl.check": {
        "EXAMPLES": "libo2cb.ctl.usage.check:EXAMPLES",
        "add_arguments": "libo2cb.ctl.usage.check:add_arguments",
    },
    "libo2cb.ctl.convert": {
        "EXAMPLES": "libo2cb.ctl.usage.convert:EXAMPLES",
        "add_arguments": "libo2cb.ctl.usage.convert:add_arguments",
    },
    "libo2cb.ctl.fence_ack": {
        "EXAMPLES": "libo2cb.ctl.usage.fence_ack:EXAMPLES",
        "add_arguments": "libo2cb.ctl.usage.fence_ack:add_arguments",
    },
    "libo2cb.ctl.fence_now": {
        "EXAMPLES": "libo2cb.ctl.usage.fence_now:EXAMPLES",
        "add_arguments": "libo2cb.ctl.usage.fence_now:add_arguments",
    },
    "libo2cb.ctl.fence_setup_sbd": {
        "EXAMPLES": "libo2cb.ctl.usage.fence_setup_sbd:EXAMPLES",
        "add_arguments": "libo2cb.ctl.usage.fence_setup_sbd:add_arguments",
    },
    "libo2cb.ctl.fence_setup_scsi": {
        "EXAMPLES": "libo2cb.ctl.usage.fence_setup_scsi:EXAMPLES",
        "add_arguments": "libo2cb.ctl.usage.fence_setup_scsi:add_arguments",
    },
    "libo2cb.ctl.fence_test": {
        "EXAMPLES": "libo2cb.ctl.usage.fence_test:EXAMPLES",
        "add_arguments": "libo2cb.ctl.usage.fence_test:add_arguments",
    },
    "libo2cb.ctl.fence_unfence": {"EXAMPLES": "libo2cb.ctl.usage.fence_unfence:EXAMPLES"},
    "libo2cb.ctl.grow": {"EXAMPLES": "libo2cb.ctl.usage.grow:EXAMPLES"},
    "libo2cb.ctl.history": {
        "EXAMPLES": "libo2cb.ctl.usage.history:EXAMPLES",
        "add_arguments": "libo2cb.ctl.usage.history:add_arguments",
    },
    "libo2cb.ctl.metrics": {
        "EXAMPLES": "libo2cb.ctl.usage.metrics:EXAMPLES",
        "add_arguments": "libo2cb.ctl.usage.metrics:add_arguments",
    },
    "libo2cb.ctl.replace": {
        "EXAMPLES": "libo2cb.ctl.usage.replace:EXAMPLES",
        "add_arguments": "libo2cb.ctl.usage.replace:add_arguments",
    },
    "libo2cb.ctl.report": {
        "EXAMPLES": "libo2cb.ctl.usage.report:EXAMPLES",
        "add_arguments": "libo2cb.ctl.usage.report:add_arguments",
    },
    "libo2cb.ctl.setup_o2cb": {
        "EXAMPLES": "libo2cb.ctl.usage.setup_o2cb:EXAMPLES",
        "add_arguments": "libo2cb.ctl.usage.setup_o2cb:add_arguments",
    },
    "libo2cb.ctl.status": {
        "EXAMPLES": "libo2cb.ctl.usage.status:EXAMPLES",
        "add_arguments": "libo2cb.ctl.usage.status:add_arguments",
    },
    "libo2cb.ctl.lockspaces": {"COUNTING": "COUNT_SECONDS"},
    "libo2cb.tools.mount": {"Signals.came": "received"},
    "libo2cb.tools.mount_dlm": {"complaints_of": "kernel_errors_of"},
    "libo2cb.tools.mount_options": {"strange": "unknown_option"},
    "libo2cb.tools.no_answer": {"unserved": "describe_failure"},
    "libo2cb.tools.waiting": {"Waiting": "WaitDisplay"},
    "libo2cb.ctl.watch": {
        "LEAST": "libo2cb.ctl.usage.status:MIN_SECONDS",
        "MAX_SECONDS": "libo2cb.ctl.usage.status:MAX_SECONDS",
        "MIN_SECONDS": "libo2cb.ctl.usage.status:MIN_SECONDS",
        "MOST": "libo2cb.ctl.usage.status:MAX_SECONDS",
        "Picture": "Screen",
        "SECONDS": "libo2cb.ctl.usage.status:SECONDS",
        "seconds": "libo2cb.ctl.usage.status:seconds",
    },
    "libo2cb.ctl.setup.changes": {"add_arguments": "libo2cb.ctl.parser:add_confirmation"},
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
