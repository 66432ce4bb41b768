"""Finds out which nodes the quorum device votes for.

cmap does not have this. corosync-quorumtool shows it and, being a child process, can be killed if corosync hangs.
"""

import re
from typing import Final

from libo2cb.programs import run_program

COMMAND: Final = ("corosync-quorumtool", "-s", "-i")
TIMEOUT: Final = 10.0
_MEMBER: Final = re.compile(r"^ *(\d{1,10}) +\d+ +(NR|N?A,N?V,N?MW) ", re.MULTILINE)
"""Nodeid, votes and the device's flags: not registered; or (not) alive, (not) voting, (not) master_wins."""


def parse(output: str) -> frozenset[int] | None:
    """Return the members that have the device's vote, or None if the output has no member table."""
    if "Membership information" not in output:
        return None
    return frozenset(int(node) for node, flags in _MEMBER.findall(output) if flags.startswith("A,V,"))


def nodes_with_vote() -> frozenset[int] | None:
    """Ask the local corosync. Blocks for up to TIMEOUT; None if there is no answer."""
    try:
        return parse(run_program(COMMAND, TIMEOUT).stdout)
    except OSError:
        return None
