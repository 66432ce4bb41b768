"""TCP below the socket interface: single segments, ending a connect that the kernel has begun, and who listens."""

import errno
import socket
import struct
from collections.abc import Collection, Iterator
from contextlib import suppress
from ipaddress import ip_address
from typing import Final

from libo2cb.kernel.network import sock_diag
from libo2cb.kernel.tasks import procfs

SYN, RST, ACK = 0x02, 0x04, 0x10
HEADER: Final = struct.Struct("!HHIIBBHHH")

_QUERY: Final = struct.Struct("=BBxxI48s")
_SOCKET_ID: Final = struct.Struct("!HH16s16s12x")
"""Local port, remote port, local address and remote address; then the interface and a cookie."""
_SYN_SENT: Final = 1 << 2
_LISTEN: Final = b"0A"
"""The state in /proc/net/tcp."""
_TRANSPARENT: Final[dict[int, tuple[int, int]]] = {
    socket.AF_INET: (socket.IPPROTO_IP, 19),
    socket.AF_INET6: (socket.IPPROTO_IPV6, 75),
}


def segment(addresses: bytes, source: int, target: int, sequence: int, flags: int, *, padding: int = 0) -> bytes:
    """Return a segment, for a raw socket.

    Args:
        addresses: the packed addresses of sender and receiver, for the checksum.
        source: the sender's port.
        target: the receiver's port.
        flags: such as SYN.
        padding: bytes of data, all zero.
    """
    fields = (source, target, sequence, 0, HEADER.size << 2, flags, 1024)
    # The pseudo-header of IPv6 has wider fields in another order, which gives the same sum.
    summed = addresses + struct.pack("!HH", socket.IPPROTO_TCP, HEADER.size + padding) + HEADER.pack(*fields, 0, 0)
    return HEADER.pack(*fields, -int.from_bytes(summed) % 0xFFFF, 0) + bytes(padding)  # the checksum of RFC 1071


def listeners(addresses: Collection[str], port: int) -> list[int]:
    """Return the pids of the processes that listen on a port at one of these addresses. The kernel itself has none."""
    wanted = set()
    for address in addresses:
        with suppress(ValueError):  # a configuration can have a name in its place
            wanted.add(_as_in_procfs(address, port))
    inodes = []
    for table in ("tcp", "tcp6"):
        with suppress(FileNotFoundError), (procfs.PROC / "net" / table).open("rb") as lines:  # IPv6 can be off
            for line in lines:
                _, local, _, state, _, _, _, _, _, inode, *_ = line.split()
                if state == _LISTEN and local in wanted:
                    inodes.append(int(inode))
    return list(procfs.socket_owners(inodes))


def _as_in_procfs(address: str, port: int) -> bytes:
    """The kernel prints an address as 32-bit words in the machine's byte order."""
    words = struct.iter_unpack("=I", ip_address(address).packed)
    return b"".join(b"%08X" % word for (word,) in words) + b":%04X" % port


def abort_connects(address: str, port: int) -> None:
    """Make every connect to this address and port that still waits for an answer fail now. Nothing is left behind.

    Raises:
        OSError: not root, or the kernel cannot list its sockets.
    """
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    packed = socket.inet_pton(family, address)
    with sock_diag.connect() as kernel:
        for answer in list(_ask(kernel, sock_diag.BY_FAMILY, sock_diag.DUMP, family, b"")):
            socket_id = answer[4 : 4 + _SOCKET_ID.size]
            local_port, remote_port, local, remote = _SOCKET_ID.unpack(socket_id)
            if remote_port == port and remote.startswith(packed) and not _destroy(kernel, family, socket_id):
                _reset(family, local[: len(packed)], local_port, packed, port)


def _destroy(kernel: socket.socket, family: int, socket_id: bytes) -> bool:
    """Do what `ss --kill` does. Return False if the kernel was built without CONFIG_INET_DIAG_DESTROY."""
    try:
        with suppress(FileNotFoundError):  # the connect has ended meanwhile
            list(_ask(kernel, sock_diag.DESTROY, sock_diag.ACKNOWLEDGE, family, socket_id))
    except OSError as error:
        if error.errno != errno.EOPNOTSUPP:
            raise
        return False
    return True


def _reset(family: int, local: bytes, local_port: int, remote: bytes, remote_port: int) -> None:
    """Give a connecting socket the reset that its peer does not send. The segments stay on the loopback device.

    A reset alone would need the socket's secret sequence number. After a SYN, which the socket takes for a simultaneous
    open (RFC 9293, section 3.5), it needs only the number that follows the SYN's.
    """
    with socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_TCP) as raw:
        raw.setsockopt(*_TRANSPARENT[family], 1)
        raw.bind((socket.inet_ntop(family, remote), 0))
        for sequence, flags in enumerate((SYN, RST)):
            data = segment(remote + local, remote_port, local_port, sequence, flags)
            raw.sendto(data, (socket.inet_ntop(family, local), 0))


def _ask(kernel: socket.socket, kind: int, flags: int, family: int, socket_id: bytes) -> Iterator[bytes]:
    """Send a request about connecting sockets, and return the answers."""
    return sock_diag.ask(kernel, kind, flags, _QUERY.pack(family, socket.IPPROTO_TCP, _SYN_SENT, socket_id))
