"""`ocfs2_ctl check`: whether this node can mount, a line for each thing. It changes nothing."""
