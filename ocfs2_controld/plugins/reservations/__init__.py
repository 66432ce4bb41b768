"""Registers this node with the shared disks, and watches its SCSI reservation key."""
