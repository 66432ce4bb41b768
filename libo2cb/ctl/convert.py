"""Translate o2cb's cluster.conf into corosync.conf and controld.toml.

Prints both files and the steps of the migration. It changes nothing.
"""

import argparse
from pathlib import Path
from typing import Final

from libo2cb.ctl.parser import nonempty
from libo2cb.tools.convert import convert

EXAMPLES: Final = "ocfs2_ctl convert /etc/ocfs2/cluster.conf"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument(
        "file", metavar="FILE", nargs="?", type=nonempty, default="/etc/ocfs2/cluster.conf", help="default: %(default)s"
    )


def run(options: argparse.Namespace) -> int:
    """Print the translation."""
    return convert(Path(options.file))
