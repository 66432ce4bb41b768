"""`ocfs2_ctl fence setup`: changes.py and config_edit.py serve all methods; each method has a module."""
