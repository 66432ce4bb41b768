"""Give this node its access to the storage back.

With reservations ocfs2_controld does this by itself. Run it only when status
asks for it: after the storage has lost its keys, which works under mounts, or
to confirm that an absent node whose key is still registered is powered off.
While a node is absent, it asks first if it is run at a terminal.

With other devices that cut a node off from the storage, run it after the
fenced node's reboot. It is then refused while a volume is in use on this node.
"""

import argparse
from typing import Final

EXAMPLES: Final = "ocfs2_ctl fence unfence"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument("--yes", "--yes-i-am-sure", action="store_true", help="do not ask for confirmation")
