"""Serves the two sockets of dlm_controld. A connection carries one request and its answer."""

import asyncio
import contextlib
import os
import shlex
import socket
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from errno import EADDRINUSE, ENOENT, EOPNOTSUPP, EPERM
from functools import partial
from typing import Final

from libo2cb.choose import in_sandbox
from libo2cb.config import Config
from libo2cb.daemon import fd_store
from libo2cb.daemon.throttle import Throttle
from libo2cb.events import Event, log
from libo2cb.fence import still_running
from libo2cb.kernel.dlm.lockspaces import lockspace_id
from libo2cb.kernel.tasks.processes import peer_credentials, socket_address
from libo2cb.threads import in_thread
from ocfs2_controld.core.events import Acknowledged
from ocfs2_controld.core.machines import is_displaced
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State
from ocfs2_controld.core.table import needs_fence
from ocfs2_controld.plugins.dlm_tool import listing
from ocfs2_controld.plugins.dlm_tool.status import NodeTimes
from ocfs2_controld.plugins.health.kernel import KernelReader
from ocfs2_controld.plugins.plocks.listing import ListedLock
from ocfs2_controld.plugins.plocks.plugin import PlockPlugin
from protocol import dlm_tool as wire
from protocol.dlm_tool import ToolCommand, ToolRequest
from protocol.framing import BadMessage, number, to_bytes

MAX_CONNECTIONS: Final = 32
"""For root, and as many again for all other users together."""
MAX_PER_USER: Final = 8
"""For one user other than root."""
TIMEOUT: Final = 10
"""Seconds for a client to send its request and read the answer."""
CONNECTION_SECONDS: Final = 0.0005
"""Roughly what a connection costs, apart from building the answer."""
ACCEPT_SECONDS: Final = 0.002
"""Between two connections, so that a flood of refused ones leaves the processor to recovery."""
RETRY_SECONDS: Final = 5.0
_ROOT_ONLY: Final[dict[int, bytes]] = {
    ToolCommand.DUMP: b"only root may read the log\n",  # a fence command may have printed a secret
    ToolCommand.PLOCKS: b"only root may list POSIX locks\n",  # an owner is a kernel address
}
_TRUNCATED: Final = b"(more locks than dlm_tool has room for)\n"


