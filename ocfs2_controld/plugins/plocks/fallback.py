"""Serves the device and the channel without a lock table: no process hangs, and nothing is granted.

Local lock requests fail with ENOLCK. Unlocks and closes succeed. Other nodes get no range that may be held here.
"""

import asyncio
import errno
import os
from collections.abc import Iterable
from io import FileIO
from typing import Final

from libo2cb.engine.port import ChannelEvent, ChannelMembers, ChannelPort, ChannelRing, Delivered
from ocfs2_controld.plugins.plocks.records import CANCEL, CLOSE, RECORD, UNLOCK, LocalRequest
from ocfs2_controld.plugins.plocks.table import MAX_BATCH
from protocol.plocks import LAST_BYTE, BadLockMessage, LockRecord, Verb, decode, encode

MAX_READS: Final = 64
"""The most requests that are answered in one turn of the event loop."""


def refusal(request: LocalRequest) -> bytes:
    """Return the reply that refuses a request.

    It is never 0, so it grants nothing even if it reaches the wrong process.

    For an unlock the kernel turns ENOENT into success.
    """
    return request.result(-errno.ENOENT if request.operation in (UNLOCK, CANCEL) else -errno.ENOLCK)


def answer_ask(node: int, ask: LockRecord, *, may_hold: bool) -> LockRecord:
    """Return the answer to another node's ASK."""
    if may_hold:
        return LockRecord(Verb.BUSY, node, ask.fsid, ask.serial, ask.number, ask.start, ask.end, exclusive=True)
    return LockRecord(Verb.GIVE, node, ask.fsid, ask.serial, ask.number, 0, LAST_BYTE, exclusive=True)


class Fallback:
    """Answers the kernel and the other nodes while there is no lock table, from `start` until `close`.

    Args:
        file: the open device. It stays open.
        channel: the channel, not started.
        may_hold: processes of this node may hold locks.
    """

    def __init__(self, file: FileIO, channel: ChannelPort, local_node: int, *, may_hold: bool) -> None:
        self._file, self._channel, self._local_node, self._may_hold = file, channel, local_node, may_hold
        self._flushed: set[int] = set()

    async def start(self, unanswered: Iterable[bytes]) -> None:
        """Refuse the requests that were read before, oldest first, and then all that come."""
        for count, raw in enumerate(unanswered, 1):
            self._refuse(LocalRequest(raw))
            if not count % MAX_READS:
                await asyncio.sleep(0)
        asyncio.get_running_loop().add_reader(self._file.fileno(), self._read)
        await self._channel.start(self._on_channel_event)

    async def close(self) -> None:
        """Stop reading the device, and leave the channel."""
        asyncio.get_running_loop().remove_reader(self._file.fileno())
        await self._channel.close()

    def _read(self) -> None:
        for _ in range(MAX_READS):
            if not (raw := self._file.read(RECORD.size)):
                return
            self._refuse(LocalRequest(raw))

    def _refuse(self, request: LocalRequest) -> None:
        if request.flags & CLOSE:
            return
        reply = refusal(request)
        if request.in_order and self._may_hold and request.fsid not in self._flushed:
            # Up to a batch of requests was read and is unknown now. They are first in line for a reply (see table.py).
            self._flushed.add(request.fsid)
            os.writev(self._file.fileno(), [reply] * MAX_BATCH)
        self._file.write(reply)

    def _on_channel_event(self, event: ChannelEvent) -> None:
        records = []
        if isinstance(event, ChannelMembers | ChannelRing):
            records = [LockRecord(Verb.HELLO)]
        elif isinstance(event, Delivered):
            try:
                asks = [w for w in decode(event.payload) if w.verb == Verb.ASK and w.to == self._local_node]
            except BadLockMessage:
                return
            records = [answer_ask(event.sender.node, ask, may_hold=self._may_hold) for ask in asks]
        for message in encode(records):
            self._channel.send(message)
