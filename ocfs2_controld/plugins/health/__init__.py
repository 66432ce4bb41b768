"""Watches the kernel, so that status does not say OK while I/O cannot proceed.

The controller knows who should be in each lockspace. Whether disks answer, the DLM's connections work and recovery
finishes, only the kernel knows. This plugin reports that, and it acts in two places only: it tests the DLM's port
before a join, and it shortens the last step of a long lock recovery.

    sample.py    what the kernel's files say, and their parsers (pure)
    ocfs2_log.py what the kernel's log says of OCFS2 volumes (pure)
    gfs2_log.py  which GFS2 volumes have skipped a journal, by that log (pure)
    dlm_log.py   for how long a recovery's last step had run when this daemon started (pure)
    holds.py     how a lockspace is shown that some node keeps stopped
    problems.py  which observations are problems (pure)
    recoveries.py  whether a lock recovery is at work or hangs (pure)
    last_step.py when to drop the caches and slow the kernel's search (pure)
    cuts.py      which peers have just come back from a cut of the network (pure)
    replays.py   whose journal is or was replayed (pure)
    messages.py  the sentences for status (pure)
    kernel.py    reads the files
    mounts.py    finds the filesystems, also those that the mount table does not list
    disks.py     probes the disks, through the process probe_helper.py
    ports.py     probes the DLM's port
    joins.py     tests that port before a join
    relief.py    drops the caches, and slows that search
    monitor.py   schedules samples and probes
    plugin.py    shares the problems with the other nodes, and reports them

It shares these problems on a CPG group of its own. problems.py says how long each must last.

    disk_failed       direct reads of a mounted device fail, or the device has been removed
    disk_stalled      such a read waits, or writes are in flight and no write, discard or flush completes
    port_blocked      a member's DLM port accepts no SYN at its address in configfs, while corosync reaches it
    connection_dead   the DLM's connection retransmits, while the port answers
    node_silent       the port does not answer, and corosync delivers nothing either
    recovery_running  the kernel's lock recovery takes long
    recovery_stuck    no member works on it any more, or the network is broken
    recovery_last_step  its last step, which cannot be interrupted, takes long
    reconnecting      in place of a dead connection or a stuck recovery, while a cut that has ended explains it
    mount_stuck       a filesystem has its lockspace, and its mount or unmount does not finish
    left_frozen       this node has frozen a GFS2 volume, and does not thaw it
    replay_running    a journal replay, or the deletion of orphans before an unmount, takes long
    replay_failed     OCFS2 keeps logging that its replay of a journal has failed
    replay_stuck      a journal replay does not finish
    slot_lost         the daemon keeps a GFS2 volume stopped
    journal_skipped   GFS2 has logged `recover_slot jid -2`
    journal_aborted   OCFS2 has logged that its journal was aborted
    filesystem_error  OCFS2 has found corruption
    withdrawn         GFS2 has withdrawn

The time of a finished replay comes from polling, and can be a second short.
"""
