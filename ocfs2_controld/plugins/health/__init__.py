"""Watches the kernel, so that status does not say OK while I/O cannot proceed.

The controller knows who should be in each lockspace. Whether disks answer, the DLM's connections work and recovery
finishes, only the kernel knows. This plugin reports that, and it acts in one place only: it tests the DLM's port
before a join.

    sample.py    what the kernel's files say, and their parsers (pure)
    ocfs2_log.py what the kernel's log says of OCFS2 volumes (pure)
    gfs2_log.py  which GFS2 volumes have skipped a journal, by that log (pure)
    holds.py     how a lockspace is shown that some node keeps stopped
    problems.py  which observations are problems (pure)
    replays.py   whose journal is or was replayed (pure)
    messages.py  the sentences for status (pure)
    kernel.py    reads the files
    disks.py     probes the disks, through the process probe_helper.py
    ports.py     probes the DLM's port
    joins.py     tests that port before a join
    monitor.py   schedules samples and probes
    plugin.py    shares the problems with the other nodes, and reports them
"""
