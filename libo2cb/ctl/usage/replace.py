"""Make the daemons exit for an update or a new configuration, keeping all mounts.

The daemons leave their state in the kernel, and the next ones take it over.
Under systemd the next ones are started automatically.
"""

import argparse
from typing import Final

EXAMPLES: Final = """\
ocfs2_ctl replace
ocfs2_ctl replace ocfs2_controld"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument(
        "daemon",
        nargs="?",
        default="both",
        choices=("both", "o2cb_controld", "ocfs2_controld"),
        help="default: %(default)s",
    )
