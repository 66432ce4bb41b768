"""The mount helpers.

mount.py      mount.ocfs2
mount_dlm.py  what it adds for the kernel's DLM
waiting.py    shows what a mount waits for
umount.py     umount.ocfs2
admitted.py   waits until the cluster admits a mount; ocfs2-cluster.service runs it
"""
