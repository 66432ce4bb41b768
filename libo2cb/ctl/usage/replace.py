"""Restart the daemons after an update or a change, keeping all mounts.

This is how a change of controld.toml takes effect. If the daemons could not
start with that file, it refuses, and the old ones keep running.

Under systemd the new daemons start by themselves. This waits up to 120 s until
they answer, and fails with the cause if they do not. It never waits for quorum,
and does not wait at all while corosync is down.

Without systemd, start them at once: the volumes are frozen meanwhile, and after
timeouts.grace the node is fenced.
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
