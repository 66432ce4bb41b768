"""The two sockets of dlm_controld: one request a connection, its answer, and the end."""

import asyncio
import contextlib
import os
import socket
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from errno import EADDRINUSE, ENOENT, EOPNOTSUPP, EPERM
from typing import Final

from libo2cb.config import Config
from libo2cb.events import Event, log
from libo2cb.kernel.dlm.lockspaces import lockspace_id
from libo2cb.kernel.processes import peer_credentials, socket_address
from ocfs2_controld.core.events import Acknowledged
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.dlm_tool import listing
from ocfs2_controld.plugins.dlm_tool.status import NodeTimes
from ocfs2_controld.plugins.plocks.listing import ListedLock
from ocfs2_controld.plugins.plocks.plugin import PlockPlugin
from protocol import dlm_tool as wire
from protocol.dlm_tool import ToolCommand, ToolRequest
from protocol.framing import BadMessage, number, to_bytes

MOST_CONNECTIONS: Final = 32
"""Of root, and as many of all other users together."""
MOST_OF_ONE: Final = 8
"""Of one other user."""
SECONDS: Final = 10
"""For a client to ask and to read its answer."""
RETRY_SECONDS: Final = 5.0
_CUT: Final = b"(more locks than dlm_tool has room for)\n"


class DlmToolServer(Plugin):
    """Answers dlm_tool."""

    def __init__(self, context: PluginContext) -> None:
        super().__init__(context)
        self._config = context.config
        self._logger = context.logger
        self._trusted = {0, os.geteuid()}
        self._state: State
        self._known = asyncio.Event()
        self._times = NodeTimes()
        self._open: Counter[int] = Counter()

    async def start(self) -> None:
        """Begin to listen."""
        for name in wire.SOCKETS:
            self.context.spawn(self._listen(name))

    def update(self, state: State) -> None:
        """The mind has made a step."""
        self._state = state
        self._known.set()
        self._times.look(state, int(time.monotonic()))

    async def _listen(self, name: str) -> None:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as listener:
            await self._bind(listener, name)
            listener.listen()
            await self._known.wait()
            while True:
                try:
                    client, _ = await asyncio.get_running_loop().sock_accept(listener)
                except OSError:  # no descriptor is left
                    await asyncio.sleep(0.1)
                else:
                    self._admit(client)
                    await asyncio.sleep(0)  # with clients in line, sock_accept lets nobody else have the loop

    async def _bind(self, listener: socket.socket, name: str) -> None:
        """Any user can take an abstract name. That must not keep this daemon from its lockspaces."""
        told = False
        while True:
            try:
                listener.bind(socket_address(name))
            except OSError as error:
                why = "another program has it (`ss -xlp` says which)" if error.errno == EADDRINUSE else error.strerror
                if not told:
                    self._logger.write(log(Event.NOTE, "warning", cause=f"dlm_tool is not answered on {name}: {why}"))
                told = True
                await asyncio.sleep(RETRY_SECONDS)
            else:
                return

    def _admit(self, client: socket.socket) -> None:
        pid, uid, _ = peer_credentials(client)
        trusted = uid in self._trusted
        alike = sum(count for whose, count in self._open.items() if (whose in self._trusted) == trusted)
        if alike >= MOST_CONNECTIONS or (not trusted and self._open[uid] >= MOST_OF_ONE):
            client.close()
            return

        def ended(_: asyncio.Task[None]) -> None:
            client.close()
            self._open -= Counter([uid])

        self._open[uid] += 1
        self.context.spawn(self._serve(client, pid, uid)).add_done_callback(ended)

    async def _serve(self, client: socket.socket, pid: int, uid: int) -> None:
        request = ToolRequest(0)
        with contextlib.suppress(OSError, EOFError):  # it has gone, or its time is over
            async with asyncio.timeout(SECONDS):
                try:
                    request = wire.parse(await _read(client, wire.HEADER.size))
                    await _read(client, request.body)
                    answer = await self._answer(request, uid)
                except BadMessage as error:
                    peer = f"dlm_tool (pid {pid}, uid {uid})"
                    self._logger.write(log(Event.VIOLATION, "warning", peer=peer, cause=str(error)))
                    answer = wire.refusal(request, error.code)
                await asyncio.get_running_loop().sock_sendall(client, answer)

    async def _answer(self, request: ToolRequest, uid: int) -> bytes:
        match request.command:
            case ToolCommand.LOCKSPACES | ToolCommand.LOCKSPACE | ToolCommand.NODES | ToolCommand.NODE:
                return listing.answer(self._state, request, lockspace_id)
            case ToolCommand.STATUS:
                now = time.monotonic()
                return self._times.records(self._state, int(now), int(time.time() - now))
            case ToolCommand.DUMP:
                return wire.reply(request, 0, _last(self._logger.ring.text()))
            case ToolCommand.CONFIG:
                return wire.reply(request, 0, _options(self._config))
            case ToolCommand.PLOCKS if uid not in self._trusted:  # an owner is an address in the kernel
                return wire.reply(request, -EPERM, b"only root may list POSIX locks\n")
            case ToolCommand.PLOCKS if not listing.stands(self._state, request.name):
                return wire.reply(request, -ENOENT)
            case ToolCommand.PLOCKS:
                plocks = self.context.plugin("plocks")
                locks, silent = await plocks.list_locks(request.name) if isinstance(plocks, PlockPlugin) else ([], ())
                return wire.reply(request, 0, _first(_lock_lines(locks, silent)))
            case ToolCommand.FENCE_ACK if uid not in self._trusted:
                raise BadMessage("only root may say fence_ack", EPERM)
            case ToolCommand.FENCE_ACK:
                self.context.post(Acknowledged(number(request.name, "the node of fence_ack", 2**31 - 1), uid))
                return b""
            case other:
                served = "ls, status, dump, dump_config, plocks and fence_ack"
                raise BadMessage(f"command {other} of dlm_controld is not served; {served} are", EOPNOTSUPP)


async def _read(client: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        more = await asyncio.get_running_loop().sock_recv(client, size - len(data))
        if not more:
            raise EOFError
        data += more
    return data


def _lock_lines(locks: Iterable[ListedLock], silent: Iterable[int]) -> Iterator[str]:
    """POSIX locks in the form of dlm_controld, after the nodes whose locks are missing."""
    for node in silent:
        yield f"(nodeid {node} does not answer: its locks are missing)"
    for lock in locks:
        what = f"{lock.number} {'WR' if lock.exclusive else 'RD'} {lock.start}-{lock.end}"
        yield f"{what} nodeid {lock.node} pid {lock.pid} owner {lock.owner:x} rown 0{' WAITING' * lock.waiting}"


def _last(text: bytes) -> bytes:
    return text if len(text) <= wire.MOST_TEXT else text[-wire.MOST_TEXT :].partition(b"\n")[2]


def _first(lines: Iterable[str]) -> bytes:
    text = bytearray()
    for line in map(to_bytes, lines):
        if len(text) + len(line) + len(_CUT) >= wire.MOST_TEXT:
            return bytes(text) + _CUT
        text += line + b"\n"
    return bytes(text)


def _options(config: Config) -> bytes:
    """Those options of dlm_controld that have a meaning here."""
    fencing = int(config.fencing.kind != "none")
    return (
        f"protocol=tcp\nport={config.cluster.port}\nenable_plock=1\npost_join_delay={config.timeouts.join_delay:g}\n"
        f"enable_fencing={fencing}\nenable_startup_fencing={fencing}\nenable_quorum_fencing=1\n"
        "enable_quorum_lockspace=1\n"
    ).encode()
