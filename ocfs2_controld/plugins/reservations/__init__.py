"""Registers this node with the shared disks, and watches its reservation key."""
