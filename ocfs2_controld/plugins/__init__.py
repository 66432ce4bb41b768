"""Services that run beside the controller. core/plugin.py has the interface, and registry.py says when each runs.

A plugin does I/O of its own. It reads the controller's state, and changes it only by posting events.

Serving programs on this node:

    plocks/            POSIX locks of OCFS2 and GFS2
    dlm_tool/          the answers to dlm_tool

Refusing a mount that would do harm:

    dlm_guard/         if another node runs dlm_controld
    backing/           if the nodes have the volume on different disks
    mount_guard/       if the volume keeps crashing this node, or is being checked

Fencing:

    reservations/      registers this node's key with the disks, and watches it
    fence_devices/     tests the fence devices, and asks them whether this node is fenced
    stuck/             fences a member that has lost its disks or the DLM's network
    array_outage/      resets this node while its array is away, if that may have lost its cache or its keys

Finding out what status reports:

    health/            disks, connections and recoveries, as the kernel sees them
    damage/            remembers a damaged volume until its fsck
    corosync_state.py  whether corosync can write its state
    quorum_device.py   whether the quorum device votes

Doing the daemons' part of a command:

    peer_check.py      ocfs2_ctl check
    validation/        ocfs2_ctl validate
    grow/              ocfs2_ctl grow
"""
