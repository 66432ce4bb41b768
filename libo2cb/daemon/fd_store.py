"""Parks descriptors in the service manager's store across a daemon restart (sd_listen_fds(3)). Calls may block.

Any user can bind a free abstract socket name, and a daemon that finds its name taken cannot start. So listening sockets
are parked too. A client that connects between two runs then waits for the next one, unless it checks for that with
`libo2cb.kernel.tasks.processes.connect_to_daemon`.
"""

import os
import select
import socket
from collections.abc import Mapping
from typing import Final

from libo2cb.daemon.notify import notify
from libo2cb.kernel.tasks.processes import socket_address

_FIRST_DESCRIPTOR: Final = 3
_MILLISECONDS: Final = 2000


def store_descriptor(name: str, descriptor: int) -> None:
    """Store a copy of the descriptor under this name. Does nothing without a service manager."""
    notify("FDSTORE=1", f"FDNAME={name}", "FDPOLL=0", wait=True, descriptors=(descriptor,))


def remove_descriptors(*names: str) -> None:
    """Have the stored copies closed, in this order. Returns once they are, or after two seconds."""
    for name in names:
        notify("FDSTOREREMOVE=1", f"FDNAME={name}", wait=True)
    ours, theirs = os.pipe()
    notify("BARRIER=1", wait=True, descriptors=(theirs,))  # the manager closes it after all earlier messages
    os.close(theirs)
    closed = select.poll()
    closed.register(ours, select.POLLIN)
    closed.poll(_MILLISECONDS)
    os.close(ours)


def inherited_listener(label: str, name: str) -> socket.socket | None:
    """Return the socket that an earlier run has parked under a label, if the configuration still has its name."""
    if (descriptor := inherited_descriptors().get(label)) is None:
        return None
    listener = socket.socket(fileno=descriptor)
    listener.set_inheritable(False)
    listener.setblocking(False)
    if listener.getsockname() == socket_address(name):
        return listener
    listener.close()
    remove_descriptors(label)
    return None


def inherited_descriptors(environ: Mapping[str, str] = os.environ) -> dict[str, int]:
    """Return the descriptors that an earlier run has parked, by name."""
    if environ.get("LISTEN_PID") != str(os.getpid()) or not environ.get("LISTEN_FDNAMES"):
        return {}
    return {name: number for number, name in enumerate(environ["LISTEN_FDNAMES"].split(":"), _FIRST_DESCRIPTOR)}
