"""Client for the control requests (libo2cb.sandbox.control) of the hub, the simulated corosync."""

import socket
from pathlib import Path

from libo2cb.sandbox.engine.wire import Json, decode, encode
from libo2cb.wording import shortage


class HubError(Exception):
    """The hub refused a request or did not answer. The message is meant for the user."""


class HubUnreachable(HubError):
    """The hub is not responding."""


def ask(hub: Path, op: str, *, patience: float = 30.0, **fields: object) -> Json:
    """Send one control request and return the reply. Blocks: for commands and tests, never on an event loop.

    Args:
        hub: the hub's socket.
        patience: seconds to wait for the reply.
        fields: the operation's arguments.

    Raises:
        HubUnreachable: the hub is not responding.
        HubError: the hub refused; the message says why.
    """
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as sock:
            sock.settimeout(patience)
            sock.connect(str(hub))
            sock.sendall(encode({"op": op, **fields}))
            with sock.makefile("rb") as lines:
                line = lines.readline()
    except OSError as error:
        why = "no reply" if isinstance(error, TimeoutError) else error.strerror or str(error)
        do = shortage(error.errno) or "is the sandbox up? o2cb_sandbox up"
        raise HubUnreachable(f"the hub at {hub} does not answer ({why}); {do}") from error
    if not line:
        raise HubUnreachable(f"the hub at {hub} exited before it answered; see hub.log in the same directory")
    answer = decode(line)
    if "error" in answer:
        raise HubError(str(answer["error"]))
    return answer
