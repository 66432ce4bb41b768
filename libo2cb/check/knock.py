"""Whether a TCP port is reached, found out without a connection.

A and B have F mounted. A program on A connects to the DLM's port on B. B's kernel knows its peers by address alone: it
takes the connection for A's DLM ("got connection from 1"). Nor may a program listen at the port to be tried: a mount in
that moment would find it taken.

So a knock is a lone SYN from a raw socket. This kernel knows of no such connection, and resets the answer; the other
never accepts one. And a raw socket is shown what the firewall has let in, whether anybody listens or not: that tells a
port where nothing is mounted yet from a firewall that rejects. It needs root.
"""

import asyncio
import os
import socket
import struct
from array import array
from contextlib import ExitStack, suppress
from typing import Final

KNOCKS: Final = 10
PAUSE: Final = 0.5
"""Seconds from a knock to the next."""
_SYN, _RST, _ACK = 0x02, 0x04, 0x10
_HEADER: Final = struct.Struct("!HHIIBBHHH")
_SO_ATTACH_FILTER: Final = 26
_SYN_OR_RST: Final = (
    (0xB1, 0, 0, 0),  # x = length of the IP header
    (0x50, 0, 0, 13),  # a = the TCP flags behind it
    (0x45, 0, 1, _SYN | _RST),
    (0x06, 0, 0, 128),  # keep the headers
    (0x06, 0, 0, 0),
)
"""A socket filter. Without it the traffic of a busy DLM would crowd out what we wait for."""


class Knocker:
    """Knocks at one peer, and hears its knocks from now on. From the running loop.

    Args:
        here: this node's IPv4 address.
        there: the peer's.
        port: on both.

    Raises:
        OSError: not root, no such address here, or no route.
    """

    def __init__(self, here: str, there: str, port: int) -> None:
        self._port = port
        self._heard = False
        self._answered = asyncio.Event()
        self._addresses = socket.inet_aton(here) + socket.inet_aton(there)
        with ExitStack() as stack:
            # A port of our own, so that the SYN can belong to no standing connection.
            reserved = stack.enter_context(socket.socket())
            reserved.bind((here, 0))
            self._source: int = reserved.getsockname()[1]
            self._raw = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP))
            program = array("B", b"".join(struct.pack("HBBI", *each) for each in _SYN_OR_RST))
            where = struct.pack("HP", len(_SYN_OR_RST), program.buffer_info()[0])
            self._raw.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, where)
            self._raw.setblocking(False)
            self._raw.bind((here, 0))
            self._raw.connect((there, 0))
            loop = asyncio.get_running_loop()
            loop.add_reader(self._raw, self._read)
            stack.callback(loop.remove_reader, self._raw)
            self._open = stack.pop_all()

    def close(self) -> None:
        """Hear no more."""
        self._open.close()

    @property
    def heard(self) -> bool:
        """Whether a knock of the peer has come through."""
        self._read()
        return self._heard

    async def knock(self) -> bool:
        """Whether anything answers: the peer, or a firewall in its name."""
        syn = self._syn()
        for _ in range(KNOCKS):
            with suppress(OSError):  # our own firewall says EPERM
                self._raw.send(syn)
            with suppress(TimeoutError):
                return await asyncio.wait_for(self._answered.wait(), PAUSE)
        return False

    def _syn(self) -> bytes:
        fields = (self._source, self._port, int.from_bytes(os.urandom(4)), 0, _HEADER.size << 2, _SYN, 1024)
        summed = self._addresses + struct.pack("!HH", socket.IPPROTO_TCP, _HEADER.size) + _HEADER.pack(*fields, 0, 0)
        return _HEADER.pack(*fields, -int.from_bytes(summed) % 0xFFFF, 0)  # the checksum of RFC 1071

    def _read(self) -> None:
        with suppress(OSError, struct.error):
            for _ in range(64):
                packet = self._raw.recv(128)
                source, target, _, _, _, flags, *_ = _HEADER.unpack_from(packet, (packet[0] & 0x0F) * 4)
                if (source, target) == (self._port, self._source):
                    self._answered.set()
                elif target == self._port and flags & (_SYN | _ACK) == _SYN:
                    self._heard = True
