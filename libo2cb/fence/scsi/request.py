"""How `ocfs2_ctl fence unfence` asks ocfs2_controld to register: one line each way, on a socket for root alone."""

import json
import os
import socket
from pathlib import Path
from typing import Final

from libo2cb.fence.secret_file import DeviceError

SOCKET: Final = "unfence.sock"
"""The name of the socket in the run directory. It exists only where this node is fenced by reservations."""
OPERATOR: Final = b"operator\n"
"""A request that carries an operator's consent."""


def answer(why: str = "", do: str = "") -> bytes:
    """Encode the daemon's answer. Without a reason, it says that this node is registered."""
    return json.dumps({"why": why, "do": do}).encode() + b"\n"


def ask_to_register(run_dir: Path, timeout: float) -> bool:
    """Have the daemon register this node, and wait for that. Returns False if no daemon listens.

    Raises:
        DeviceError: the daemon refuses, or does not answer.
    """
    # Earlier manuals advised ExecStartPost=ocfs2_ctl --unfence. That runs at every boot, and is nobody's consent.
    from_unit = "MAINPID" in os.environ and "INVOCATION_ID" in os.environ
    with socket.socket(socket.AF_UNIX) as daemon:
        daemon.settimeout(timeout)
        try:
            daemon.connect(str(run_dir / SOCKET))
        except (FileNotFoundError, ConnectionRefusedError):
            return False
        except OSError as error:
            raise DeviceError(f"cannot ask ocfs2_controld: {error.strerror or error}", "run this as root") from None
        try:
            daemon.sendall(b"unit\n" if from_unit else OPERATOR)
            with daemon.makefile("rb") as lines:
                reply = json.loads(lines.readline())
        except (OSError, ValueError):
            raise DeviceError("ocfs2_controld has not answered", "see ocfs2_ctl status") from None
    if reply["why"]:
        raise DeviceError(reply["why"], reply["do"] or "ocfs2_controld tries again by itself")
    return True
