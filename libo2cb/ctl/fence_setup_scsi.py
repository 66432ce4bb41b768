"""Set up fencing by SCSI-3 persistent reservations on the shared disks.

Checks that the disks support reservations, chooses fence_scsi or fence_mpath,
and adds one device table for all nodes to controld.toml. Disks that are
configured already, or that hold a shared volume known to this node, are
included. It then restarts the daemons. It shows its changes and asks first, and
writes no data to the disks. Run it on every node.
"""

import argparse
import asyncio
import shlex
from typing import Final

from libo2cb.check.cluster import ask_engine
from libo2cb.config import find_config
from libo2cb.ctl.parser import COMMAND, nonempty
from libo2cb.ctl.setup import changes, scsi
from libo2cb.ctl.setup.restart import with_restart
from libo2cb.fence.secret_file import DeviceError
from libo2cb.status.check_line import CheckLine
from libo2cb.status.human import clean
from libo2cb.tools import common

EXAMPLES: Final = """\
ocfs2_ctl fence setup scsi /dev/sdb /dev/sdc
ocfs2_ctl fence setup scsi --dry-run /dev/mapper/mpatha"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument("devices", metavar="DEVICE", nargs="+", type=nonempty, help="a shared disk, or a volume on it")
    changes.add_arguments(parser)


def run(options: argparse.Namespace) -> int:
    """Plan, ask, and change."""
    config = common.configuration(options.config)
    if config.kernel.driver == "classic":
        raise common.Failure("kernel.driver is classic, which fences by its own disk heartbeat")
    asked = asyncio.run(ask_engine(config))
    engine = None if isinstance(asked, CheckLine) else asked[0]
    try:
        plan = scsi.plan(config, find_config(options.config), options.devices, engine)
    except DeviceError as trouble:
        raise common.Failure(f"{trouble}; {trouble.do}") from trouble
    common.print_result("\n".join(map(clean, plan.notes)) + "\n")
    steps, then = with_restart(plan.changes, config, find_config(options.config))
    if changes.apply(steps, yes=options.yes, dry_run=options.dry_run):
        common.print_result(
            f"\nOn every other node:   {COMMAND} fence setup scsi {shlex.join(plan.disks)}\n"
            f"Then on every node:    {then}\n"
            f"To prove it:           {COMMAND} fence now NODE, and reboot NODE"
        )
    return 0
