"""Requests from clients such as mount.ocfs2: MOUNT, MRESULT and UNMOUNT."""
