"""Control of fs/dlm, the lock manager in stock kernels.

    port.py                 each daemon's interface
    calls.py                the primitive calls, which the sandbox has too
    real.py                 those of the real kernel
    nodes.py, node_tree.py  the node entries, for o2cb_controld
    lockspaces.py           the lockspaces, for ocfs2_controld
    tracker.py              their state, from uevents and the log
    handover.py             passes an unanswered uevent to the next daemon
    user_lock.py            takes a cluster lock

Ways around faults of the kernel:

    connects.py              ends a TCP connect to a failed node
    slots.py, slot_guard.py  keep GFS2 from skipping a journal
    journals.py              whether GFS2 has just replayed one
    recoverd.py              watches and slows the recovery threads
"""
