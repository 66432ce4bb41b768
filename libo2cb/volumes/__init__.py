"""This node's cluster volumes: where they are configured, and what brings them up and down.

Reading and judging:

    table.py                            the one reader of what is to be mounted, and of what is
    fstab.py, mount_units.py, unit_order.py
                                        parse fstab and systemd's units
    index.py                            finds the volume that a source means
    mount_options.py, mount_wrapper.py  split a mount's options, and tell whether our wrapper sees them
    mistakes.py, profile.py             wrong options, and the safe layout
    write_cache.py, copies.py           a volatile cache, and copies of a volume
    cached_disks.py                     the disks to which the answer on that cache applies
    bare.py, lockless.py                files under a mount, and mounts without locks
    damage.py, doubtful_inode.py, checks.py
                                        the records of damage, and of a running fsck

The programs that units and scripts run, with their parts. The previous release may start one during an update, so it
keeps its path:

    boot.py                               sees the mounts of a boot through
    retry.py, dependencies.py             decide which units it starts again
    systemd_mounts.py, pending.py         start those, and tell status
    lvm_group.py                          activates the logical volumes of a shared group
    activation.py, lvm.py, lvm_record.py  decide which
    generator.py                          orders the mounts before the guests
    seal.py                               makes the empty mount points immutable
    safe_writes.py                        refuses a writable mount without our module
    divergence.py, served.py              or on DRBD that can diverge, if the volume is ours
    shutdown.py                           ends the processes that keep a volume
    long_unmount.py                       gives a stop more time while an unmount makes progress
"""
