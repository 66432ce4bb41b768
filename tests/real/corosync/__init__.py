"""Real corosync nodes on this machine, in namespaces of their own, and the daemons on them.

namespaces.py     machines as namespaces, their network, and the cleanup of their processes
cluster.py        corosync on them: start, kill, pause, cut, heal, reload; knows nothing of the daemons
lab.py            the two daemons of each node on a sandbox's kernel, fencing, and the invariant checks
random_faults.py  faults drawn from a seed
"""
