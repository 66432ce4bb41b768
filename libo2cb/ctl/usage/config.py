"""Print the configuration with all its defaults, and without secrets.

The output is TOML. Comments at its top say whether the running daemons use
these values; only root is told that. The arguments of a fence command, and the
options of fence agents other than addresses, plugs and timeouts, are shown as
REDACTED.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import add_json

EXAMPLES: Final = """\
ocfs2_ctl config
ocfs2_ctl config --json"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    add_json(parser)
