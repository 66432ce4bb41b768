"""Judges what a line of fstab says by itself: its options, and what it makes systemd wait for. Pure."""

import re
import shlex
from collections.abc import Collection, Iterator
from typing import Final

from libo2cb.drivers import traits
from libo2cb.volumes import mount_options
from libo2cb.volumes.fstab import (
    CLUSTER_TYPES,
    CLUSTER_UNIT,
    FSTAB_OPTIONS,
    LOCKLESS,
    LVM_UNIT,
    FstabLine,
    Mistake,
)
from libo2cb.volumes.mount_units import unit_name
from libo2cb.volumes.profile import advised_options

_DAEMON_UNITS: Final = frozenset({"o2cb_controld.service", "ocfs2_controld.service"})
_OTHER_STACKS_UNITS: Final = frozenset({"dlm.service", "o2cb.service", "ocfs2.service"})
_STACK_UNIT: Final = re.compile(
    r"(?:dlm|o2cb|ocfs2|corosync|(?:dlm|o2cb|ocfs2)[-_]controld|ocfs2[-_](?:cluster|lvm(?:@.*)?))(?:\.(?:service|target))?"
)
"""The units of this cluster stack and of the others, also if misspelt. A site's own, such as ocfs2-backup, are not."""
_COROSYNC: Final = "corosync.service"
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
        yield "its mount unit is masked", f"systemctl unmask {shlex.quote(unit_name(line.mount_point))}"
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


def stack_dependencies(line: FstabLine) -> list[str]:
    """The options that tie a line to a unit of any cluster stack. The right dependency takes the place of them all."""
    return line.naming(_STACK_UNIT)


def outdated_dependencies(line: FstabLine) -> list[str]:
    """The options that tie a line to another cluster stack, to corosync, or to one of the daemons."""
    named = ((option, option.partition("=")[2]) for option in stack_dependencies(line))
    return [option for option, unit in named if unit != CLUSTER_UNIT and not LVM_UNIT.fullmatch(unit)]


def ordering_mistakes(
    line: FstabLine, *, driver: str, shared_groups: Collection[str] = (), on_o2cb: bool = False
) -> Iterator[Mistake]:
    """Why systemd would mount it too early or never, or unmount it needlessly. At most one reason.

    Args:
        line: an entry that needs the cluster.
        shared_groups: the volume groups that are known to be shared.
        on_o2cb: the daemons run on O2CB's membership.
    """
    group = line.volume_group if line.started_groups or line.volume_group in shared_groups else ""
    daemon = f"{traits(driver).daemons[0]}.service"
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
    is_only_stack = traits(driver).lockspaces and not on_o2cb
    known = {CLUSTER_UNIT} if is_only_stack else {CLUSTER_UNIT, _COROSYNC, *_OTHER_STACKS_UNITS}
    required = [unit for unit in line.required_units if _STACK_UNIT.fullmatch(unit) and not LVM_UNIT.fullmatch(unit)]
    do = _advice(line, options, by_setup=is_only_stack)
    if group and not line.meant_type and line.fstype != "auto":
        do += f", on this node only: {line.fstype} is not a cluster filesystem, so its volume is activated exclusively"
    unknown = [unit for unit in required if unit not in known]
    if _DAEMON_UNITS.intersection(required):
        yield "systemd would unmount it whenever the daemon is restarted", do
    elif misspelt := [unit for unit in unknown if unit not in {_COROSYNC, *_OTHER_STACKS_UNITS}]:
        yield f"it requires {misspelt[0]}, which is not a unit of this setup", do
    elif line.automatic and not waits:
        yield f"at boot the mount would not wait for {f'volume group {group}' if group else 'the cluster'}", do
    elif _COROSYNC in unknown:
        yield f"it requires {_COROSYNC}, so systemd would unmount it whenever corosync is restarted", do
    elif unknown:
        yield f"it requires {unknown[0]} of another cluster stack, and fails to mount once that is masked or gone", do
    elif line.automatic and "_netdev" not in line.options:
        yield "without _netdev the mount would not wait for the network", do


def needless_dependency(line: FstabLine) -> Mistake | None:
    """An outdated dependency of a line that works, on a node with corosync and the dlm driver."""
    if not (outdated := outdated_dependencies(line)):
        return None
    do = _setup_command(line) if _suits_setup(line) else "remove that dependency"
    return f"its dependency on {outdated[0].partition('=')[2]} is not needed", do + _of_drop_ins(line)


def _advice(line: FstabLine, options: str, *, by_setup: bool) -> str:
    if line.unit:
        return _as_unit_settings(options)
    if by_setup and _suits_setup(line):
        return _setup_command(line) + _of_drop_ins(line)
    return f"use the options {advised_options(options, line, stack_dependencies(line))}"


def _suits_setup(line: FstabLine) -> bool:
    """The setup rewrites no mount unit and no line of another filesystem, and would remove noauto."""
    return line.is_cluster_volume and not line.unit and not line.noauto


def _setup_command(line: FstabLine) -> str:
    return shlex.join(("ocfs2_ctl", "setup", "volume", line.source, line.mount_point))


def _of_drop_ins(line: FstabLine) -> str:
    outdated = outdated_dependencies(line) if line.drop_ins else []
    return f"; first remove {outdated[0].partition('=')[2]} from any drop-in that names it" if outdated else ""


def _as_unit_settings(options: str) -> str:
    key, _, unit = options.rpartition("x-systemd.")[2].replace("+", r"\x2b").partition("=")
    settings = f"Requires={unit} and After={unit}" if key == "requires" else f"After={unit}"
    return f"write {settings} under [Unit], in place of other cluster services, and _netdev,nofail in Options="
