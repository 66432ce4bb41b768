"""A program that logs in to an iSCSI target once, and out again, for login.py. It sends no SCSI command.

Its input is a JSON object with the arguments of `log_in`; with null it only loads libiscsi. Its output is a line for
each event below. It imports nothing of ours, to start quickly. A daemon may start this file after a package update has
replaced it, so both formats must stay.
"""

import ctypes
import json
import os
import socket
import struct
import sys
import threading
import time
from contextlib import suppress
from typing import Final

CONNECTED: Final = "connected"
"""The login is about to be sent."""
HEARD: Final = "heard"
"""It is waiting. The monotonic time follows at which the target's kernel last acknowledged this connection."""
DONE: Final = "done"
FAILED: Final = "failed"
"""The error follows."""
NO_LIBRARY: Final = "libiscsi is not installed (package libiscsi7)"

_LIBRARIES: Final = [f"libiscsi.so.{version}" for version in range(12, 6, -1)]
_NORMAL_SESSION: Final = 2
_SYN_RETRIES: Final = 2
"""A portal that cannot be reached fails after 7 s."""
_KEEPALIVE: Final = {socket.TCP_KEEPIDLE: 1, socket.TCP_KEEPINTVL: 1, socket.TCP_KEEPCNT: 60}
_TCP_INFO: Final = struct.Struct("B55xI")
"""tcpi_state and tcpi_last_ack_recv of struct tcp_info."""
_ESTABLISHED: Final = 1
_REPORT_SECONDS: Final = 0.5


def _say(event: str, detail: str = "") -> None:
    os.write(1, f"{event} {' '.join(detail.split())}\n".encode())


def _load() -> ctypes.CDLL | None:
    for name in _LIBRARIES:
        with suppress(OSError):
            library = ctypes.CDLL(name)
            library.iscsi_create_context.restype = ctypes.c_void_p
            library.iscsi_get_error.restype = ctypes.c_char_p
            return library
    return None


def _report_acknowledgements(descriptor: int) -> None:
    """Keep asking the target's kernel whether it still has this connection. End the program once nobody listens."""
    connection = socket.socket(fileno=descriptor)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in _KEEPALIVE.items():
        connection.setsockopt(socket.IPPROTO_TCP, option, value)
    while True:
        time.sleep(_REPORT_SECONDS)
        now = time.monotonic()
        state, age_ms = _TCP_INFO.unpack(connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size))
        try:
            _say(HEARD, str(now - age_ms / 1000 if state == _ESTABLISHED else 0.0))
        except BrokenPipeError:
            os._exit(1)


def log_in(
    library: ctypes.CDLL, *, portal: str, target: str, initiator: str, oui: int, qualifier: int, user: str, secret: str
) -> None:
    """Log in with the ISID that `oui` and `qualifier` make, for however long that takes."""
    context = ctypes.c_void_p(library.iscsi_create_context(initiator.encode()))
    if context.value is None:
        _say(FAILED, "libiscsi has refused the initiator's name")
        return
    library.iscsi_set_noautoreconnect(context, 1)
    library.iscsi_set_tcp_syncnt(context, _SYN_RETRIES)
    if user:
        library.iscsi_set_initiator_username_pwd(context, user.encode(), secret.encode())
    has_failed = (
        library.iscsi_set_session_type(context, _NORMAL_SESSION)
        or library.iscsi_set_targetname(context, target.encode())
        or library.iscsi_set_isid_oui(context, oui, qualifier)
        or library.iscsi_connect_sync(context, portal.encode())
    )
    if not has_failed:
        _say(CONNECTED)
        descriptor = os.dup(library.iscsi_get_fd(context))
        threading.Thread(target=_report_acknowledgements, args=(descriptor,), daemon=True).start()
        has_failed = library.iscsi_login_sync(context) or not library.iscsi_is_logged_in(context)
    if has_failed:
        _say(FAILED, library.iscsi_get_error(context).decode(errors="replace"))
        return
    _say(DONE)
    library.iscsi_logout_sync(context)


def main() -> None:
    """Carry out the request on the standard input."""
    request = json.load(sys.stdin)
    if (library := _load()) is None:
        _say(FAILED, NO_LIBRARY)
    elif request is None:
        _say(DONE)
    else:
        log_in(library, **request)


if __name__ == "__main__":
    main()
