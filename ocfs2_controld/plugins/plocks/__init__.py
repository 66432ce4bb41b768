"""POSIX locks of OCFS2 and GFS2, which fs/dlm leaves to its daemon. manager.py explains how they work.

The kernel delivers a request once and lists no locks, so journal.py keeps both for the next daemon.
"""
