"""`ocfs2_ctl fence setup nvme`, which usage/fence_setup_nvme.py describes."""

import argparse

from libo2cb.ctl.fence.setup_scsi import set_up
from libo2cb.ctl.setup import nvme


def run(options: argparse.Namespace) -> int:
    """Plan, ask, and change."""
    return set_up(options, "nvme", nvme.plan)
