"""Typed connections to corosync, one class per library.

A library runs its callbacks inside its dispatch function. Our callbacks only queue a plain value, which take() yields
after the library has returned. So an event handler may do anything, even close the connection, and exceptions are
raised where they can be caught.

Only one thread at a time may use a connection. take() and mcast() never wait for corosync. Everything else does, and
blocks indefinitely while corosync hangs.
"""

import select
import socket
import struct
import sys
from collections import deque
from collections.abc import Callable, Iterator
from types import TracebackType
from typing import Any, ClassVar, Final, Generic, Self, TypeVar

from libo2cb.engine.corosync.callbacks import (
    Confchg,
    KeyChanged,
    Message,
    NodeList,
    Quorate,
    Shutdown,
    TotemConfchg,
    Value,
)
from libo2cb.engine.corosync.errors import INVALID_PARAM, NO_SECTIONS, NOT_EXIST, OK, TRY_AGAIN, CorosyncError
from libo2cb.engine.corosync.libraries import FFI, call, call_with_retry, connect, libraries, retry_for_code
from libo2cb.engine.port import ChannelMember
from protocol.identity import Ring

DISPATCH_ONE_NONBLOCKING: Final = 4
MODEL_V1: Final = 1
DELIVER_INITIAL_TOTEM_CONF: Final = 1
TYPE_AGREED: Final = 2
GROUP_MEMBERS: Final = 128
TRACK_CURRENT: Final = 1
TRACK_CHANGES: Final = 2
QUORUM_FREE: Final = 0
"""Type of the quorum service when no provider is configured."""
CMAP_TRACK_ALL: Final = 4 | 1 | 2 | 8  # added, deleted, modified; below a prefix
CMAP_STRING: Final = 11
KEY_BYTES: Final = 256
VALUE_BYTES: Final = 16 * 1024
"""Maximum size of a cmap value; corosync accepts none larger."""
LINKS: Final = 8
"""Maximum number of links per corosync node (INTERFACE_MAX)."""
REASON_BYTES: Final = 255
"""Maximum size of the reason for an eviction; corosync rejects a longer one with CS_ERR_NAME_TOO_LONG."""

_FORMATS: Final = {1: "b", 2: "B", 3: "h", 4: "H", 5: "i", 6: "I", 7: "q", 8: "Q", 9: "f", 10: "d"}
"""The struct format for each of cmap's numeric types."""


E = TypeVar("E")


class Handle(Generic[E]):
    """An open connection of one library.

    Args:
        number: the library's handle.
    """

    LIBRARY: ClassVar[str]
    PREFIX: ClassVar[str]
    OPEN: ClassVar[dict[int, Any]]
    """This library's open connections by handle, so that a callback can find its connection."""

    def __init__(self, number: int) -> None:
        self._number = number
        self._library = getattr(libraries(), self.LIBRARY)
        self._said: deque[E] = deque()
        self._failed: BaseException | None = None
        self.OPEN[number] = self

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.finalize()

    def fileno(self) -> int:
        """Return a descriptor that is readable while take() has events, or once the connection is lost."""
        fd = FFI.new("int *")
        call(self._library, f"{self.PREFIX}_fd_get", self._number, fd)
        return int(fd[0])

    def take(self, limit: int) -> Iterator[E]:
        """Yield up to `limit` pending events. Never blocks.

        Raises:
            CorosyncError: the connection is lost.
        """
        dispatch = getattr(self._library, f"{self.PREFIX}_dispatch")
        for _ in range(limit):
            if self._number not in self.OPEN:
                return  # the handler of the previous event closed the connection
            error = dispatch(self._number, DISPATCH_ONE_NONBLOCKING)
            if self._failed is not None:
                failed, self._failed = self._failed, None
                raise failed
            while self._said:
                yield self._said.popleft()
            if error == TRY_AGAIN:
                return
            if error != OK:
                raise CorosyncError(f"{self.PREFIX}_dispatch", error)

    def finalize(self) -> None:
        """Close the connection; idempotent. May block while corosync hangs."""
        if self.OPEN.pop(self._number, None) is not None:
            getattr(self._library, f"{self.PREFIX}_finalize")(self._number)  # releases everything even if it fails

    def emit(self, event: E) -> None:
        """Queue an event; called by the callbacks."""
        self._said.append(event)

    def fail(self, error: BaseException) -> None:
        """Record a callback's exception for take() to raise."""
        self._failed = error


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


class Quorum(Handle[NodeList | Quorate]):
    """A connection to the quorum service."""

    LIBRARY = "quorum"
    PREFIX = "quorum"
    OPEN: ClassVar[dict[int, Any]] = {}

    def __init__(self, number: int, *, provided: bool) -> None:
        super().__init__(number)
        self.provided = provided

    @classmethod
    def open(cls) -> Self:
        """Connect, like Cpg.open. `provided` shows whether a quorum provider is configured."""
        number, kind = FFI.new("quorum_handle_t *"), FFI.new("uint32_t *")
        model = FFI.new("quorum_model_v1_data_t *", (MODEL_V1, _quorum, _nodelist))
        connect(libraries().quorum, "quorum_model_initialize", number, MODEL_V1, model, kind, FFI.NULL)
        return cls(number[0], provided=kind[0] != QUORUM_FREE)

    def track(self) -> None:
        """Subscribe to the current ring, which is reported immediately, and to every change."""
        call_with_retry(self._library, "quorum_trackstart", self._number, TRACK_CURRENT | TRACK_CHANGES)


