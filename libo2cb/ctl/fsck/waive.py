"""`ocfs2_ctl waive`, which usage/waive.py describes."""

import argparse
import os
import shlex
import time
from contextlib import suppress

from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import Config
from libo2cb.ctl import operands
from libo2cb.ctl.fsck import daemons
from libo2cb.ctl.status import space
from libo2cb.files import store
from libo2cb.human import clean, listed
from libo2cb.kernel.disks import block
from libo2cb.kernel.disks.gfs2_superblock import read_gfs2_superblock
from libo2cb.kernel.disks.superblock import read_superblock
from libo2cb.status import lapses
from libo2cb.status.schema import KernelProblem, Ocfs2Report
from libo2cb.volumes import fstab, table
from libo2cb.volumes.safe_writes import node_volumes
from protocol.damage import ANSWER_SECONDS


def run(options: argparse.Namespace) -> int:
    """End the finding that the operator has named, and print what was waived."""
    config = common.configuration(options.config)
    on_this_node = {"volume_full": _declare_full, "cure_lapsed": _accept_lapses}.get(options.code)
    if not (on_this_node or daemons.keep_records(config)):
        raise Failure("this does not apply here: only the driver dlm on a real kernel has these findings")
    if os.geteuid() != 0:
        raise Failure("only root can waive a finding")
    if on_this_node:
        common.print_result(clean(on_this_node(config, options.volume)))
        return 0
    report = daemons.report(config)
    lockspace = _lockspace(config, report, options.volume)
    if options.code == "volume_damaged":
        reports = daemons.ask(config, lockspace).reports
        replies = daemons.ask(config, lockspace, reports)
        waived = [f"damage found by {each.node}: {each.evidence}" for each in reports]
    elif options.code == "crash_loop":
        replies = daemons.ask(config, lockspace, waives_hold=True)
        held = (each for each in report.crash_loops if each.lockspace == lockspace)
        waived = [f"{it.crashes} boots have crashed; {it.label or it.device} can be mounted again" for it in held]
    else:
        problems = _refused_writes(report, lockspace)
        replies = daemons.ask(config, lockspace, waives_writes=bool(problems))
        _await_end(config, lockspace)
        waived = [problem.what for problem in problems]
    lines = [f"waived: {each}" for each in waived] or [f"{options.volume} has no finding {options.code} on this node"]
    common.print_result("\n".join(map(clean, (*lines, *daemons.unsaved(replies)))))
    return 0


def _declare_full(config: Config, typed: str) -> str:
    """Record that a volume is full by design, and return what to print. It need not be full yet."""
    facts = common.facts(config, common.REPORT_TIMEOUT)
    if facts.silent:
        raise Failure(f"{facts.silent[0].daemon} does not answer: {facts.silent[0].why}; {facts.silent[0].do}")
    device, point = block.in_sysfs(typed) if typed.startswith("/dev/") else None, operands.mount_point(config, typed)
    for volume in space.mounted_volumes(facts):
        if os.path.normpath(point) in volume.mount_points or (
            device and block.attribute(device, "dev") == volume.number
        ):
            store(volume.waiver, "")
            undo = f"to undo that: rm {shlex.quote(str(volume.waiver))}"
            return f"waived: this node no longer reports that {volume.mount_points[0]} is full, or nearly full; {undo}"
    raise Failure(f'"{typed}" is not a volume that is mounted here for writing: see ocfs2_ctl status')


def _accept_lapses(_config: Config, typed: str) -> str:
    """Record that a filesystem may lack the cures that it lacks now or after a reboot, and return what to print."""
    by_name = {name: volume.meant_type for volume in node_volumes() for name in (volume.mount_point, volume.source)}
    fstype = typed if typed in fstab.CLUSTER_TYPES else by_name.get(fstab.normal_path(typed))
    if not fstype:
        raise Failure(f'"{typed}" is neither ocfs2 nor gfs2, nor a volume of this node')
    found = lapses.of_filesystem(fstype)
    if not found:
        return f"{typed} has no finding cure_lapsed on this node"
    for lapse in found:
        store(lapse.waiver, "")
    undo = shlex.join(("rm", *(str(lapse.waiver) for lapse in found)))
    return f"waived: {'; '.join(lapse.risk for lapse in found)}; to undo that: {undo}"


def _refused_writes(report: Ocfs2Report, lockspace: str) -> list[KernelProblem]:
    """This node's findings of refused writes for a volume.

    Those of other nodes stay: the operator may have yet to restart the guests there.
    """
    own = (it for it in report.kernel_problems if it.node == report.local_name)
    return [it for it in own if it.kind == "writes_refused" and lockspace in it.lockspaces]


def _await_end(config: Config, lockspace: str) -> None:
    """Wait until status has dropped the refused writes, at the daemon's next look at the kernel."""
    until = time.monotonic() + ANSWER_SECONDS
    while _refused_writes(daemons.report(config), lockspace):
        if time.monotonic() >= until:
            raise Failure("the finding stays: writes may still be refused; see dmesg")
        time.sleep(0.5)


def _lockspace(config: Config, report: Ocfs2Report, typed: str) -> str:
    """The lockspace of the volume that the operator has typed. Raises Failure if no single one is meant.

    The volume need not be mounted, and its disk may be gone.
    """
    named = {it.lockspace for it in report.damaged_volumes if typed in {it.lockspace, it.label}}
    named |= {it.lockspace for it in report.crash_loops if typed in {it.lockspace, it.label}}
    if len(named) > 1:
        raise Failure(f'"{typed}" fits several volumes; give {listed(sorted(named), "or")}')
    if named:
        return named.pop()
    with suppress(Failure):
        return operands.volume(config, typed)
    source = table.source_for(typed)
    if table.device_of(source) is None:
        raise Failure(f'"{typed}" is no device, and no mount point or name of a volume: see ocfs2_ctl status')
    path = fstab.device_path(source)
    return daemons.lockspace_of(read_gfs2_superblock(path) or read_superblock(path))
