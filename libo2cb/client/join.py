"""Client side of the mount protocol: join a filesystem's mount group, report the mount's result, and leave.

    join = begin_group_join(uuid, "demo", "/dev/vdb")     # MOUNT; may wait as long as the daemon does, 300 s
    ... mount(2) ...
    join.complete(0)                                      # MRESULT, on the same connection
    group_leave(uuid)                                     # UNMOUNT, on a separate connection

Unlike the libo2cb of ocfs2-tools, it allows several open joins at once, puts the daemon's message into errors, checks
the reply to MRESULT, lets a wait show progress and be aborted, and requires a trusted server.

Calls block. This is for programs run by a user or by the kernel. A program with its own event loop uses GroupJoin
directly: watch `fileno()`, and call `receive()` when it is readable.
"""

import errno as errnos
from collections.abc import Callable
from enum import Enum
from types import TracebackType
from typing import Self

from libo2cb.client.connection import ROOT_ONLY, Connection, Waiting
from libo2cb.errors import ConfigurationError, InternalFailure, IoError, O2cbError, ServiceUnavailable, describe_code
from libo2cb.wording import shown
from protocol import client
from protocol.framing import BadMessage, TextTooLong

__all__ = ["DaemonRefused", "GroupJoin", "JoinState", "begin_group_join", "complete_group_join", "group_leave"]

CLIENT_SOCKET = "@ocfs2_controld_sock"
FSTYPE = "ocfs2"
ANSWER_TIMEOUT = 60.0
"""Timeout in seconds for MRESULT and UNMOUNT, which the daemon answers immediately."""


class DaemonRefused(ConfigurationError):
    """The daemon replied with an error.

    Attributes:
        status: the error code, usually a positive errno; never 0.
        said: the daemon's error message.
    """

    def __init__(self, subject: str, says: str, status: int, said: str) -> None:
        super().__init__(subject, says=f"{says} ({describe_code(status)})", why=said)
        self.args = (subject, says, status, said)
        self.status = status
        self.said = said


class JoinState(Enum):
    """Progress of a join."""

    ASKED = "asked"
    JOINED = "joined"
    OVER = "over"


class GroupJoin:
    """One join of a filesystem's mount group, from MOUNT to MRESULT. The constructor connects and sends MOUNT.

    If the client closes the join or dies without calling `complete`, the daemon resolves the join by asking the kernel
    whether the filesystem is mounted.

    Args:
        uuid: the volume's UUID, 32 hexadecimal digits.
        cluster: the cluster name on the volume.
        device: path of the volume; may contain a space only with the service "ocfs2".
        service: "ocfs2" for a mount; a tool's name, or any string, for other uses of the volume.
        trusted_uids: uids that the server may run as.

    Attributes:
        state: progress of the join.
        already: once joined, whether this node was already in the group. The caller should mount either way.
        said: once joined, the text of the daemon's reply.

    Raises:
        O2cbError: MOUNT cannot be encoded or sent; see Connection.
    """

    def __init__(
        self,
        uuid: str,
        cluster: str,
        device: str,
        service: str = FSTYPE,
        *,
        socket_name: str = CLIENT_SOCKET,
        trusted_uids: frozenset[int] = ROOT_ONLY,
    ) -> None:
        self.uuid = uuid
        self.service = service
        self.state = JoinState.ASKED
        self.already = False
        self.said = ""
        record = _encode(client.Mount(FSTYPE, uuid, cluster, device, service), uuid)
        self._connection = Connection(socket_name, trusted_uids)
        try:
            self._connection.send(record)
        except BaseException:
            self.close()
            raise

    def fileno(self) -> int:
        """Return the connection's descriptor, which is readable when the reply has arrived; -1 once closed."""
        return self._connection.fileno()

    def receive(self) -> bool:
        """Process the reply if it has arrived. Never blocks.

        Returns:
            Whether the node has joined.

        Raises:
            DaemonRefused: the daemon refused. This ends the join, as does any other error.
            IoError, InternalFailure: the connection broke, or an unexpected message arrived.
        """
        return self._step(self._connection.receive)

    def wait(self, waiting: Waiting | None = None, every: float = 1.0, timeout: float | None = None) -> None:
        """Wait until the node has joined.

        Args:
            waiting: progress callback, called with the seconds waited so far.
            every: seconds between calls of `waiting`.
            timeout: seconds; None waits until the daemon's own deadline.

        Raises:
            O2cbError: see `receive`; also IoError on timeout. The connection is then closed, and the daemon rolls back
                the join.
        """
        what = f"the join of filesystem {shown(self.uuid)}"
        self._step(lambda: self._connection.wait(what, timeout, waiting, every))

    def _step(self, next_message: Callable[[], client.ClientMessage | None]) -> bool:
        if self.state is JoinState.ASKED:
            try:
                message = next_message()
                if message is not None:
                    self._answered(message)
            except BaseException:
                self.close()
                raise
        if self.state is JoinState.OVER:
            raise _over(self.uuid)
        return self.state is JoinState.JOINED

    def _answered(self, message: client.ClientMessage) -> None:
        subject = f"filesystem {shown(self.uuid)}"
        status = _status(message)
        if status.code not in {0, errnos.EALREADY}:
            raise DaemonRefused(subject, "was not joined", status.code, status.text)
        self._connection.idle()
        self.state = JoinState.JOINED
        self.already = status.code == errnos.EALREADY
        self.said = status.text

    def complete(self, result: int, timeout: float | None = ANSWER_TIMEOUT) -> None:
        """Report the mount's result to the daemon, and close the connection.

        Args:
            result: 0, the mount's errno, or a com_err code.
            timeout: seconds to wait for the reply.

        Raises:
            ServiceUnavailable: there is no join to complete.
            DaemonRefused: the daemon rejected the result.
            IoError, InternalFailure: the connection broke, or an unexpected message arrived. A successful mount stays
                valid: the daemon learns of it from the kernel.
        """
        if self.state is not JoinState.JOINED:
            raise _over(self.uuid)
        try:
            record = _encode(client.MountResult(FSTYPE, self.uuid, result, self.service), self.uuid)
            self._connection.idle()
            self._connection.send(record)
            what = f"the result of mounting filesystem {shown(self.uuid)}"
            status = _status(self._connection.wait(what, timeout))
            if status.code:
                subject = f"the mount's result ({describe_code(result)}) for filesystem {shown(self.uuid)}"
                raise DaemonRefused(subject, "was not accepted", status.code, status.text)
        finally:
            self.close()

    def close(self) -> None:
        """Close the connection, abandoning the join if it is not complete. Safe to call twice."""
        self.state = JoinState.OVER
        self._connection.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        self.close()


