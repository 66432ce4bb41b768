"""Kernel interfaces: the configfs cluster tree, nodes, heartbeat links, locks, mounts and volumes."""
