"""`ocfs2_ctl history`: `logs` reads the logs, `incidents` finds the failures in them, `text` and `svg` show those."""
