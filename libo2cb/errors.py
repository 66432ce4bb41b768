"""The exceptions of libo2cb: the o2cb error table, and errors returned by the kernel.

Each error has a subject, a reason and a remedy. `sentence()` joins them and the chain of causes into one line for an
operator:

    node db3 cannot be removed yet: filesystem A1B2 still links it; waiting 4.2 s for fencing

An error from the kernel is a KernelRefusal. Callers act on its errno, and common errnos have a subclass, such as Pinned
for EBUSY.
"""

import errno as errnos
from enum import Enum
from typing import Self

from libo2cb.error_table import (
    BASE,
    BadSem,
    BadVersion,
    ClusterExists,
    ConfigurationError,
    HostnameUnknown,
    InternalFailure,
    InvalidBlockCount,
    InvalidBlockSize,
    InvalidClusterName,
    InvalidHeartbeatMode,
    InvalidNodeNum,
    InvalidStackName,
    IoError,
    ModuleNotLoaded,
    NodeExists,
    NoMemory,
    NoSem,
    O2cbError,
    PermissionDenied,
    RegionExists,
    RegionInUse,
    ServiceUnavailable,
    UnknownRegion,
    describe_code,
    from_code,
)
from libo2cb.wording import errno_name, errno_text, shown

__all__ = [
    "BASE",
    "AlreadyThere",
    "BadSem",
    "BadValue",
    "BadVersion",
    "ClusterExists",
    "ConfigurationError",
    "HostnameUnknown",
    "InternalFailure",
    "InvalidBlockCount",
    "InvalidBlockSize",
    "InvalidClusterName",
    "InvalidHeartbeatMode",
    "InvalidNodeNum",
    "InvalidStackName",
    "IoError",
    "KernelRefusal",
    "Kind",
    "ModuleNotLoaded",
    "NameTooLong",
    "NoMemory",
    "NoRoom",
    "NoSem",
    "NodeExists",
    "NotAllowed",
    "NotEmpty",
    "NotThere",
    "O2cbError",
    "PermissionDenied",
    "Pinned",
    "RegionExists",
    "RegionInUse",
    "ServiceUnavailable",
    "UnknownRegion",
    "describe_code",
    "from_code",
    "table_entry",
]


class Kind(Enum):
    """The object of a kernel call. It determines which entry of the error table an errno maps to."""

    CLUSTER = "cluster"
    NODE = "node"
    REGION = "region"
    LINK = "link"
    ATTRIBUTE = "attribute"
    OTHER = "other"


_EXISTS: dict[Kind, type[O2cbError]] = {
    Kind.CLUSTER: ClusterExists,
    Kind.NODE: NodeExists,
    Kind.REGION: RegionExists,
    Kind.LINK: NodeExists,
}


def table_entry(errno: int, kind: Kind = Kind.OTHER) -> type[O2cbError]:
    """Map a kernel errno to an entry of the o2cb error table.

    EBUSY is an expected result, never an "internal failure": only a region in use can hold a reference.
    """
    if errno == errnos.EEXIST:
        return _EXISTS.get(kind, InternalFailure)
    if errno == errnos.EBUSY or (errno == errnos.ENOTEMPTY and kind is Kind.REGION):
        return RegionInUse
    if errno == errnos.EISDIR and kind is not Kind.ATTRIBUTE:
        return InternalFailure
    return {
        errnos.EACCES: PermissionDenied,
        errnos.EPERM: PermissionDenied,
        errnos.EROFS: PermissionDenied,
        errnos.ENOMEM: NoMemory,
        errnos.ENOTDIR: ServiceUnavailable,
        errnos.ENOENT: ServiceUnavailable,
        errnos.EISDIR: ServiceUnavailable,
        errnos.EIO: IoError,
    }.get(errno, InternalFailure)


class KernelRefusal(O2cbError):
    """A kernel call failed with an errno.

    KernelRefusal(...) creates the subclass for the errno, if there is one, so `except Pinned` catches every EBUSY.

    Args:
        call: the system call, such as "rmdir".
        subject: its target: a path, or "node n3".
        errno: the error number, positive.
        kind: the type of the target.
        why: the reason, if more is known than the errno.
        do: the remedy.
        cause: the OSError, if this is not raised from it.

    Attributes:
        code: the code of the error table entry that the errno maps to; likewise `name` and `text`.
        stands_for: the class of that entry.
    """

    errnos: tuple[int, ...] = ()
    """The errnos that this subclass covers."""

    def __new__(cls, call: str, subject: str, errno: int, **_: object) -> Self:
        """Create an instance of the subclass for the errno."""
        if cls is KernelRefusal:
            for named in cls.__subclasses__():
                if errno in named.errnos:
                    return super().__new__(named, call, subject, errno)
        return super().__new__(cls, call, subject, errno)

    def __init__(
        self,
        call: str,
        subject: str,
        errno: int,
        *,
        kind: Kind = Kind.OTHER,
        why: str = "",
        do: str = "",
        cause: BaseException | None = None,
    ) -> None:
        super().__init__(subject, why=why, do=do, cause=cause)
        if self.errnos and errno not in self.errnos:
            raise ValueError(f"{type(self).__name__} is not the name of {errno_name(errno)}")
        self.args = (call, subject, errno)
        self.call = call
        self.errno = errno
        self.kind = kind
        self.stands_for = table_entry(errno, kind)
        self.code, self.name, self.text = self.stands_for.code, self.stands_for.name, self.stands_for.text

    @classmethod
    def from_os(cls, call: str, subject: str, error: OSError, kind: Kind = Kind.OTHER) -> "KernelRefusal":
        """Convert an OSError. One without an errno becomes EIO."""
        return cls(call, subject, error.errno or errnos.EIO, kind=kind, cause=None)

    def head(self) -> str:
        """Return the call, its target and the errno."""
        return f"{self.call} {shown(self.subject, 200)}: {errno_text(self.errno)}"


class Pinned(KernelRefusal):
    """EBUSY: the kernel still holds a reference. The operation stays queued, and is retried when that is dropped."""

    errnos = (errnos.EBUSY,)


class AlreadyThere(KernelRefusal):
    """EEXIST: it exists, or its number or address is already in use."""

    errnos = (errnos.EEXIST,)


class NotThere(KernelRefusal):
    """ENOENT: it does not exist, or something that it needs does not."""

    errnos = (errnos.ENOENT,)


class NotEmpty(KernelRefusal):
    """ENOTEMPTY: a cluster still has nodes or regions, or a region still has member entries."""

    errnos = (errnos.ENOTEMPTY,)


class NotAllowed(KernelRefusal):
    """EPERM, EACCES, EROFS: not permitted, or not supported by this kernel (symlinks in a stock kernel's region)."""

    errnos = (errnos.EPERM, errnos.EACCES, errnos.EROFS)


class NoRoom(KernelRefusal):
    """ENOSPC: when creating a cluster, the kernel already has another one."""

    errnos = (errnos.ENOSPC,)


class NameTooLong(KernelRefusal):
    """ENAMETOOLONG: more than 64 bytes for a node, 32 for a region."""

    errnos = (errnos.ENAMETOOLONG,)


class BadValue(KernelRefusal):
    """EINVAL, ERANGE: an attribute does not accept this value, or not yet."""

    errnos = (errnos.EINVAL, errnos.ERANGE)
