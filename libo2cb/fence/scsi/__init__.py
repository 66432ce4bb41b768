"""Fencing by persistent reservations, on SCSI disks and NVMe namespaces. Start reading at rules.py.

The decisions, which do no I/O:

    rules.py          when to register a key, and when a node counts as fenced
    abort.py          when the writes of a node that has lost its key have ended
    sessions.py       when a login to LIO shows that, in place of a wait
    paths.py          combines the answers of a disk's paths
    sharing.py        whether all nodes have the same fence disks
    dropping.py       when a disk may be taken out of the fence disks

What follows from the configuration:

    tables.py         the tables [[fencing.device]] that stand for reservations
    keys.py           a node's key
    topology.py       where a fence relies on reservations alone
    advice.py         whether reservations protect a volume that is about to be mounted

Sending commands to the disks:

    disk.py           one disk with all its paths
    parallel.py       asks many disks and paths at the same time
    transport.py      the interface to the commands on one path
    sg.py             those commands for SCSI
    nvme.py           those commands for NVMe
    sg_io.py          the frequent SCSI commands, without a process for each
    sg_io_helper.py   the program that sends them
    listing.py        whether a disk's target may get a login, and which sessions have a key
    login.py          a login under a failed node's name
    login_helper.py   the program that sends it
    tools.py          runs the programs of sg.py and nvme.py
    outstanding.py    the commands that have timed out and are still in the kernel

What we know of the storage, and of the ways to it:

    array.py          the disks that are on an array, and whether they have a path
    iscsi_wait.py     iSCSI sessions, and how long their I/O waits for the array
    iscsi_sessions.py this node's sessions, as it announces them
    multipath.py      the settings of multipath
    further_paths.py  the paths that a disk's name does not lead to
    initiators.py     the names by which the storage knows this node
    lio.py            recognises Linux's own SCSI target
    tgt.py            recognises the target tgt

What the daemon and the commands share:

    record.py         what ocfs2_controld knows of the reservations
    doubts.py         the paths that have shown different keys
    run_files.py      the files that a fence needs even when /run is full
    validated.py      the disks that `ocfs2_ctl validate` has tested
    request.py        how `ocfs2_ctl fence unfence` asks the daemon to register
"""
