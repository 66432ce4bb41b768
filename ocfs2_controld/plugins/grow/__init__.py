"""The daemons' part in ocfs2_grow: a logical volume is refreshed on every node."""
