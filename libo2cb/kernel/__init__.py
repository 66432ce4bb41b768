"""The kernel's interfaces.

    dlm/      controls fs/dlm, the lock manager of stock kernels
    o2cb/     OCFS2's own cluster tree and heartbeat, for the drivers links and classic
    disks/    block devices, and the formats on them
    tasks/    processes, and what they have open
    network/  TCP, and the detour over a second link

Node entries, of both lock managers:

    node_tree.py  their interface
    tree.py       implements o2cb/port.py on directories, for configfs and for the sandbox
    locks.py      the locks on the entries, and the service lock
    limits.py     the limits on clusters and nodes

Mounts:

    mount_port.py  the interface to the mount table
    mounts.py      the real mount table, and the parser of mountinfo
    gfs2_sysfs.py  the GFS2 filesystems in sysfs
    unmounts.py    whether an unmount makes progress

The rest:

    modules.py       the running kernel's modules
    module_files.py  the files of any kernel's modules
    headers.py       the kernels that may boot next, and the packages of their headers
    secure_boot.py   whether the kernel accepts what DKMS has signed
    safe_writes.py   whether our two modules work, and why not
    log_prefixes.py  the beginnings of the kernel's messages
    verbose.py       traces what the library does
"""
