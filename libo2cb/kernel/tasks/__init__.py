"""Processes, and what they have open.

procfs.py       lists processes and their open files, and says which reads can hang
hung_reads.py   makes the reads that can hang
processes.py    identifies a process although pids are reused
open_files.py   the processes that have files open for writing
unprotected.py  the writers that have opened their files before our module worked
mount_users.py  the processes that keep a filesystem mounted
keepers.py      what keeps a volume in use although no mount point shows it
"""
