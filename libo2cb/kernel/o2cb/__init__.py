"""OCFS2's own cluster tree and its heartbeat.

port.py            the interface to the tree, which ../tree.py implements
configfs.py        the real kernel's tree
nodes.py           creates and removes clusters and node entries
links.py           whether this kernel allows heartbeat links
disk_heartbeat.py  the nodes that the disk heartbeat considers alive
semaphores.py      the reference counts of heartbeat regions
timeouts.py        the heartbeat and network time-outs
"""
