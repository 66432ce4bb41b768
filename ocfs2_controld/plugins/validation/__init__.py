"""The daemon's part in `ocfs2_ctl validate`."""