class Cmap(Handle[KeyChanged]):
    """A connection to cmap, corosync's key-value store."""

    LIBRARY = "cmap"
    PREFIX = "cmap"
    OPEN: ClassVar[dict[int, Any]] = {}

    @classmethod
    def open(cls) -> Self:
        """Connect. Raises NotConnected, or OSError if this process is out of descriptors."""
        number = FFI.new("cmap_handle_t *")
        connect(libraries().cmap, "cmap_initialize", number)
        return cls(number[0])

    def track(self, prefix: str) -> None:
        """Subscribe to changes of the keys with this prefix."""
        track = FFI.new("cmap_track_handle_t *")
        arguments = (prefix.encode(), CMAP_TRACK_ALL, _key_changed, FFI.NULL, track)
        call_with_retry(self._library, "cmap_track_add", self._number, *arguments)

    def read(self, prefix: str) -> dict[str, Value]:
        """Return all keys with this prefix, and their values. This is not an atomic snapshot.

        A key that is deleted meanwhile is skipped; `track` reports the deletion.

        Raises:
            CorosyncError: the iteration failed; a partial result is never returned.
        """
        library, number = self._library, self._number
        iterator, key = FFI.new("cmap_iter_handle_t *"), FFI.new("char[]", KEY_BYTES)
        size, kind = FFI.new("size_t *"), FFI.new("int *")
        found: dict[str, Value] = {}
        call_with_retry(library, "cmap_iter_init", number, prefix.encode(), iterator)
        try:
            while (error := retry_for_code(library, "cmap_iter_next", number, iterator[0], key, size, kind)) == OK:
                value = self._get(key, max(size[0], 1))  # with size 0 corosync returns only the length
                if value is not None:
                    found[_text(FFI.string(key))] = value
            if error != NO_SECTIONS:
                raise CorosyncError("cmap_iter_next", error)
        finally:
            library.cmap_iter_finalize(number, iterator[0])
        return found

    def _get(self, key: Any, room: int) -> Value | None:
        """Return a key's value, or None if it was deleted. Retries with a larger buffer if the value has grown.

        Corosync reports too small a buffer as an invalid parameter. For example, A learns that n2's name has three
        bytes. A reload then puts a node with a longer name in n2's position, and A asks for three bytes of that.
        """
        size, kind = FFI.new("size_t *", room), FFI.new("int *")
        buffer = FFI.new("char[]", room)
        error = retry_for_code(self._library, "cmap_get", self._number, key, buffer, size, kind)
        if error == INVALID_PARAM and room < VALUE_BYTES:
            return self._get(key, VALUE_BYTES)
        if error == NOT_EXIST:
            return None
        if error != OK:
            raise CorosyncError("cmap_get", error)
        return _value(kind[0], bytes(FFI.buffer(buffer, size[0])))


class Cfg(Handle[Shutdown]):
    """A connection to the cfg service, which can stop corosync on this or another node."""

    LIBRARY = "cfg"
    PREFIX = "corosync_cfg"
    OPEN: ClassVar[dict[int, Any]] = {}

    @classmethod
    def open(cls) -> Self:
        """Connect. Raises NotConnected, or OSError if this process is out of descriptors."""
        number, callbacks = FFI.new("corosync_cfg_handle_t *"), FFI.new("corosync_cfg_callbacks_t *", (_shutdown,))
        connect(libraries().cfg, "corosync_cfg_initialize", number, callbacks)
        return cls(number[0])

    def local(self) -> int:
        """Return this node's number."""
        node = FFI.new("unsigned int *")
        call_with_retry(self._library, "corosync_cfg_local_get", self._number, node)
        return int(node[0])

    def track(self) -> None:
        """Subscribe to corosync's shutdown requests."""
        call_with_retry(self._library, "corosync_cfg_trackstart", self._number, 0)

    def reply(self, *, allow: bool) -> None:
        """Answer the pending shutdown request. Does nothing if there is none, or it is too late."""
        call_with_retry(self._library, "corosync_cfg_replyto_shutdown", self._number, int(allow))

    def kill_node(self, node: int, reason: str) -> None:
        """Ask corosync on a node to exit; returns before it does.

        Args:
            reason: for corosync's log on that node; truncated to REASON_BYTES.

        Raises:
            CorosyncError: CS_ERR_NOT_EXIST if the node is not in this ring.
        """
        call_with_retry(self._library, "corosync_cfg_kill_node", self._number, node, _bytes(reason)[:REASON_BYTES])

    def addresses(self, node: int) -> tuple[str, ...]:
        """Return the addresses that corosync itself uses for a node, in link order; empty for an unknown node.

        Raises:
            CorosyncError: the query failed.
        """
        count, found = FFI.new("int *"), FFI.new("corosync_cfg_node_address_t[]", LINKS)
        error = retry_for_code(self._library, "corosync_cfg_get_node_addrs", self._number, node, LINKS, count, found)
        if error == NOT_EXIST:
            return ()
        if error != OK:
            raise CorosyncError("corosync_cfg_get_node_addrs", error)
        return tuple(filter(None, map(_address, found[0 : min(count[0], LINKS)])))

    def links(self, node: int) -> tuple[tuple[int, str, bool], ...]:
        """Return (link number, address, is up) for each link to a node. Raises CorosyncError."""
        status = FFI.new("struct cfg_node_status *")
        call_with_retry(self._library, "corosync_cfg_node_status_get", self._number, node, MODEL_V1, status)
        return tuple((n, _text(FFI.string(x.to)), bool(x.connected)) for n, x in enumerate(status.links) if x.enabled)


