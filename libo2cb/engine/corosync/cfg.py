"""A connection to corosync's cfg service. The rules of handles.py apply."""

import socket
import sys
from typing import Any, ClassVar, Final, Self

from libo2cb.engine.corosync.callbacks import Shutdown
from libo2cb.engine.corosync.errors import NOT_EXIST, OK, CorosyncError
from libo2cb.engine.corosync.handles import MODEL_V1, Handle, as_callback, to_text
from libo2cb.engine.corosync.libraries import FFI, call_with_retry, connect, libraries, retry_for_code

LINKS: Final = 8
"""Maximum number of links per corosync node (INTERFACE_MAX)."""
REASON_BYTES: Final = 255
"""Maximum size of the reason for an eviction; corosync rejects a longer one with CS_ERR_NAME_TOO_LONG."""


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
        enabled = ((number, link) for number, link in enumerate(status.links) if link.enabled)
        # knet appends its interface to an IPv6 address, as in "fd00::2%3".
        return tuple((n, to_text(FFI.string(x.to)).partition("%")[0], bool(x.connected)) for n, x in enabled)


def _address(link_address: Any) -> str:
    """Format a socket address; return "" if it is neither IPv4 nor IPv6."""
    raw = bytes(FFI.buffer(link_address.address))
    family = int.from_bytes(raw[:2], sys.byteorder)
    if family == socket.AF_INET:
        return socket.inet_ntop(family, raw[4:8])
    return socket.inet_ntop(family, raw[8:24]) if family == socket.AF_INET6 else ""


def _bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape").replace(b"\0", b"?")


@as_callback("corosync_cfg_shutdown_fn_t", Cfg.OPEN)
def _shutdown(flags: int) -> Shutdown:
    return Shutdown(flags)
