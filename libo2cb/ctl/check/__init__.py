"""`ocfs2_ctl check`, with one module for each subject. No check changes anything.

A check is a function `check_...` that yields a `CheckLine` (status/check_line.py) for each result. To add one, call it
from the matching function of command.py, which has the order and says which checks apply to which setup. A check of one
fence method goes into that method's `check_setup` instead. output.py prints the lines.

    This node    kernel.py, stacks.py, safe_writes.py, dirty_limit.py
    The cluster  corosync.py, cluster.py, peers.py, detour.py, o2cb.py
    Fencing      fencing.py, fence_disks.py, keys.py, panic.py, stuck.py, reconnect.py, validation.py
    The array    paths.py, array_wait.py, boot_login.py, san_login.py, disk_names.py
    Volumes      volumes.py, entries.py, mounts.py, copies.py, barriers.py, errors_panic.py
    Their layers layers.py, drbd.py, luks.py
    Their users  direct_writes.py, images.py, libvirt.py, proxmox.py

update.py is what the package checks before an update.
"""