def _address(link_address: Any) -> str:
    """Format a socket address; return "" if it is neither IPv4 nor IPv6."""
    raw = bytes(FFI.buffer(link_address.address))
    family = int.from_bytes(raw[:2], sys.byteorder)
    if family == socket.AF_INET:
        return socket.inet_ntop(family, raw[4:8])
    return socket.inet_ntop(family, raw[8:24]) if family == socket.AF_INET6 else ""


def _group(name: bytes) -> Any:
    return FFI.new("struct cpg_name *", (len(name), name))


def _text(raw: bytes) -> str:
    return raw.decode("utf-8", "surrogateescape")


def _bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape").replace(b"\0", b"?")


def _value(kind: int, raw: bytes) -> Value:
    if kind == CMAP_STRING:
        return _text(raw.split(b"\0", 1)[0])
    form = _FORMATS.get(kind)
    if form is None or struct.calcsize(form) != len(raw):
        return raw
    number: int | float = struct.unpack(form, raw)[0]
    return number


def _numbers(array: Any, size: int) -> tuple[int, ...]:
    return tuple(FFI.unpack(array, size)) if size else ()


def _members(array: Any, size: int) -> tuple[ChannelMember, ...]:
    return tuple(ChannelMember(a.nodeid, a.pid) for a in (array[i] for i in range(size)))


def _changes(array: Any, size: int) -> tuple[tuple[ChannelMember, int], ...]:
    return tuple((ChannelMember(a.nodeid, a.pid), a.reason) for a in (array[i] for i in range(size)))


def _callback(kind: str, opened: dict[int, Any]) -> Callable[[Callable[..., object]], Any]:
    """Return a decorator that makes a C callback from a function of the arguments after the handle.

    The function's result is queued as an event. An exception is saved for take(), so that it is not lost in C.
    """

    def make(read: Callable[..., object]) -> Any:
        def called(number: int, *arguments: Any) -> None:
            handle = opened[number]
            try:
                handle.emit(read(*arguments))
            except BaseException as error:  # noqa: BLE001 (take() raises it)
                handle.fail(error)

        return FFI.callback(kind, called)

    return make


def _delivered(number: int, _group: Any, node: int, pid: int, data: Any, size: int) -> None:
    handle = Cpg.OPEN[number]
    try:
        handle.deliver(node, pid, FFI.buffer(data, size)[:] if size else b"")
    except BaseException as error:  # noqa: BLE001 (take() raises it)
        handle.fail(error)


_deliver: Final = FFI.callback("cpg_deliver_fn_t", _delivered)


@_callback("cpg_confchg_fn_t", Cpg.OPEN)
def _confchg(_group: Any, *lists: Any) -> Confchg:
    members, m, left, gone, joined, new = lists
    return Confchg(_members(members, m), _changes(left, gone), _changes(joined, new))


@_callback("cpg_totem_confchg_fn_t", Cpg.OPEN)
def _totem(ring: Any, size: int, nodes: Any) -> TotemConfchg:
    return TotemConfchg(Ring(ring.seq, ring.nodeid), _numbers(nodes, size))


@_callback("quorum_quorum_fn_t", Quorum.OPEN)
def _quorum(quorate: int, ring: Any, _size: int, _nodes: Any) -> Quorate:
    return Quorate(Ring(ring.seq, ring.nodeid), bool(quorate))


@_callback("quorum_nodelist_fn_t", Quorum.OPEN)
def _nodelist(ring: Any, *lists: Any) -> NodeList:
    m, members, new, joined, gone, left = lists
    return NodeList(Ring(ring.seq, ring.nodeid), _numbers(members, m), _numbers(joined, new), _numbers(left, gone))


@_callback("cmap_notify_fn_t", Cmap.OPEN)
def _key_changed(_track: int, _event: int, key: Any, *_: Any) -> KeyChanged:
    return KeyChanged(_text(FFI.string(key)))


@_callback("corosync_cfg_shutdown_fn_t", Cfg.OPEN)
def _shutdown(flags: int) -> Shutdown:
    return Shutdown(flags)
