"""Tests whether a TCP port can be reached, without making a connection.

connect() must not be used on the DLM's port. The kernel knows its peers by address only, so it would take the
connection for that node's own ("got connection from 1"). Nor may a program listen on the port for a test, because a
mount at that moment would find it taken.

A probe is therefore a single SYN from a raw socket. The local kernel knows of no such connection and resets the answer,
so the peer never accepts one. A raw socket also sees what the firewall has let in, whether or not anything listens;
that tells a port without a listener from a firewall that rejects. Raw sockets need root.
"""

import asyncio
import os
import socket
import struct
from array import array
from contextlib import ExitStack, suppress
from typing import Final, NamedTuple

from libo2cb.kernel.network.detour import Route
from libo2cb.kernel.network.tcp import ACK, HEADER, RST, SYN, segment

TRIES: Final = 10
PAUSE: Final = 0.5
"""Seconds between two SYNs."""
_SO_ATTACH_FILTER: Final = 26
_TCP_OFFSET: Final = {
    socket.AF_INET: (0xB1, 0, 0, 0),  # x = length of the IP header
    socket.AF_INET6: (0x01, 0, 0, 0),  # x = 0: these raw sockets get no IP header
}
_SYN_OR_RST: Final = (
    (0x50, 0, 0, 13),  # a = the TCP flags after it
    (0x45, 0, 1, SYN | RST),
    (0x06, 0, 0, 128),  # keep the headers
    (0x06, 0, 0, 0),
)
"""After _TCP_OFFSET, a socket filter. Without it, a busy DLM would crowd out the packets that we wait for."""


class _IpVersion(NamedTuple):
    """The header size and the socket options of IPv4 or IPv6. Python 3.11 does not define those options."""

    header_bytes: int
    level: int
    mtu_discover: int
    mtu: int


_IP: Final = {
    socket.AF_INET: _IpVersion(20, socket.IPPROTO_IP, 10, 14),
    socket.AF_INET6: _IpVersion(40, socket.IPPROTO_IPV6, 23, 24),
}
_NEVER_FRAGMENT: Final = 2
MAX_PACKET_BYTES: Final = 0xFFFF
_END, _NOTHING, _MAX_SEGMENT = range(3)
"""Kinds of TCP options."""
_DEFAULT_SEGMENT_BYTES: Final = 536


def keep_only_handshakes(raw: socket.socket) -> None:
    """Let a raw TCP socket receive only SYNs and resets."""
    instructions = (_TCP_OFFSET[raw.family], *_SYN_OR_RST)
    program = array("B", b"".join(struct.pack("HBBI", *each) for each in instructions))
    raw.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("HP", len(instructions), program.buffer_info()[0]))


def _max_segment(options: bytes) -> int:
    """Return how many bytes of data the sender of a SYN with these options accepts in one segment."""
    while len(options) > 1 and options[0] != _END:
        if options[0] == _MAX_SEGMENT:
            return int.from_bytes(options[2:4])
        options = options[1 if options[0] == _NOTHING else max(options[1], 2) :]
    return _DEFAULT_SEGMENT_BYTES


class SynProbe:
    """Probes one peer, and notices that peer's probes from now on. Needs a running event loop.

    Args:
        here: this node's IP address.
        there: the peer's.
        port: the same on both.
        interface: the network interface through which to send, whatever the routes say.

    Attributes:
        peers_limit: the largest packet that TCP would send to the peer, by its answer. Known once it has accepted.

    Raises:
        OSError: not root, no such local address, no route, or the two are not addresses of one IP version.
    """

    def __init__(self, here: str, there: str, port: int, interface: str = "") -> None:
        self.peers_limit = MAX_PACKET_BYTES
        self._port = port
        self._heard = False
        self._answered, self._accepted = asyncio.Event(), asyncio.Event()
        family = socket.AF_INET6 if ":" in here else socket.AF_INET
        self._addresses = socket.inet_pton(family, here) + socket.inet_pton(family, there)
        with ExitStack() as stack:
            # Reserve the source port, so that the SYN cannot belong to an existing connection.
            reserved = stack.enter_context(socket.socket(family))
            reserved.bind((here, 0))
            self._source: int = reserved.getsockname()[1]
            self._raw = stack.enter_context(socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_TCP))
            keep_only_handshakes(self._raw)
            with suppress(PermissionError):  # without that right, nobody can have set up a detour either
                self._raw.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, Route.ACTIVE.mark)  # go the DLM's way
            if interface:
                self._raw.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, os.fsencode(interface))
            self._raw.setblocking(False)
            self._raw.bind((here, 0))
            self._raw.connect((there, 0))  # on a raw socket this only selects the peer
            loop = asyncio.get_running_loop()
            loop.add_reader(self._raw, self._read)
            stack.callback(loop.remove_reader, self._raw)
            self._open = stack.pop_all()

    def close(self) -> None:
        """Close the sockets."""
        self._open.close()

    @property
    def answered(self) -> bool:
        """Whether a probe of the peer has come through."""
        self._read()
        return self._heard

    @property
    def mtu(self) -> int:
        """The largest packet that this node's kernel would send to the peer."""
        ip = _IP[self._raw.family]
        return min(self._raw.getsockopt(ip.level, ip.mtu), MAX_PACKET_BYTES)

    async def send(self, tries: int = TRIES, *, listening: bool = False, size: int = 0) -> bool:
        """Send one probe, and return whether anything answers: the peer, or a firewall on its behalf.

        Args:
            listening: a reset does not count.
            size: pad the packet to this many bytes, and do not let it be fragmented. The peer ignores the data.
        """
        ip, padding = _IP[self._raw.family], 0
        if size:
            self._raw.setsockopt(ip.level, ip.mtu_discover, _NEVER_FRAGMENT)
            padding = size - ip.header_bytes - HEADER.size
        syn = segment(self._addresses, self._source, self._port, int.from_bytes(os.urandom(4)), SYN, padding=padding)
        answer = self._accepted if listening else self._answered
        for _ in range(tries):
            with suppress(OSError):  # the local firewall gives EPERM
                self._raw.send(syn)
            with suppress(TimeoutError):
                async with asyncio.timeout(PAUSE):
                    return await answer.wait()
        self._read()  # the answer may have come while this process was not scheduled
        return answer.is_set()

    def _read(self) -> None:
        with suppress(OSError, struct.error):
            for _ in range(64):
                packet = self._raw.recv(128)
                offset = (packet[0] & 0x0F) * 4 if self._raw.family == socket.AF_INET else 0
                source, target, _, _, words, flags, *_ = HEADER.unpack_from(packet, offset)
                if (source, target) == (self._port, self._source):
                    self._answered.set()
                    if flags & SYN:
                        data = _max_segment(packet[offset + HEADER.size : offset + 4 * (words >> 4)])
                        self.peers_limit = _IP[self._raw.family].header_bytes + HEADER.size + data
                        self._accepted.set()
                elif target == self._port and flags & (SYN | ACK) == SYN:
                    self._heard = True
