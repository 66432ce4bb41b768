"""Kernel interfaces: the cluster tree in configfs, the DLM, mounts, disks, processes and the network.

The lock manager of stock kernels:

    dlm/                 controls fs/dlm: its nodes, lockspaces and recoveries

The cluster tree and its heartbeat:

    port.py              the interface to the tree
    tree.py              implements it on directories, for configfs and for the sandbox
    configfs.py          the real kernel's tree
    node_tree.py         the interface to the node entries, of o2cb and of fs/dlm
    nodes.py             creates and removes clusters and node entries
    locks.py             the locks on node entries, and the service lock
    heartbeat.py         heartbeat regions and links
    links.py             whether this kernel allows heartbeat links
    disk_heartbeat.py    the nodes that the disk heartbeat considers alive
    semaphores.py        the reference counts of heartbeat regions
    timeouts.py          the heartbeat and network time-outs
    limits.py            the limits on clusters and nodes

Mounts:

    mount_port.py        the interface to the mount table
    mounts.py            the real mount table, and the parser of mountinfo
    gfs2_sysfs.py        the GFS2 filesystems in sysfs
    unmounts.py          whether an unmount makes progress
    dirty_limit.py       bounds the dirty page cache of a volume
    write_protection.py  why a write-protected disk must not be mounted

Disks:

    block.py             block devices in sysfs
    disk_names.py        the names that hold on every node and after every boot
    identifiers.py       world-wide identifiers
    labels.py            the labels of filesystems, from udev's links

The formats on disk:

    superblock.py        the superblock of OCFS2
    gfs2_superblock.py   the superblock of GFS2
    cluster_groups.py    the cluster groups of OCFS2
    resize.py            grows a mounted OCFS2

Processes:

    procfs.py            lists processes and their open files, and says which reads can hang
    hung_reads.py        makes the reads that can hang
    processes.py         identifies a process although pids are reused
    open_files.py        the processes that have files open for writing
    mount_users.py       the processes that keep a filesystem mounted
    keepers.py           what keeps a volume in use although no mount point shows it
    disk_users.py        whether anything on this node uses a disk

The network:

    tcp.py               single TCP segments, and who listens on a port
    syn_probe.py         whether a port can be reached, without a connection
    sock_diag.py         asks the kernel about sockets
    detour.py            the terms of the DLM's detour over a second link
    detour_probe.py      probes the DLM's port over each link
    detour_routes.py     the rules and routes of the detour

The rest:

    modules.py           the running kernel's modules
    log_prefixes.py      the beginnings of the kernel's messages
    inotify.py           reports when a name in a directory is replaced or removed
    verbose.py           traces what the library does
"""
