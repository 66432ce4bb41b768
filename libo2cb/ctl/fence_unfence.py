"""Restore this node's access to the storage after a reboot.

Applies to fence devices that cut a node off from the storage instead of
powering it off. Refused while a volume is in use on this node.
"""

import argparse
from typing import Final

from libo2cb.tools import common, fence_devices

EXAMPLES: Final = "ocfs2_ctl fence unfence"


def run(options: argparse.Namespace) -> int:
    """Unfence this node."""
    return fence_devices.unfence(common.configuration(options.config))
