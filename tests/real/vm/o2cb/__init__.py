"""The engine "o2cb" on real kernels: GFS2 and classic OCFS2 on shared LVM, without corosync."""
