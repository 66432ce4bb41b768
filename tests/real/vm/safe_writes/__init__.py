"""The kernel module ocfs2_safe_writes: what it cures, and that it does no harm."""
