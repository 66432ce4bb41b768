"""A server of 256-byte records on a Unix stream socket, used for both the client socket and the ordering socket.

No user can starve another: each uid has a limit on connections and on unread bytes, and part of the process's
descriptors is reserved for root. A connection beyond a limit gets STATUS 24 and is closed. Users other than root share
a small part of the event loop's time (throttle.py).
"""

import asyncio
import contextlib
import errno
import os
import resource
import socket
import stat
from collections import Counter
from functools import partial
from pathlib import Path
from typing import Final, Protocol

from libo2cb.daemon import fd_store
from libo2cb.daemon.stream import Budget, Limits, RecordStream, StreamEnd, Violation
from libo2cb.daemon.throttle import Throttle
from libo2cb.kernel.locks import Descriptor
from libo2cb.kernel.tasks.processes import Process, holder_of, peer_credentials, socket_address
from protocol.framing import RECORD, encode_sentence

_BACKLOG: Final = 1024
_ACCEPTS: Final = 16  # per wake-up
_ACCEPT_PAUSE: Final = 0.1
_REFUSAL_PAUSE: Final = 0.005  # root waits 0.3 s behind a full backlog
_UID_BUDGET: Final = 4  # a uid's output limit, as a multiple of one connection's
_SPARE_DESCRIPTORS: Final = 256  # for locks, logs, corosync and the mount table
_OUT_OF_RESOURCES: Final = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})


class ListenError(Exception):
    """The server cannot listen. The text says on what, why, and what to do."""


class NameTaken(ListenError):
    """Another process is listening on our socket name.

    Attributes:
        holder: that process; None if it is not visible from here.
    """

    def __init__(self, name: str, holder: Process | None) -> None:
        self.name = name
        self.holder = holder
        who = (
            f"by {holder}" if holder is not None else "by a process that is not visible from here (run ss -xlp as root)"
        )
        super().__init__(f"the socket {name} is in use {who}; two daemons cannot share it: stop that one first")


class Connection:
    """One client connection.

    Attributes:
        id: never reused by this server.
        pid: the peer's pid at the time of connect(); 0 if it is in a pid namespace that we cannot see.
        process: the peer's process, identified in a way that is safe against pid reuse; None if it has exited.
        cause: why the connection ended; None while it is open.
    """

    def __init__(self, server: "RecordServer", number: int, sock: socket.socket, peer: tuple[int, int, int]) -> None:
        self.id = number
        self.pid, self.uid, self.gid = peer
        self.process, self.program = Process.named(self.pid)
        self.cause: StreamEnd | None = None
        self._server = server
        gate = None if self.uid in server.privileged else partial(server.throttle.submit, self.uid)
        self._stream = RecordStream(
            sock, self, server.limits, descriptors=server.descriptors, budget=server.budget_of(self.uid), gate=gate
        )

    @property
    def undelivered(self) -> int:
        """Records for this peer that never reached its socket."""
        return self._stream.undelivered

    @property
    def waiting(self) -> int:
        """Bytes queued for this peer."""
        return self._stream.waiting

    @property
    def open(self) -> bool:
        """Whether the connection is still open."""
        return not self._stream.closed

    def send(self, records: bytes, descriptor: Descriptor | None = None) -> bool:
        """Send records, or one record with a descriptor, of which this takes ownership. See `RecordStream.send`."""
        return self._stream.send(records, descriptor)

    def close_after_flush(self) -> None:
        """Stop reading, send the queued records, then close."""
        self._stream.close_after_flush()

    def close(self) -> None:
        """Close at once."""
        self._stream.close()

    def received(self, text: bytes, descriptor: Descriptor | None) -> None:
        """RecordStream callback."""
        self._server.handler.record(self, text, descriptor)

    def ended(self, cause: StreamEnd) -> None:
        """RecordStream callback."""
        self.cause = cause
        self._server.forget(self)

    def violated(self, violation: Violation) -> None:
        """RecordStream callback."""
        self._server.violations[violation] += 1

    def __str__(self) -> str:
        return f"{self.program} (pid {self.pid}, uid {self.uid})"


class RecordHandler(Protocol):
    """Callbacks for connections and their records."""

    def opened(self, connection: Connection) -> None:
        """Called when a client connects."""

    def record(self, connection: Connection, text: bytes, descriptor: Descriptor | None) -> None:
        """Handle a record. `text` is arbitrary bytes, up to the first NUL. The handler must close the descriptor."""

    def closed(self, connection: Connection) -> None:
        """Called once, when a connection has ended. See `connection.cause` and `connection.undelivered`."""


