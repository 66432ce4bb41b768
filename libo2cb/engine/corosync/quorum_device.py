"""Finds out which nodes the quorum device votes for.

cmap does not have this. corosync-quorumtool shows it and, being a child process, can be killed if corosync hangs.
"""

import re
import subprocess
from typing import Final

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
        done = subprocess.run(COMMAND, stdin=subprocess.DEVNULL, capture_output=True, timeout=TIMEOUT, check=False)  # noqa: S603 (a constant)
    except (OSError, subprocess.TimeoutExpired):
        return None
    return parse(done.stdout.decode("utf-8", "replace"))
