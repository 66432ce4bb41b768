"""A sandbox node's file descriptor store, standing in for systemd's (sd_notify(3), FDSTORE) for ocfs2_controld.

It runs as a process of the node, so it outlives the daemon and ends at power-off. It gets its socket as descriptor 3,
and writes one JSON line at startup. The code that starts the daemon fetches the descriptors and passes them on.
"""

import os
import socket
import time
from typing import Final

FIRST_DESCRIPTOR: Final = 3
"""Number of the first descriptor passed to a process."""
MAX_DESCRIPTORS: Final = 64
_FETCH: Final = b"FETCH=1"
_BYTES: Final = 1 << 16


def serve(sock: socket.socket) -> None:
    """Keep the descriptors sent with FDSTORE=1, and close all others that arrive. Never returns."""
    kept: list[tuple[bytes, int]] = []
    while True:
        text, descriptors, _, _ = socket.recv_fds(sock, _BYTES, MAX_DESCRIPTORS)
        lines = text.splitlines()
        name = next((line.removeprefix(b"FDNAME=") for line in lines if line.startswith(b"FDNAME=")), b"stored")
        if b"FDSTORE=1" in lines and len(kept) + len(descriptors) <= MAX_DESCRIPTORS:
            kept += [(name, descriptor) for descriptor in descriptors]
            continue
        if b"FDSTOREREMOVE=1" in lines:
            descriptors += [descriptor for called, descriptor in kept if called == name]
            kept = [each for each in kept if each[0] != name]
        elif _FETCH in lines and descriptors:
            _hand_out(descriptors.pop(), kept)
        for descriptor in descriptors:
            os.close(descriptor)


def _hand_out(to: int, kept: list[tuple[bytes, int]]) -> None:
    try:
        with socket.socket(fileno=to) as asker:
            socket.send_fds(asker, [b":".join(name for name, _ in kept)], [descriptor for _, descriptor in kept])
    except OSError:
        return  # the requester was killed


def fetch(path: str, patience: float) -> list[tuple[str, int]]:
    """Return the name and a copy of each descriptor in the store at this socket. The caller closes them.

    Raises:
        OSError: the store does not answer.
    """
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with ours, theirs, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
        for each in (ours, sock):
            each.settimeout(patience)
        sock.connect(path)
        socket.send_fds(sock, [_FETCH], [theirs.fileno()])
        names, descriptors, _, _ = socket.recv_fds(ours, _BYTES, MAX_DESCRIPTORS)
    for descriptor in descriptors:
        os.set_inheritable(descriptor, False)
    return list(zip(names.decode().split(":"), descriptors, strict=False))


if __name__ == "__main__":
    os.write(1, b'{"mono":%d,"call":"begin"}\n' % time.monotonic_ns())
    serve(socket.socket(fileno=FIRST_DESCRIPTOR))
