"""`ocfs2_ctl setup o2cb`, which usage/setup_o2cb.py describes."""

import argparse
import os
import shlex
from functools import partial
from pathlib import Path

from libo2cb.command import common
from libo2cb.config import DEFAULT_PATH
from libo2cb.ctl.parser import COMMAND
from libo2cb.ctl.setup import changes, conditions
from libo2cb.ctl.setup.o2cb import plan
from libo2cb.ctl.setup.summary import summarized
from libo2cb.kernel.disks.disk_names import for_other_nodes


def run(options: argparse.Namespace) -> int:
    """Plan, ask, and change."""
    return summarized(options, partial(_set_up, options))


def _set_up(options: argparse.Namespace, made: list[changes.Change]) -> int:
    conditions.for_o2cb(options.config)
    point = Path(os.path.abspath(options.mount_point)) if options.mount_point else None  # noqa: PTH100 (removes "..")
    device = str(Path(options.device).absolute())
    if changes.apply(plan(DEFAULT_PATH, device, point), yes=options.yes, dry_run=options.dry_run, made=made) and made:
        common.print_result(
            f"\nOn every other node:   {COMMAND} setup o2cb {shlex.quote(for_other_nodes(device))}\n"
            f"Then on every node:    {COMMAND} check\n"
            "For shared LVM:        vgcreate --shared GROUP DISK on one node; systemctl start ocfs2-lvm@GROUP on all"
        )
    return 0