class DlmToolServer(Plugin):
    """Answers dlm_tool."""

    def __init__(self, context: PluginContext) -> None:
        super().__init__(context)
        self._config = context.config
        self._logger = context.logger
        self._trusted = {0, os.geteuid()}
        self._state: State
        self._has_state = asyncio.Event()
        self._times = NodeTimes()
        self._open: Counter[int] = Counter()
        self._throttle = Throttle()

    async def start(self) -> None:
        """Start listening."""
        for name in wire.SOCKETS:
            self.context.spawn(self._listen(name))

    def update(self, state: State) -> None:
        """Keep the state to answer from."""
        self._state = state
        self._has_state.set()
        self._times.update(state, int(time.monotonic()))

    async def close(self) -> None:
        """Without a lockspace dlm_controld may take over, and it needs these names."""
        self._throttle.close()
        if self._has_state.is_set() and not any(local.region for local in self._state.locals.values()):
            await in_thread(partial(fd_store.remove_descriptors, *map(_label, wire.SOCKETS)), "unpark")

    async def _listen(self, name: str) -> None:
        inherited = fd_store.inherited_listener(_label(name), name)
        with inherited or socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as listener:
            if not inherited:
                await self._bind(listener, name)
            listener.listen()
            if not inherited:
                await in_thread(partial(fd_store.store_descriptor, _label(name), listener.fileno()), "park")
            await self._has_state.wait()
            while True:
                try:
                    client, _ = await asyncio.get_running_loop().sock_accept(listener)
                except OSError:  # no descriptor is left
                    await asyncio.sleep(0.1)
                else:
                    self._admit(client)
                    await asyncio.sleep(ACCEPT_SECONDS)

    async def _bind(self, listener: socket.socket, name: str) -> None:
        """Retry until the name is free: any user can have taken it before the first start."""
        logged = False
        while True:
            try:
                listener.bind(socket_address(name))
            except OSError as error:
                why = (
                    "another program is using it (`ss -xlp` shows which)"
                    if error.errno == EADDRINUSE
                    else error.strerror
                )
                if not logged:
                    self._logger.write(log(Event.NOTE, "warning", cause=f"cannot serve dlm_tool on {name}: {why}"))
                logged = True
                await asyncio.sleep(RETRY_SECONDS)
            else:
                return

    def _admit(self, client: socket.socket) -> None:
        pid, uid, _ = peer_credentials(client)
        trusted = uid in self._trusted
        same_class = sum(count for whose, count in self._open.items() if (whose in self._trusted) == trusted)
        if same_class >= MAX_CONNECTIONS or (not trusted and self._open[uid] >= MAX_PER_USER):
            client.close()
            return

        def ended(_: asyncio.Task[None]) -> None:
            client.close()
            self._open -= Counter([uid])

        self._open[uid] += 1
        self.context.spawn(self._serve(client, pid, uid)).add_done_callback(ended)

    async def _serve(self, client: socket.socket, pid: int, uid: int) -> None:
        request = ToolRequest(0)
        with contextlib.suppress(OSError, EOFError):  # the client has gone or timed out
            async with asyncio.timeout(TIMEOUT):
                if uid not in self._trusted:
                    await self._throttle.wait_turn(uid, CONNECTION_SECONDS)
                try:
                    request = wire.parse(await _read(client, wire.HEADER.size))
                    await _read(client, request.body)
                    answer = await self._answer_user(request, uid)
                except BadMessage as error:
                    peer = f"dlm_tool (pid {pid}, uid {uid})"
                    self._logger.write(log(Event.VIOLATION, "warning", peer=peer, cause=str(error)))
                    answer = wire.refusal(request, error.code)
                await asyncio.get_running_loop().sock_sendall(client, answer)

    async def _answer_user(self, request: ToolRequest, uid: int) -> bytes:
        if uid in self._trusted:
            return await self._answer(request, uid)
        if request.command in _ROOT_ONLY:
            return wire.reply(request, -EPERM, _ROOT_ONLY[request.command])
        began = time.monotonic()
        try:
            return await self._answer(request, uid)
        finally:
            self._throttle.charge(time.monotonic() - began)

    async def _answer(self, request: ToolRequest, uid: int) -> bytes:
        match request.command:
            case ToolCommand.LOCKSPACES | ToolCommand.LOCKSPACE | ToolCommand.NODES | ToolCommand.NODE:
                return listing.answer(self._state, request, lockspace_id)
            case ToolCommand.STATUS:
                now = time.monotonic()
                return self._times.records(self._state, int(now), int(time.time() - now))
            case ToolCommand.DUMP:
                return wire.reply(request, 0, _tail(self._logger.ring.text()))
            case ToolCommand.CONFIG:
                return wire.reply(request, 0, _options(self._config))
            case ToolCommand.PLOCKS if not listing.exists(self._state, request.name):
                return wire.reply(request, -ENOENT)
            case ToolCommand.PLOCKS:
                plocks = self.context.plugin("plocks")
                locks, silent = await plocks.list_locks(request.name) if isinstance(plocks, PlockPlugin) else ([], ())
                return wire.reply(request, 0, _head(_lock_lines(locks, silent)))
            case ToolCommand.FENCE_ACK if uid not in self._trusted:
                raise BadMessage("only root may send fence_ack", EPERM)
            case ToolCommand.FENCE_ACK:
                await self._acknowledge(number(request.name, "the node of fence_ack", 2**31 - 1), uid)
                return b""
            case other:
                served = "ls, status, dump, dump_config, plocks and fence_ack"
                raise BadMessage(f"command {other} of dlm_controld is not served; {served} are", EOPNOTSUPP)

    async def _acknowledge(self, node: int, uid: int) -> None:
        """Pass fence_ack on, unless the node still runs. dlm_tool reads no answer, so only the log can say that."""
        state, routes = self._state, list[still_running.Route]()
        lives = (*needs_fence(state.table), *state.table.unseen) if state.table else ()
        present = state.present[node].life if node in state.present else None
        is_probed = any(
            life.node == node and still_running.is_probed(life, present, is_displaced=is_displaced(state, life))
            for life in lives
        )
        if is_probed and not in_sandbox(self._config):
            configured = {each.number: each.address for each in state.engine.nodes}
            in_kernel = (await in_thread(KernelReader().endpoints, "fence_ack")).addresses
            engine, port = state.engine, state.settings.port
            routes += still_running.routes(engine.local, node, engine.members, port, in_kernel, configured)
        if route := await still_running.answering(routes):
            name = state.engine.name(node)
            why = still_running.refusal(name, route, f"ocfs2_ctl fence ack {shlex.quote(name)}")
            self._logger.write(log(Event.NOTE, "warning", cause=f"fence_ack {node} has changed nothing: {why}"))
        else:
            self.context.post(Acknowledged(node, uid))


def _label(name: str) -> str:
    return name.lstrip("@")


async def _read(client: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        more = await asyncio.get_running_loop().sock_recv(client, size - len(data))
        if not more:
            raise EOFError
        data += more
    return data


def _lock_lines(locks: Iterable[ListedLock], silent: Iterable[int]) -> Iterator[str]:
    """Format locks as dlm_controld does, after a line for each node whose locks are missing."""
    for node in silent:
        yield f"(nodeid {node} does not answer: its locks are missing)"
    for lock in locks:
        what = f"{lock.number} {'WR' if lock.exclusive else 'RD'} {lock.start}-{lock.end}"
        state = " WAITING" if lock.waiting else ""
        yield f"{what} nodeid {lock.node} pid {lock.pid} owner {lock.owner:x} rown 0{state}"


def _tail(text: bytes) -> bytes:
    return text if len(text) <= wire.MAX_TEXT else text[-wire.MAX_TEXT :].partition(b"\n")[2]


def _head(lines: Iterable[str]) -> bytes:
    text = bytearray()
    for line in map(to_bytes, lines):
        if len(text) + len(line) + len(_TRUNCATED) >= wire.MAX_TEXT:
            return bytes(text) + _TRUNCATED
        text += line + b"\n"
    return bytes(text)


def _options(config: Config) -> bytes:
    """Return the options of dlm_controld that have a meaning here."""
    fencing = int(config.fencing.mode != "none")
    return (
        f"protocol=tcp\nport={config.cluster.port}\nenable_plock=1\npost_join_delay={config.timeouts.join_delay:g}\n"
        f"enable_fencing={fencing}\nenable_startup_fencing={fencing}\nenable_quorum_fencing=1\n"
        "enable_quorum_lockspace=1\n"
    ).encode()
