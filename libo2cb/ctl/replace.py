"""Make the daemons exit for an update or a new configuration, keeping all mounts.

The daemons leave their state in the kernel, and the next ones take it over.
Under systemd the next ones are started automatically.
"""

import argparse
from typing import Final

from libo2cb.tools import common, hb_ctl

EXAMPLES: Final = """\
ocfs2_ctl replace
ocfs2_ctl replace ocfs2_controld"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument(
        "daemon", nargs="?", default="both", choices=("both", common.O2CB, common.OCFS2), help="default: %(default)s"
    )


def run(options: argparse.Namespace) -> int:
    """Ask the daemons to exit."""
    return hb_ctl.replace(common.configuration(options.config), options.daemon)
