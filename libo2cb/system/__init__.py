"""What a node needs besides the Python modules, and its installer. docs/packaging.md has the steps for packagers.

The units and scripts are valid files with Debian's paths. `install` replaces those paths for another layout.

    install.py      where each file goes
    man_pages.py    writes the man pages and completions
    config_page.py  makes controld.toml(5) from the manual

The units keep this order, and a shutdown goes backwards:

1. corosync-qdevice, sbd, iSCSI, NVMe over fabrics and multipathd come before the mounts.
2. The daemons come before Pacemaker. A boot without corosync waits five minutes for each.
3. Volume groups and mounts come before pve-ha-lrm, pve-guests and libvirt-guests.

On O2CB, `o2cb` and the control volume come before the daemons.

If a volume does not let go at shutdown, systemd tries to unmount for up to four and a half minutes,
ocfs2-unmount.service for five, and the daemons and corosync get three more. An unmount that makes progress gets up to
20 minutes; docs/internals/design-host.md has the rules.
"""
