"""Fence methods: how a node is fenced, and how that is tested without fencing it.

ocfs2_controld.fence.coordinator decides who fences whom, and when. The methods are here because the commands use them
too.

Fencing:

    method.py                the interface: fence, test, unfence
    methods/                 one file for each value of fencing.kind
    levels.py                tries one level of devices after the other
    devices/                 within the method "agents", one file for each kind of device
    runner.py, call_lock.py  run one command or agent, and show that to a later daemon
    tester.py                tests the devices

What it works through:

    scsi/                             reservations, on SCSI and NVMe
    agent.py, metadata.py, timing.py  a ClusterLabs agent, what it says of itself, and how long it takes
    secret_file.py                    a device's passwords
    sbd.py, sbd_settings.py           sbd, and the settings that would undermine it
    pacemaker.py                      Pacemaker's fencer

Judgements:

    proof.py               what a fence proves
    evidence.py            what a device has reported of a node before
    outlet.py              finds two nodes on one outlet
    own_devices.py         whether this node has been fenced
    still_running.py       whether a node that an operator calls off still answers
    two_nodes.py, race.py  which of two nodes survives, and whether exactly one does
    shared_disk.py         whether a device can be a fence disk
    stuck.py               the least timeouts.stuck
"""
