"""A connection to CPG, corosync's process groups. The rules of handles.py apply."""

import select
from typing import Any, ClassVar, Final, Self

from libo2cb.engine.corosync.callbacks import Confchg, Message, TotemConfchg
from libo2cb.engine.corosync.errors import OK, TRY_AGAIN, CorosyncError
from libo2cb.engine.corosync.handles import DISPATCH_ONE_NONBLOCKING, MODEL_V1, Handle, as_callback, to_numbers
from libo2cb.engine.corosync.libraries import FFI, call_with_retry, connect, libraries
from libo2cb.engine.port import ChannelMember
from protocol.identity import Ring

DELIVER_INITIAL_TOTEM_CONF: Final = 1
TYPE_AGREED: Final = 2
GROUP_MEMBERS: Final = 128


class Cpg(Handle[Message | Confchg | TotemConfchg]):
    """A CPG connection. It joins one group, once, and must be closed after leaving."""

    LIBRARY = "cpg"
    PREFIX = "cpg"
    OPEN: ClassVar[dict[int, Any]] = {}
    _fetching = False
    _fetched: tuple[int, bytes] | None = None

    def __init__(self, number: int) -> None:
        super().__init__(number)
        self._room = select.poll()
        self._room.register(self.fileno(), select.POLLOUT)
        self._part = FFI.new("struct iovec *")

    @classmethod
    def open(cls) -> Self:
        """Connect. Raises NotConnected, or OSError if this process is out of descriptors."""
        number = FFI.new("cpg_handle_t *")
        model = FFI.new("cpg_model_v1_data_t *", (MODEL_V1, _deliver, _confchg, _totem, DELIVER_INITIAL_TOTEM_CONF))
        connect(libraries().cpg, "cpg_model_initialize", number, MODEL_V1, model, FFI.NULL)
        return cls(number[0])

    def local(self) -> int:
        """Return this node's number."""
        node = FFI.new("unsigned int *")
        call_with_retry(self._library, "cpg_local_get", self._number, node)
        return int(node[0])

    def join(self, group: bytes) -> None:
        """Join a group; its name has up to 128 bytes. Raises CorosyncError."""
        call_with_retry(self._library, "cpg_join", self._number, _group(group))

    def leave(self, group: bytes) -> None:
        """Leave the group. The connection cannot be reused and must be closed."""
        call_with_retry(self._library, "cpg_leave", self._number, _group(group))

    def members(self, group: bytes) -> tuple[ChannelMember, ...]:
        """Return the members of any group, joined or not. Raises CorosyncError."""
        found, count = FFI.new("struct cpg_address[]", GROUP_MEMBERS), FFI.new("int *", GROUP_MEMBERS)
        call_with_retry(self._library, "cpg_membership_get", self._number, _group(group), found, count)
        return _members(found, count[0])

    def mcast(self, payload: bytes) -> bool:
        """Send a message to the group; return False if it must be retried later. Never blocks.

        The message goes into shared memory, and one byte goes into the connection's socket to wake corosync. A hung
        corosync reads neither. A few hundred small messages fill the socket before the memory, and the library then
        blocks indefinitely (measured). So nothing is sent unless the socket has ample room.

        Raises:
            CorosyncError: the connection is lost.
        """
        if not self._room.poll(0):
            return False
        part, data = self._part, FFI.from_buffer(payload)
        part.iov_base, part.iov_len = data, len(payload)
        error = self._library.cpg_mcast_joined(self._number, TYPE_AGREED, part, 1)
        if error not in (OK, TRY_AGAIN):
            raise CorosyncError("cpg_mcast_joined", error)
        return bool(error == OK)

    def take_message(self) -> tuple[int, bytes] | None:
        """Return node and payload if the next event is a message. Otherwise take() has the event or the error."""
        self._fetching, self._fetched = not self._said, None
        if self._fetching:
            self._library.cpg_dispatch(self._number, DISPATCH_ONE_NONBLOCKING)
            self._fetching = False
        return self._fetched

    def deliver(self, node: int, pid: int, payload: bytes) -> None:
        """Queue a message, or keep it for take_message(); called by the callback."""
        if self._fetching:
            self._fetched = node, payload
        else:
            self.emit(Message(ChannelMember(node, pid), payload))


def group_members(group: bytes) -> tuple[ChannelMember, ...]:
    """Return the members of a group, using a temporary connection. The members do not notice."""
    with Cpg.open() as cpg:
        return cpg.members(group)


def _group(name: bytes) -> Any:
    return FFI.new("struct cpg_name *", (len(name), name))


def _members(array: Any, size: int) -> tuple[ChannelMember, ...]:
    return tuple(ChannelMember(a.nodeid, a.pid) for a in (array[i] for i in range(size)))


def _changes(array: Any, size: int) -> tuple[tuple[ChannelMember, int], ...]:
    return tuple((ChannelMember(a.nodeid, a.pid), a.reason) for a in (array[i] for i in range(size)))


def _delivered(number: int, _group: Any, node: int, pid: int, data: Any, size: int) -> None:
    handle = Cpg.OPEN[number]
    try:
        handle.deliver(node, pid, FFI.buffer(data, size)[:] if size else b"")
    except BaseException as error:  # noqa: BLE001 (take() raises it)
        handle.fail(error)


_deliver: Final = FFI.callback("cpg_deliver_fn_t", _delivered)


@as_callback("cpg_confchg_fn_t", Cpg.OPEN)
def _confchg(_group: Any, *lists: Any) -> Confchg:
    members, m, left, gone, joined, new = lists
    return Confchg(_members(members, m), _changes(left, gone), _changes(joined, new))


@as_callback("cpg_totem_confchg_fn_t", Cpg.OPEN)
def _totem(ring: Any, size: int, nodes: Any) -> TotemConfchg:
    return TotemConfchg(Ring(ring.seq, ring.nodeid), to_numbers(nodes, size))
