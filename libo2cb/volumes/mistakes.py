"""Judges what a line of fstab says by itself: its options, and what it makes systemd wait for. Pure."""

import re
import shlex
from collections.abc import Collection, Iterator
from typing import Final

from libo2cb.drivers import traits
from libo2cb.tools import mount_options
from libo2cb.volumes.fstab import (
    CLUSTER_TYPES,
    CLUSTER_UNIT,
    CLUSTER_UNIT_PREFIX,
    FSTAB_OPTIONS,
    LOCKLESS,
    LVM_UNIT,
    FstabLine,
    Mistake,
)
from libo2cb.volumes.profile import advised_options

_DAEMON_UNITS: Final = frozenset({"o2cb_controld.service", "ocfs2_controld.service"})
_OTHER_STACKS_UNITS: Final = frozenset({"dlm.service", "o2cb.service", "ocfs2.service"})
_GFS2_OPTION: Final = re.compile(
    r"lockproto=lock_dlm|(?:locktable|hostdata)=.+|spectator|norecovery|ignore_local_fs|localflocks|localcaching|upgrade"
    r"|meta|(?:no)?(?:debug|acl|suiddir|discard|barrier|rgrplvb|loccookie|quota)|quota=(?:off|account|on|quiet)"
    r"|data=(?:ordered|writeback)|errors=(?:withdraw|panic|deactivate)|(?:fs|def|root)?context=.*"
    r"|(?:commit|statfs_quantum|statfs_percent|quota_quantum)=\d+"
)


def syntax_mistakes(line: FstabLine) -> Iterator[Mistake]:
    """What makes mount(8) and systemd skip the line, or check the volume while other nodes have it mounted."""
    if not line.mount_point.startswith("/"):
        yield f"the mount point {line.mount_point} is not an absolute path", "correct the second field"
    if line.masked and not line.noauto:
        yield "its mount unit is masked", f"systemctl unmask {shlex.quote(line.mount_point)}"
    if not all(map(str.isdecimal, line.numbers[:2])):
        yield "the fields after the options are not numbers", "remove all spaces from the options, and end with 0 0"
    elif line.fstype in CLUSTER_TYPES and any(map(int, line.numbers[1:2])):
        yield "fsck would run at boot, when other nodes may have the volume mounted", "set the last field to 0"


def option_mistakes(line: FstabLine, fstype: str, *, driver: str, stack: str) -> Iterator[Mistake]:
    """Options that the filesystem refuses, or that bypass the cluster.

    Args:
        line: the entry.
        fstype: the type of its filesystem.
        stack: the cluster stack of an OCFS2 volume; empty if it is not known.
    """
    options = mount_options.parse([",".join(line.options)]).data
    if fstype == "ocfs2":
        refused = [
            option for option in options if mount_options.unknown_option(mount_options.MountOptions(data=(option,)))
        ]
        if not traits(driver).disk_heartbeat:
            refused += [f"heartbeat={mode}" for mode in line.values("heartbeat") if mode != "none"]
        refused += [f"cluster_stack={x}" for x in line.values("cluster_stack") if stack not in {"", x}]
    elif fstype == "gfs2":
        refused = [option for option in options if not _GFS2_OPTION.fullmatch(option)]
        refused += [option for option in line.options if option.startswith(("heartbeat=", "cluster_stack="))]
    else:
        return
    for option in refused:
        if option in LOCKLESS:
            yield f"{option} turns off cluster locking: a second node's mount destroys the volume", f"remove {option}"
        else:
            yield f"{fstype} does not mount with the option {option} in this cluster", f"remove {option}"


def ordering_mistakes(line: FstabLine, *, driver: str, shared_groups: Collection[str] = ()) -> Iterator[Mistake]:
    """Why systemd would mount it too early or never, or unmount it needlessly. At most one reason.

    Args:
        line: an entry that needs the cluster.
        shared_groups: the volume groups that are known to be shared.
    """
    group = line.volume_group if line.started_groups or line.volume_group in shared_groups else ""
    daemon = f"{traits(driver).daemons[0]}.service"
    known = _OTHER_STACKS_UNITS | {CLUSTER_UNIT}
    if not traits(driver).lockspaces:
        options = f"_netdev,x-systemd.after={daemon}"
        waits = bool({daemon, "ocfs2_controld.service"} & {*line.values("x-systemd.after")})
    elif group:
        options = f"_netdev,nofail,x-systemd.device-timeout=0,x-systemd.requires=ocfs2-lvm@{group}.service"
        waits = group in line.started_groups
    else:
        options = FSTAB_OPTIONS
        # x-systemd.after= only orders: it waits for nothing unless something else happens to start the unit.
        waits = CLUSTER_UNIT in line.required_units or bool(line.started_groups)
    ours = [unit for unit in line.required_units if CLUSTER_UNIT_PREFIX.match(unit) and not LVM_UNIT.fullmatch(unit)]
    do = _as_unit_settings(options) if line.unit else f"use the options {advised_options(options, line)}"
    if group and not line.meant_type and line.fstype != "auto":
        do += f", on this node only: {line.fstype} is not a cluster filesystem, so its volume is activated exclusively"
    if _DAEMON_UNITS.intersection(ours):
        yield "systemd would unmount it whenever the daemon is restarted", do
    elif unknown := [unit for unit in ours if unit not in known]:
        yield f"it requires {unknown[0]}, which is not a unit of this setup", do
    elif line.automatic and not waits:
        yield f"at boot the mount would not wait for {f'volume group {group}' if group else 'the cluster'}", do
    elif line.automatic and "_netdev" not in line.options:
        yield "without _netdev the mount would not wait for the network", do


def _as_unit_settings(options: str) -> str:
    key, _, unit = options.rpartition("x-systemd.")[2].replace("+", r"\x2b").partition("=")
    settings = f"Requires={unit} and After={unit}" if key == "requires" else f"After={unit}"
    return f"write {settings} under [Unit], in place of other cluster services, and _netdev,nofail in Options="
