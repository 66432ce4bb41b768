"""Resets this node while its array is away, if going on after the array's return could lose data.

The kernel repeats its waiting writes and flushes with the new login, before a daemon can ask whether the array has
restarted. So the decision has to be made during the outage.

    rule.py    when the node resets (pure)
    kernel.py  finds the disks of the mounted volumes, and reads the state of their paths
    plugin.py  connects these to the other nodes, the controller and status
"""
