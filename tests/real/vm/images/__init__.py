"""Disk images of virtual machines on OCFS2 and GFS2."""
