"""POSIX locks of OCFS2 and GFS2, which fs/dlm leaves to its daemon. manager.py explains how they work."""
