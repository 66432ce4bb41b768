"""The o2cb error table as exceptions, and the one-line message for a chain of them.

Codes and texts are those of com_err's table "o2cb", base -1485349888. Tools print the texts, and some clients send the
codes as the number in their MRESULT. Import from libo2cb.errors.
"""

import errno as errnos
import os
from collections.abc import Iterator

from libo2cb.wording import errno_text, one_line, shown

BASE = -1485349888
"""Code of the first entry of the table "o2cb"."""

O2DLM_BASE = -1485330944
"""Code of the first entry of the table "o2dlm"; fsck, tunefs and mkfs send such codes in an MRESULT."""

COM_ERR_TABLE = 256
"""Number of codes in one com_err table."""

_TABLE: dict[int, "type[O2cbError]"] = {}


class O2cbError(Exception):
    """An entry of the o2cb error table, with its context.

    Args:
        subject: what the error is about: "node n3".
        says: what is wrong, as the subject's predicate: "cannot be removed yet". Default: the table's text.
        why: the reason, as a clause: "filesystem A1B2 still links it".
        do: the remedy, as an imperative clause: "unmount it first".
        cause: the underlying error, if `raise ... from` is not used. `sentence` follows `__cause__`.

    Attributes:
        code: the com_err code.
        name: its name, "O2CB_ET_...".
    """

    code: int = BASE + 4
    name: str = "O2CB_ET_INTERNAL_FAILURE"
    text: str = "Internal logic failure"

    def __init_subclass__(cls, *, number: int | None = None, name: str = "", text: str = "") -> None:
        """Register a subclass that has a number; one without inherits its parent's entry."""
        super().__init_subclass__()
        if number is not None:
            cls.code, cls.name, cls.text = BASE + number, f"O2CB_ET_{name}", text
            _TABLE[cls.code] = cls

    def __init__(
        self, subject: str = "", *, says: str = "", why: str = "", do: str = "", cause: BaseException | None = None
    ) -> None:
        super().__init__(subject)
        self.subject = subject
        self.says = says
        self.why = why
        self.do = do
        if cause is not None:
            self.__cause__ = cause

    def head(self) -> str:
        """Return subject and predicate, without reason and remedy."""
        if self.says:
            return f"{self.subject} {self.says}".strip()
        if not self.subject:
            return self.text.rstrip(".")
        text = self.text.rstrip(".")
        return f"{self.subject}: {text if text[1:2] == '/' else text[:1].lower() + text[1:]}"

    def sentence(self) -> str:
        """Return one line, without a newline: what failed, the chain of causes, and what to do."""
        reasons: list[str] = []
        advice: list[str] = []
        for error in _chain(self):
            if isinstance(error, O2cbError):
                clauses = [error.why] if error is self else [error.head(), error.why]
                advice.append(error.do)
            else:
                clauses = [_foreign(error, self.head())]
            reasons.extend(clauses)
        tail = "; ".join(dict.fromkeys(c for c in [*reasons, *advice] if c))
        return one_line(f"{self.head()}: {tail}" if tail else self.head())

    def __str__(self) -> str:
        return self.sentence()


def _chain(error: BaseException) -> Iterator[BaseException]:
    """Yield the error and its causes, outermost first, stopping at a cycle."""
    seen: set[int] = set()
    at: BaseException | None = error
    while at is not None and id(at) not in seen:
        seen.add(id(at))
        yield at
        at = at.__cause__


def _foreign(error: BaseException, told: str) -> str:
    """Describe a non-o2cb exception, without Python's decoration or any file name that is already in `told`."""
    if isinstance(error, OSError) and error.errno is not None:
        names = [shown(n) for n in map(_name_text, (error.filename, error.filename2)) if n and shown(n) not in told]
        description = errno_text(error.errno)
        return f"{' -> '.join(names)}: {description}" if names else description
    return str(error) or type(error).__name__


def _name_text(name: object) -> str:
    return os.fsdecode(name) if isinstance(name, bytes) else "" if name is None else str(name)


class InvalidClusterName(O2cbError, number=0, name="INVALID_CLUSTER_NAME", text="Cluster name is invalid"):
    """The cluster name is unusable, or belongs to another cluster."""


