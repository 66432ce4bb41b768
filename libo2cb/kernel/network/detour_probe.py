"""Probes the DLM's port of all peers over chosen paths, with single SYNs as in syn_probe.py. It never blocks."""

import os
import socket
import struct
from collections import defaultdict
from contextlib import ExitStack, suppress
from typing import Final

from libo2cb.kernel.network.detour import Reply, Route
from libo2cb.kernel.network.syn_probe import keep_only_handshakes
from libo2cb.kernel.network.tcp import HEADER, SYN, segment

_IP_PKTINFO: Final = 8
_FORCED_BUFFERS: Final = (32, 33)  # SO_SNDBUFFORCE and SO_RCVBUFFORCE
_BUFFER_BYTES: Final = 4 << 20
_BY_PORT: Final = {route.source_port: route for route in Route}
_MAX_PACKETS: Final = 4096
"""Read in one round. That is several times what the largest cluster sends."""


class PathProbe:
    """One raw socket, on this node's address for the DLM.

    Raises:
        OSError: not root, or this node does not have that address.
    """

    def __init__(self, address: str, port: int) -> None:
        self.address, self._port = address, port
        # With a new number each time, a SYN whose reset was lost would make the peer refuse the next ones.
        self._sequence = int.from_bytes(os.urandom(4))
        self._ipv6 = ":" in address
        with ExitStack() as stack:
            family = socket.AF_INET6 if self._ipv6 else socket.AF_INET
            self._raw = stack.enter_context(socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_TCP))
            keep_only_handshakes(self._raw)
            option = (socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO) if self._ipv6 else (socket.IPPROTO_IP, _IP_PKTINFO)
            self._raw.setsockopt(*option, 1)
            # Probes of nodes that are off wait for their neighbour entry, and must leave room for the others.
            for buffer in _FORCED_BUFFERS:
                self._raw.setsockopt(socket.SOL_SOCKET, buffer, _BUFFER_BYTES)
            self._raw.setblocking(False)
            self._raw.bind((address, 0))
            stack.pop_all()

    def send(self, peer: str, route: Route) -> None:
        """Send one probe. One that cannot be sent is like one that is lost."""
        with suppress(OSError):
            addresses = socket.inet_pton(self._raw.family, self.address) + socket.inet_pton(self._raw.family, peer)
            self._raw.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, route.mark)
            self._raw.sendto(segment(addresses, route.source_port, self._port, self._sequence, SYN), (peer, 0))

    def replies(self) -> dict[str, dict[Route, Reply]]:
        """The answers since the last call, by the peer's address."""
        found: defaultdict[str, dict[Route, Reply]] = defaultdict(dict)
        with suppress(BlockingIOError):
            for _ in range(_MAX_PACKETS):
                packet, ancillary, _, sender = self._raw.recvmsg(128, socket.CMSG_SPACE(32))
                with suppress(OSError, struct.error, IndexError):
                    offset = 0 if self._ipv6 else (packet[0] & 0x0F) * 4
                    source, target, _, _, _, flags, *_ = HEADER.unpack_from(packet, offset)
                    if source == self._port and target in _BY_PORT:
                        (index,) = struct.unpack_from("i", ancillary[0][2], 16 if self._ipv6 else 0)
                        found[sender[0]][_BY_PORT[target]] = Reply(bool(flags & SYN), socket.if_indextoname(index))
        return found

    def close(self) -> None:
        """Close the socket."""
        self._raw.close()