class RecordServer:
    """Listens on a Unix stream socket and serves its connections on the running loop.

    Args:
        name: "@abstract" or a path.
        mode: the permissions of a socket path. Connecting requires write permission.
        max_per_uid: the maximum number of connections per uid.
        descriptors: whether records may carry descriptors.
        limits: the resource limits of each connection.
    """

    def __init__(
        self,
        handler: RecordHandler,
        name: str,
        *,
        mode: int = 0o600,
        max_per_uid: int = 1000,
        descriptors: bool = False,
        limits: Limits | None = None,
    ) -> None:
        self.handler = handler
        self.name = name
        self.mode = mode
        self.max_per_uid = max_per_uid
        self.descriptors = descriptors
        self.limits = limits or Limits()
        self.violations: Counter[Violation] = Counter()
        """Protocol violations since startup, by type."""
        self.connections: dict[int, Connection] = {}
        """The open connections, by id."""
        self.privileged = frozenset({0, os.geteuid()})
        self.throttle = Throttle()
        """Runs the work for all other uids."""
        self._not_opened: set[socket.socket] = set()
        self._per_uid: Counter[int] = Counter()
        self._budgets: dict[int, Budget] = {}
        self._next_id = 1
        self._listener: socket.socket | None = None
        self._accepting = False
        self._resume: asyncio.TimerHandle | None = None
        self._inode: tuple[int, int] | None = None
        self._reserve: int | None = None
        self._room_for_others = 0

    def listen(self, park_as: str = "") -> None:
        """Bind the name and start serving.

        With `park_as`, the service manager keeps an abstract name for us between two runs. See fd_store.py.

        A socket path without a listener was left by a killed daemon, and is taken over. Hold the pid file before
        calling this, so that two daemons cannot both take it over.

        Raises:
            NameTaken: another process has the name; the message says which.
            ListenError: the name cannot be used.
        """
        self._room_for_others = _make_room(self.max_per_uid)
        parks = park_as and self.name.startswith("@")
        inherited = fd_store.inherited_listener(park_as, self.name) if park_as else None
        self._listener = inherited or self._bind()
        if parks and not inherited:
            fd_store.store_descriptor(park_as, self._listener.fileno())
        self._reserve = os.open("/dev/null", os.O_RDONLY | os.O_CLOEXEC)
        self._listener.listen(_BACKLOG)
        self._set_accepting(wanted=True)

    def close(self) -> None:
        """Release the name and close all connections. The handler is notified of each later, from the loop."""
        if self._listener is not None:
            self._set_accepting(wanted=False)
            if self._resume is not None:
                self._resume.cancel()
            self._unlink_own()
            self._listener.close()
            self._listener = None
        if self._reserve is not None:
            os.close(self._reserve)
            self._reserve = None
        self.throttle.close()
        while self._not_opened:
            self._not_opened.pop().close()
        for connection in list(self.connections.values()):
            connection.close()

    def budget_of(self, uid: int) -> Budget:
        """Return the output budget that all connections of a uid share. Called by Connection."""
        return self._budgets.setdefault(uid, Budget(_UID_BUDGET * self.limits.out_bytes))

    def forget(self, connection: Connection) -> None:
        """Remove a connection that has ended. Called by Connection."""
        del self.connections[connection.id]
        self._per_uid[connection.uid] -= 1
        if not self._per_uid[connection.uid]:
            del self._per_uid[connection.uid]
            del self._budgets[connection.uid]
        self.handler.closed(connection)

    def _bind(self) -> socket.socket:
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        try:
            self._bind_or_take_over(listener)
            if not self.name.startswith("@"):
                # Before listen() nobody can connect, so nobody slips in under the wrong mode.
                Path(self.name).chmod(self.mode)
                found = os.stat(self.name)  # noqa: PTH116 (beside the chmod of the same path)
                self._inode = (found.st_dev, found.st_ino)
        except OSError as error:
            listener.close()
            where = "its name is set under [sockets] in controld.toml"
            raise ListenError(f"cannot create the socket {self.name}: {error.strerror}; {where}") from error
        except ListenError:
            listener.close()
            raise
        return listener

    def _bind_or_take_over(self, listener: socket.socket) -> None:
        address = socket_address(self.name)
        try:
            listener.bind(address)
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            if self.name.startswith("@") or not _is_stale_socket(self.name):
                raise NameTaken(self.name, holder_of(self.name)) from error
            Path(self.name).unlink()
            listener.bind(address)

    def _unlink_own(self) -> None:
        """Remove the path, if it is still ours and not a successor's."""
        if self._inode is None:
            return
        with contextlib.suppress(FileNotFoundError):
            found = Path(self.name).lstat()
            if (found.st_dev, found.st_ino) == self._inode:
                Path(self.name).unlink()

    def _set_accepting(self, *, wanted: bool) -> None:
        if self._listener is None or wanted == self._accepting:
            return
        loop = asyncio.get_running_loop()
        if wanted:
            loop.add_reader(self._listener, self._acceptable)
        else:
            loop.remove_reader(self._listener)
        self._accepting = wanted

    def _pause_accepting(self, seconds: float) -> None:
        self._set_accepting(wanted=False)
        self._resume = asyncio.get_running_loop().call_later(seconds, lambda: self._set_accepting(wanted=True))

    def _acceptable(self) -> None:
        refused = self.violations[Violation.TOO_MANY_CONNECTIONS]
        for _ in range(_ACCEPTS):
            if self._listener is None:
                return
            try:
                sock, _address = self._listener.accept()
            except (BlockingIOError, InterruptedError):
                break
            except OSError as error:
                if error.errno in _OUT_OF_RESOURCES:
                    self._refuse_without_room(self._listener)
                    return
                continue  # that client has already gone
            self._admit(sock)
        # Refusals bypass the throttle, so a flood of them would take a whole processor away from recovery.
        if self.violations[Violation.TOO_MANY_CONNECTIONS] > refused:
            self._pause_accepting(_REFUSAL_PAUSE)

    def _admit(self, sock: socket.socket) -> None:
        peer = peer_credentials(sock)
        uid = peer[1]
        if self._per_uid[uid] >= self.max_per_uid:
            self._refuse(sock, f"uid {uid} already has {self.max_per_uid} connections; close some")
            return
        others = sum(n for its, n in self._per_uid.items() if its not in self.privileged)
        if uid not in self.privileged and others >= self._room_for_others:
            self._refuse(sock, f"{others} connections are open, and the rest are reserved for root; try again later")
            return
        self._per_uid[uid] += 1
        if uid in self.privileged:
            self._open(sock, peer)
        else:
            self._not_opened.add(sock)
            self.throttle.submit(uid, partial(self._open, sock, peer))

    def _open(self, sock: socket.socket, peer: tuple[int, int, int]) -> None:
        self._not_opened.discard(sock)
        connection = Connection(self, self._next_id, sock, peer)
        self._next_id += 1
        self.connections[connection.id] = connection
        try:
            self.handler.opened(connection)
        except Exception as error:  # noqa: BLE001 (a bug in the handler must not affect other connections)
            connection.close()
            asyncio.get_running_loop().call_exception_handler(
                {"message": f"{connection} could not be served", "exception": error}
            )

    def _refuse(self, sock: socket.socket, why: str, violation: Violation = Violation.TOO_MANY_CONNECTIONS) -> None:
        self.violations[violation] += 1
        sock.setblocking(False)
        with sock, contextlib.suppress(OSError):
            sock.send(encode_sentence(f"STATUS {errno.EMFILE}", why))
            # Closing with unread bytes would give the peer a reset instead of EOF.
            sock.recv(RECORD)

    def _refuse_without_room(self, listener: socket.socket) -> None:
        """Handle descriptor exhaustion, in which accept() fails but the socket stays readable, so the loop would spin.

        Free the reserve descriptor to send one client an error, then pause accepting briefly.
        """
        if self._reserve is not None:
            os.close(self._reserve)
            self._reserve = None
            with contextlib.suppress(OSError):
                sock, _address = listener.accept()
                self._refuse(
                    sock, "the daemon is out of file descriptors; try again later", Violation.OUT_OF_DESCRIPTORS
                )
        with contextlib.suppress(OSError):
            self._reserve = os.open("/dev/null", os.O_RDONLY | os.O_CLOEXEC)
        self._pause_accepting(_ACCEPT_PAUSE)


def _is_stale_socket(path: str) -> bool:
    """Whether this socket is stale, that is, has no listener.

    Raises:
        ListenError: the path is not a socket, so we must not remove it.
    """
    if not stat.S_ISSOCK(Path(path).lstat().st_mode):
        raise ListenError(
            f"{path} exists and is not a socket, so it is not removed: choose another path, or move it away"
        )
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe:
        try:
            probe.connect(path)
        except ConnectionRefusedError:
            return True
        except OSError:
            return False
    return False


def _make_room(max_per_uid: int) -> int:
    """Raise the open file limit to fit the connections. Return how many unprivileged users may have in total."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = max(soft, min(hard, 4 * max_per_uid + _SPARE_DESCRIPTORS))
    if wanted > soft:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
    return max(wanted - max_per_uid - _SPARE_DESCRIPTORS, wanted // 4)
