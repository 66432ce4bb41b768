"""`make demo`: a cluster of three nodes on this machine, with scenarios that show its two daemons at work.

    python -m tests.demo [--all] [--plain] [--keep]

Each node has its own simulated kernel and its own pair of daemons, all separate processes, under one simulated
corosync. The output is read from what they write: the daemons' logs, the journals of the kernels and mount tables, and
the hub's history, ordered by one monotonic clock. At the end the invariants are checked over all of it.

    stage.py      the cluster, its volumes, and a fence command that can be made to wait
    scenarios.py  the scenarios; the hub forces the order of events, so none sleeps
    timeline.py   the recorded facts, in order
    narration.py  a sentence for each step that matters
    layout.py     formatting
"""
