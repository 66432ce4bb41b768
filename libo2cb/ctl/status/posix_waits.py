"""The waits for POSIX locks. The daemons keep those locks, and list them as they do for `dlm_tool plocks`."""

import re
import socket
import time
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from itertools import islice
from typing import Final

from libo2cb.ctl.status.lock_tables import with_process
from libo2cb.kernel.tasks.processes import peer_credentials, socket_address
from libo2cb.status.facts import Facts
from libo2cb.status.lock_waits import POSIX, LockWait
from protocol import dlm_tool as wire

SECONDS: Final = 10.0
"""For all lockspaces together. The daemon has to ask the other nodes, which may be busy."""
MAX_WAITS: Final = 100
"""Of one lockspace. Each is compared with all locks on its file."""
_LINE: Final = r"(?m)^(\d+) (WR|RD) (\d+)-(\d+) nodeid (\d+) pid (-?\d+) owner (\w+) rown 0( WAITING)?$"


def with_posix_waits(facts: Facts) -> Facts:
    """Add the waits in the lockspaces in which a process of this node waits. The daemon lists them only for root."""
    if facts.ocfs2 is None or not (local := facts.ocfs2.local):
        return facts
    found, deadline = list(facts.lock_waits), time.monotonic() + SECONDS
    for name in (each.lockspace for each in facts.ocfs2.posix_locks if each.waiting):
        try:
            found += map(with_process, islice(waits_in(name, _ask(name, deadline), local), MAX_WAITS))
        except OSError:
            found.append(LockWait(name, POSIX, "a file", None, None, local, (), None, intended=True))
    return replace(facts, lock_waits=tuple(found))


def waits_in(lockspace: str, listing: str, local: int) -> Iterator[LockWait]:
    """The waits in the output of `dlm_tool plocks`."""
    locks, held = re.findall(_LINE, listing), defaultdict(list)
    for inode, mode, start, end, node, _, owner, _ in (lock for lock in locks if not lock[-1]):
        held[inode].append((mode, int(start), int(end), (node, owner)))
    for inode, mode, start, end, node, pid, owner, _ in (lock for lock in locks if lock[-1]):
        holders = {
            int(who[0])
            for other, first, last, who in held[inode]
            if "WR" in {mode, other} and first <= int(end) and int(start) <= last and who != (node, owner)
        }
        wait = LockWait(lockspace, POSIX, f"inode {inode}", int(inode), None, int(node), tuple(sorted(holders)), None)
        wait = wait._replace(intended=True)
        yield wait._replace(pid=int(pid)) if wait.waiter == local else wait


def _ask(lockspace: str, deadline: float) -> str:
    answer = bytearray()
    with socket.socket(socket.AF_UNIX) as daemon:
        daemon.settimeout(SECONDS)
        daemon.connect(socket_address(wire.SOCKETS[0]))
        if peer_credentials(daemon)[1] != 0:  # any user can have taken that name
            raise PermissionError
        daemon.sendall(wire.reply(wire.ToolRequest(wire.ToolCommand.PLOCKS, name=lockspace), 0))  # the same header
        while (left := deadline - time.monotonic()) > 0:
            daemon.settimeout(left)
            if not (more := daemon.recv(wire.MAX_TEXT)):
                return answer[wire.HEADER.size :].decode(errors="replace")
            answer += more
    raise TimeoutError
