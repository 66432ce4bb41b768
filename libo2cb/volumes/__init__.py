"""This node's cluster volumes: where they are configured, and what activates and mounts them at boot."""
