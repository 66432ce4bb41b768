"""`ocfs2_ctl fence unfence`, which usage/fence_unfence.py describes."""

import argparse
import asyncio
import sys

from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import Config
from libo2cb.ctl.fence.test import require_devices
from libo2cb.ctl.inquiry import ask_engine
from libo2cb.ctl.setup.changes import confirm
from libo2cb.fence.method import FenceContext
from libo2cb.fence.methods import method_for
from libo2cb.fence.scsi.request import ask_to_register
from libo2cb.fence.scsi.topology import names_reservations
from libo2cb.fence.secret_file import DeviceError
from libo2cb.human import clean, listed
from libo2cb.status.check_line import CheckLine


def run(options: argparse.Namespace) -> int:
    """Unfence this node."""
    return unfence(common.configuration(options.config), ask=sys.stdin.isatty() and not options.yes)


def unfence(config: Config, *, ask: bool = False) -> int:
    """Restore this node's access to the storage, through its storage fencing devices.

    Args:
        ask: have the operator confirm that absent nodes are off. Scripts and units cannot be asked.

    Raises:
        Failure: a filesystem is in use on this node, or a device fails.
    """
    require_devices(config)
    # Another node has replayed a fenced node's journal, so what that node still has in memory must never be written.
    view = common.kernel_view(config)
    if view.trouble:
        raise Failure(f"cannot determine whether a filesystem is in use here: {view.trouble[0]}")
    if view.mounts or view.regions:
        if _registered_by_daemon(config):
            common.print_result("this node is registered with the shared disks")
            return 0
        raise Failure("a filesystem is in use on this node, so it is not unfenced: if the node was fenced, reboot it")
    asked = asyncio.run(ask_engine(config))
    if isinstance(asked, CheckLine):
        raise Failure(f"this node's name is not known: {asked.what}; {asked.do}")
    engine, members = asked
    absent = listed([node.name for node in engine.nodes if node.number not in members.members])
    if ask and len(members.members) < len(engine.nodes) and any(map(names_reservations, config.fencing.device)):
        common.print_result(clean(f"Absent: {absent}. If such a node still runs, this one may take the disks from it."))
        confirm("Have you verified that each absent node is powered off?")
    context = FenceContext.of(config, engine.local, engine.nodes, members.members)
    try:
        done = method_for(config.fencing, context).unfence()
    except DeviceError as trouble:
        raise Failure(f"{trouble}; {trouble.do}") from trouble
    for line in done or [f"no device of {context.local or 'this node'} needs to be switched on"]:
        common.print_result(line)
    return 0


def _registered_by_daemon(config: Config) -> bool:
    """Under a mount only ocfs2_controld can tell that a SCSI key was lost with the target and not by a fence."""
    try:
        return ask_to_register(config.sockets.run, config.fencing.timeout)
    except DeviceError as trouble:
        raise Failure(f"{trouble}; {trouble.do}") from trouble