class NoMemory(O2cbError, number=1, name="NO_MEMORY", text="Memory allocation failed"):
    """ENOMEM."""


class IoError(O2cbError, number=2, name="IO", text="I/O error on channel"):
    """Reading or writing a connection, device or attribute failed."""


class ServiceUnavailable(O2cbError, number=3, name="SERVICE_UNAVAILABLE", text="Unable to access cluster service"):
    """A daemon is not running, or a kernel pseudo-filesystem is missing."""


class InternalFailure(O2cbError, number=4, name="INTERNAL_FAILURE", text="Internal logic failure"):
    """An unexpected error."""


class PermissionDenied(
    O2cbError, number=5, name="PERMISSION_DENIED", text="Insufficient permissions to access cluster service"
):
    """EACCES, EPERM or EROFS; or the peer of a socket is not root."""


class ClusterExists(O2cbError, number=6, name="CLUSTER_EXISTS", text="Cluster already exists"):
    """A cluster of this name exists."""


class NodeExists(O2cbError, number=7, name="NODE_EXISTS", text="Node already exists"):
    """A node of this name, or its link, exists."""


class RegionExists(O2cbError, number=8, name="REGION_EXISTS", text="Heartbeat region already exists"):
    """A region of this name exists."""


class RegionInUse(O2cbError, number=9, name="REGION_IN_USE", text="Heartbeat region in use"):
    """A region still has links, or a region still links the node."""


class InvalidBlockSize(O2cbError, number=10, name="INVALID_BLOCK_SIZE", text="Block size is invalid"):
    """A block size that OCFS2 does not support."""


class InvalidBlockCount(O2cbError, number=11, name="INVALID_BLOCK_COUNT", text="Block count is invalid"):
    """A block count that is invalid for a region."""


class HostnameUnknown(O2cbError, number=12, name="HOSTNAME_UNKNOWN", text="Could not determine local host name"):
    """This node does not know its own name."""


class ConfigurationError(O2cbError, number=13, name="CONFIGURATION_ERROR", text="Configuration error discovered"):
    """A setting is invalid, or a daemon refuses a request because of a setting."""


class InvalidNodeNum(O2cbError, number=14, name="INVALID_NODE_NUM", text="Node number is invalid"):
    """A node number outside o2cb's range."""


class ModuleNotLoaded(O2cbError, number=15, name="MODULE_NOT_LOADED", text="Node manager kernel module is not loaded"):
    """ocfs2_nodemanager is missing."""


class BadSem(O2cbError, number=16, name="BAD_SEM", text="Could not access heartbeat region semaphore set"):
    """The reference count of a region cannot be used."""


class NoSem(O2cbError, number=17, name="NO_SEM", text="Region semaphore set destroyed"):
    """The reference count of a region was removed while in use."""


class BadVersion(O2cbError, number=18, name="BAD_VERSION", text="Revision of OCFS2-Tools is out of date."):
    """The kernel's interface is newer than this library supports."""


class InvalidStackName(O2cbError, number=19, name="INVALID_STACK_NAME", text="Cluster stack is invalid"):
    """A cluster stack that does not exist, or is not the running one."""


class UnknownRegion(O2cbError, number=20, name="UNKNOWN_REGION", text="Heartbeat region could not be found"):
    """No such region."""


class InvalidHeartbeatMode(O2cbError, number=21, name="INVALID_HEARTBEAT_MODE", text="Heartbeat mode is invalid"):
    """The mode is neither local nor global, or is not the running one."""


def from_code(code: int) -> type[O2cbError]:
    """Return the exception class for a code.

    Raises:
        ValueError: the code is not in the table.
    """
    try:
        return _TABLE[code]
    except KeyError:
        raise ValueError(f"{code} is not in the o2cb error table ({BASE} to {max(_TABLE)})") from None


def describe_code(code: int) -> str:
    """Describe the number in an MRESULT or STATUS: 0, an errno, or a com_err code of the o2cb or o2dlm table."""
    if code == 0:
        return "success"
    if code in _TABLE:
        return _TABLE[code].text.rstrip(".")
    if O2DLM_BASE <= code < O2DLM_BASE + COM_ERR_TABLE:
        return f"o2dlm error {code - O2DLM_BASE}"
    return errno_text(code) if code in errnos.errorcode else f"error {code}"
