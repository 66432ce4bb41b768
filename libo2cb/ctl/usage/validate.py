"""Prove the cluster on its own hardware. Run it as root on one node.

Without options it changes no data and resets nobody. On every node it tests
full-sized packets on the DLM's addresses, the clock, the fence devices and
`ocfs2_ctl check`, and it measures the disks' latency. With reservations, each
node that does not use the shared disks is then the victim in turn: a peer
removes its key, each active path must refuse its writes, and it registers again.
If the membership changes or a daemon dies in those seconds, the victim stays
fenced until you reboot it.

--crash is the real drill, for every automatic fence method. This node writes
to the volume and falls silent, so that the others fence it. ITS GUESTS AND
PROGRAMS END. A fence that does not work damages the volume, so it must be
empty, and mounted on another node too. After the next boot, run validate
without options: it checks the records, reports the fence, and cleans up.
Where the module ocfs2_safe_writes works, the drill also writes direct and
forced records, and so tests that module on this kernel.

A test that could not be made is shown as skipped, and the last line then says
that the validation is incomplete.

Exit status: 0 if no test fails, 2 if one does, 1 if it cannot run. With
--strict, 0 only for PASSED, and 3 if the validation is incomplete.
"""

import argparse
from typing import Final

from libo2cb.ctl.parser import add_json, nonempty

EXAMPLES: Final = """\
ocfs2_ctl validate
ocfs2_ctl validate --crash /srv/vm"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of this subcommand."""
    parser.add_argument(
        "--crash", metavar="MOUNTPOINT", type=nonempty, help="have this node fenced while it writes to this volume"
    )
    parser.add_argument("--yes-i-am-sure", dest="sure", action="store_true", help="do not ask for confirmation")
    parser.add_argument("--strict", action="store_true", help="exit with 3 if a test could not be made")
    add_json(parser)