def begin_group_join(
    uuid: str,
    cluster: str,
    device: str,
    service: str = FSTYPE,
    *,
    socket_name: str = CLIENT_SOCKET,
    trusted_uids: frozenset[int] = ROOT_ONLY,
    waiting: Waiting | None = None,
    every: float = 1.0,
    timeout: float | None = None,
) -> GroupJoin:
    """Ask the daemon to join the group, and wait until this node may mount. Arguments: see GroupJoin and its `wait`.

    Raises:
        O2cbError: the node may not mount. The connection is closed, and the daemon rolls back the join.
    """
    join = GroupJoin(uuid, cluster, device, service, socket_name=socket_name, trusted_uids=trusted_uids)
    join.wait(waiting, every, timeout)
    return join


def complete_group_join(join: GroupJoin, result: int) -> None:
    """Report the mount's result; see GroupJoin.complete."""
    join.complete(result)


def group_leave(
    uuid: str,
    service: str = FSTYPE,
    *,
    socket_name: str = CLIENT_SOCKET,
    trusted_uids: frozenset[int] = ROOT_ONLY,
    timeout: float | None = ANSWER_TIMEOUT,
) -> str:
    """Tell the daemon that a service has stopped using the filesystem.

    Returns:
        The text of the daemon's reply.

    Raises:
        DaemonRefused: the daemon refused.
        O2cbError: the request could not be sent, or got no reply.
    """
    record = _encode(client.Unmount(FSTYPE, uuid, service), uuid)
    connection = Connection(socket_name, trusted_uids)
    try:
        connection.send(record)
        status = _status(connection.wait(f"the leave of filesystem {shown(uuid)}", timeout))
        if status.code:
            raise DaemonRefused(f"filesystem {shown(uuid)}", "was not left", status.code, status.text)
        return status.text
    finally:
        connection.close()


def _encode(message: client.ClientMessage, uuid: str) -> bytes:
    try:
        return client.encode(message)
    except (BadMessage, TextTooLong) as error:
        raise IoError(
            f"{message.word} of filesystem {shown(uuid)}", says="cannot be sent", do="use a short path without spaces"
        ) from error


def _status(message: client.ClientMessage) -> client.Status:
    if isinstance(message, client.Status):
        return message
    raise InternalFailure("ocfs2_controld", says=f"answered {message.word} instead of STATUS")


def _over(uuid: str) -> O2cbError:
    return ServiceUnavailable(f"filesystem {shown(uuid)}", says="has no join in progress", do="begin one first")
