"""The engine `o2cb`: membership and ordered messages from a classic O2CB cluster, without corosync.

O2CB's disk heartbeat says which nodes are alive, and its quorum code resets the losing side of a partition. It offers
no ordered messages. Those come from a log on the control volume, a small classic OCFS2 volume that all nodes mount.

    roster.py        members, armed nodes and channel clients, and how they change (pure)
    witness.py       when a node's silence proves that it has been reset (pure)
    requirements.py  what the O2CB setup must be like (pure)
    record.py        the format of the log's records (pure)
    events.py        the ports' events for a record (pure)
    log.py           the order of records, over a Directory
    follower.py      one process's reading and writing of the log, over a Directory and a Machine
    directory.py     the real Directory
    host.py          the real Machine: configfs, debugfs, the heartbeat regions, the pin
    ports.py         both ports, and the thread that runs the follower

Node numbers are O2CB's plus one, because fs/dlm has no node 0. The code refers to these rules:

 1. A record is synced before its writer reads it.
 2. A record counts only while its predecessor still exists.
 3. Read the log, then ask the kernel, then append. Membership changes go before messages.
 4. Pin the heartbeat, then arm, then report EngineUp. Both end only when no lockspace exists or can be created.
 5. A node that o2hb reports dead is not fenced. Its slot must still show the generation that it armed.
 6. Only a process that saw that generation beat can prove its silence.
 7. Silence lasts twice the dead time, and is counted again after our own heartbeat has stalled.
 8. A node that was never in this log is unfenced. One that has disarmed needs no fence, until some node comes from
    another log: then all disarmed nodes are forgotten.
 9. No heartbeat that the log needs is on a shared logical volume.
10. timeouts.grace exceeds the log's longest stall.
11. The kernel's cluster stack stays "o2cb", and OCFS2 mounts are not ours (EngineKind.classic_volumes).
12. The DLM does not use o2net's port.
"""
