"""Services that read the daemon's state and have descriptors of their own."""
