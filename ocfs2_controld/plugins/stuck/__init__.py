"""Fences a member that has lost its disks or the DLM's network, if the others prove that they would work without it.

Such a node stays in corosync and keeps its locks, so the healthy nodes hang too. plugins/health finds the faults.

    paths.py    for how long this node's disks and links have worked or failed (pure)
    rule.py     whom the evidence of all nodes singles out, and what forbids that fence (pure)
    machine.py  exchanges the evidence, and asks the controller for the fence (pure)
    kernel.py   reads what is needed only during a fault
    report.py   the countdown in status
    advice.py   what status says where all this is off
    plugin.py   connects these to the daemon
"""
