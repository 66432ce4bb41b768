"""`ocfs2_ctl status`. This gathers the facts; libo2cb.status judges and shows them.

command.py      the subcommand
watch.py        --watch
salvage.py      lets it work with an invalid configuration
lock_tables.py  reads the waits for the DLM's locks from debugfs
posix_waits.py  asks the daemons for the waits for POSIX locks
directories.py  whether the daemons can write their files
space.py        how full the volumes are
"""
