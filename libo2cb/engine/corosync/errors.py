"""Errors of corosync's libraries: codes, meanings and remedies."""

import errno as errnos
import os
from typing import Final, NamedTuple

from libo2cb.errors import O2cbError
from libo2cb.wording import shortage

OK: Final = 1
LIBRARY: Final = 2
TRY_AGAIN: Final = 6
INVALID_PARAM: Final = 7
NOT_EXIST: Final = 12
NO_SPACE: Final = 15
NO_SECTIONS: Final = 27
"""The end of an iteration over cmap."""
NOT_RUNNING: Final = frozenset({LIBRARY, 4, TRY_AGAIN})
"""The codes from connecting while corosync is not running or is still starting."""
EXITED: Final = frozenset({LIBRARY, 9})
"""The codes from a call on an open connection after corosync has exited. Any other code means that it is alive."""


class _Meaning(NamedTuple):
    name: str
    why: str
    do: str = ""


_NEWER: Final = "compare the versions of the corosync libraries and of corosync itself"
_MEANINGS: Final[dict[int, _Meaning]] = {
    2: _Meaning("CS_ERR_LIBRARY", "corosync is not running, or has just exited", "start it: systemctl start corosync"),
    3: _Meaning("CS_ERR_VERSION", "the library and corosync have incompatible versions", _NEWER),
    4: _Meaning("CS_ERR_INIT", "corosync is still starting"),
    5: _Meaning("CS_ERR_TIMEOUT", "corosync did not answer in time"),
    6: _Meaning("CS_ERR_TRY_AGAIN", "corosync is busy: a new ring is being formed, or its queue is full"),
    7: _Meaning("CS_ERR_INVALID_PARAM", "corosync rejected the request as invalid", _NEWER),
    8: _Meaning("CS_ERR_NO_MEMORY", "out of memory"),
    9: _Meaning("CS_ERR_BAD_HANDLE", "the connection is already closed"),
    10: _Meaning("CS_ERR_BUSY", "corosync refuses to do this now"),
    11: _Meaning(
        "CS_ERR_ACCESS",
        "corosync admits only root and the users in its uidgid.d",
        "run the daemon as root, or name its user in a file in /etc/corosync/uidgid.d",
    ),
    12: _Meaning("CS_ERR_NOT_EXIST", "corosync has no such object"),
    13: _Meaning("CS_ERR_NAME_TOO_LONG", "the name is too long for corosync"),
    14: _Meaning("CS_ERR_EXIST", "this process is already in the group"),
    15: _Meaning(
        "CS_ERR_NO_SPACE",
        "there is no space in /dev/shm for the connection, which needs 3 MB",
        "make /dev/shm larger, or set qb_ipc_type: socket in the system section of corosync.conf",
    ),
    18: _Meaning("CS_ERR_NO_RESOURCES", "corosync has no descriptors or memory left for another connection"),
    19: _Meaning("CS_ERR_NOT_SUPPORTED", "this corosync does not support the request", _NEWER),
    20: _Meaning("CS_ERR_BAD_OPERATION", "corosync does not allow this in its current state"),
    22: _Meaning("CS_ERR_MESSAGE_ERROR", "the message could not be read", _NEWER),
    26: _Meaning("CS_ERR_TOO_BIG", "the message is too large for corosync"),
    100: _Meaning("CS_ERR_SECURITY", "corosync does not trust this process"),
}


class CorosyncError(O2cbError):
    """A call of a corosync library failed.

    Args:
        call: the function: "cpg_join".
        error: the code that it returned.
    """

    def __init__(self, call: str, error: int) -> None:
        meaning = _MEANINGS.get(error, _Meaning("unknown corosync error", "see corosync's documentation for this code"))
        super().__init__(call, says=f"failed with {meaning.name} ({error})", why=meaning.why, do=meaning.do)
        self.args = (call, error)
        self.call = call
        self.error = error

    @property
    def away(self) -> bool:
        """Whether the only problem is that corosync is not running, has just exited, or is still starting."""
        return self.error in NOT_RUNNING | EXITED


