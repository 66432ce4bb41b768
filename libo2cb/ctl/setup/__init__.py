"""Plans the changes of the setup subcommands.

For all of them:

    conditions.py      what must hold before a setup
    changes.py         shows the changes, asks, and makes them
    config_edit.py     edits controld.toml
    guard.py           guards each command that formats a disk
    cache_question.py  asks whether a write cache survives a crash
    detour.py          advises cluster.detour
    summary.py         the --json
    leftovers.py       prints what a removal of the package leaves behind

`fence setup` and `fence drop`:

    reservations.py           what SCSI and NVMe share
    scsi.py, nvme.py, sbd.py  the plan of each method
    array_wait.py             makes I/O wait for an array that is away
    stuck.py                  adds timeouts.stuck and timeouts.reconnect
    restart.py                restarts the daemons
    drop.py                   takes a disk out again

`setup volume`:

    volume.py                     the plan
    locate.py                     finds the device, and the other volumes
    disk.py, layers.py            examine it, and what it lies on
    other_users.py                looks for a machine outside the cluster that has it mounted
    safe_writes.py                decides the key kernel.safe_writes
    mkfs.py                       formats a blank disk
    boot_entry.py, fstab_edit.py  what mounts it at boot
    held_mount.py                 repeats a mount of GFS2 that is held back
    outcome.py                    verifies the result
    proxmox.py                    the last commands on Proxmox VE

`setup o2cb`:

    o2cb.py           the plan
    o2cb_settings.py  the settings of the running O2CB cluster
"""
