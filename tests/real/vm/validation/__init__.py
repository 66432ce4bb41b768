"""`ocfs2_ctl validate` on real kernels, targets and fence methods."""