_NO_SERVER: Final = frozenset(
    {0, errnos.ECONNREFUSED, errnos.ENOENT, errnos.ENOTCONN, errnos.EPIPE, errnos.ECONNRESET, errnos.ESHUTDOWN}
)
"""The errnos with which CS_ERR_LIBRARY means that corosync is not listening."""
_CONNECTING: Final[dict[int, _Meaning]] = {
    12: _Meaning(
        "CS_ERR_NOT_EXIST",
        "corosync created the connection in a different /dev/shm from the one that this process sees",
        "give both the same one: do not run only one of them in a container or its own mount namespace",
    ),
    19: _Meaning("CS_ERR_NOT_SUPPORTED", "corosync is shutting down, or runs without this service"),
}


class NotConnected(CorosyncError):
    """Connecting to corosync failed.

    CS_ERR_LIBRARY alone is ambiguous: the libraries return it for every errno that they do not know, including when
    this process or corosync is out of descriptors.

    Args:
        call: the function: "cmap_initialize".
        error: the code that it returned.
        errno: the errno after the call.

    Attributes:
        errno: the errno after the call.
    """

    def __init__(self, call: str, error: int, errno: int) -> None:
        super().__init__(call, error)
        self.args = (call, error, errno)
        self.errno = errno
        if error == LIBRARY and errno == errnos.EMFILE:  # corosync's limit, not ours: see `connect`
            self.why = "corosync has no descriptor left for another connection"
            self.do = "let it open more files: LimitNOFILE= in corosync.service"
        elif error == LIBRARY and errno not in _NO_SERVER:
            self.why, self.do = os.strerror(errno), shortage(errno)
        elif error in _CONNECTING:
            _, self.why, self.do = _CONNECTING[error]

    @property
    def away(self) -> bool:
        """As in CorosyncError, but CS_ERR_LIBRARY counts only if the errno means that corosync is not listening."""
        return super().away and (self.error != LIBRARY or self.errno in _NO_SERVER)


class LibraryMissing(O2cbError):
    """One of corosync's client libraries cannot be loaded.

    Args:
        library: its file name: "libcpg.so.4".
        package: the Debian package that provides it.
        why: the loader's error message.
    """

    def __init__(self, library: str, package: str, why: str) -> None:
        super().__init__(
            library, says="cannot be loaded", why=why, do=f"install it: apt-get install {package} (on Debian)"
        )
        self.args = (library, package, why)


class LibraryTooOld(O2cbError):
    """One of corosync's client libraries predates 3.1; such versions have the same file name.

    Args:
        library: its file name: "libquorum.so.5".
        function: the missing function: "quorum_model_initialize".
    """

    def __init__(self, library: str, function: str) -> None:
        super().__init__(
            library, says="is too old", why=f"it has no {function}", do="install corosync 3.1 or later on all nodes"
        )
        self.args = (library, function)


class NoQuorumProvider(O2cbError):
    """Corosync has no quorum provider, so it treats every ring as quorate and reports no membership."""

    def __init__(self) -> None:
        super().__init__(
            "corosync",
            says="has no quorum provider",
            why="without one each side of a partition would continue on its own",
            do="add quorum { provider: corosync_votequorum } to corosync.conf on all nodes and restart corosync",
        )
        self.args = ()


class RingTooLarge(O2cbError):
    """More nodes are configured than libcpg supports.

    Args:
        node: this node's number.
        seats: the largest ring that libcpg supports.
    """

    def __init__(self, node: int, seats: int) -> None:
        super().__init__(
            f"node {node}",
            says="cannot join the CPG group",
            why=f"more than {seats} nodes are configured, and corosync's library supports no larger ring",
            do="shut down the nodes that do not mount OCFS2, and then remove them from the nodelist",
        )
        self.args = (node, seats)
