"""Translate o2cb's cluster.conf, or dlm_controld's dlm.conf.

For cluster.conf it prints corosync.conf, controld.toml and the steps of the
migration. For dlm.conf it prints controld.toml, with a comment on each option,
and names the options that have no equivalent. It changes nothing.

For dlm.conf, run it as root while corosync runs, so that node ids become names.
As for dlm_controld, the last line of a setting counts, and the first `connect`
of a node.
"""

import argparse
from pathlib import Path
from typing import Final

from libo2cb.ctl.parser import nonempty

EXAMPLES: Final = "ocfs2_ctl convert /etc/ocfs2/cluster.conf\nocfs2_ctl convert /etc/dlm/dlm.conf"
DEFAULTS: Final = (Path("/etc/ocfs2/cluster.conf"), Path("/etc/dlm/dlm.conf"))


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    default = f"default: {DEFAULTS[0]}, or {DEFAULTS[1]} if only that exists"
    parser.add_argument("file", metavar="FILE", nargs="?", type=nonempty, help=default)
