"""What clients and the kernel report about a filesystem, and how clients are answered. Both drivers use this."""

from enum import Enum, auto

from libo2cb.engine.advice import about_fencing
from libo2cb.events import Event, log
from ocfs2_controld.core.actions import Answer
from ocfs2_controld.core.filesystem import Local, Role, Usage
from ocfs2_controld.core.step import Step
from protocol.frozen import frozen

ALREADY = 114
"""EALREADY: joined already, go on and mount. Said as a number since real clients compare it with 114."""
MAX_FILESYSTEMS = 1024
"""Filesystems that this node may use at once; what was found in the kernel at start is kept in any case."""
MAX_SERVICES = 1024
"""Services (mounts, tools, holders) that one filesystem may have on this node at once."""


class MountEvent(Enum):
    """What happens to a filesystem on this node."""

    MOUNT = auto()  # a client asks to mount it, or to hold it
    JOINED = auto()  # the FINISH of a START that our kernel has made
    REFUSED = auto()  # the join was undone, or cannot be begun
    WITHDRAWN = auto()  # our withdrawal was in time
    DEADLINE = auto()  # the MOUNT has waited too long
    CLIENT_GONE = auto()  # the client ended, or its answer could not be delivered
    RESULT_OK = auto()  # MRESULT 0
    RESULT_FAILED = auto()  # MRESULT with an error
    UNMOUNT = auto()  # a client says that a service ends
    MOUNT_SEEN = auto()  # the mount table shows it
    MOUNT_GONE = auto()  # the mount table showed it and does no more
    HOLDER_GONE = auto()  # a tool's process has ended
    FREE = auto()  # nobody uses the device
    BUSY = auto()  # somebody does
    LEFT = auto()  # our leave was delivered, and our links and region are gone
    ADOPTED = auto()  # found in the kernel at start


@frozen
class Details:
    """What comes with a happening.

    Attributes:
        connection: the client that it comes from, or 0.
        service: the service that it names.
        code: errno of REFUSED or RESULT_FAILED.
        text: sentence of REFUSED, BUSY.
        device: device of a MOUNT.
        path: the same, as typed.
        label: the volume's label.
        cluster: the one that it belongs to.
    """

    connection: int = 0
    service: str = ""
    code: int = 0
    text: str = ""
    device: str = ""
    path: str = ""
    label: str = ""
    cluster: str = ""


NO_DETAILS = Details()


# What the rules share.


def set_usage(s: Step, fs: str, usage: Usage) -> Local:
    """Another usage from now on; the filesystem, to be changed further."""
    local = s.local(fs)
    local.usage, local.since = usage, s.now
    return local


def defer_answer(s: Step, fs: str, d: Details) -> None:
    """Let a MOUNT's client wait for its answer."""
    if (session := s.session(d.connection)) is not None:
        session.role, session.fs, session.service, session.since = Role.WAITING, fs, d.service, s.now


def answer_mount(s: Step, fs: str, client: int | None, code: int, text: str, *, role: Role = Role.FREE) -> None:
    """Answer a MOUNT, if its client is still there."""
    session = None if client is None else s.session(client)
    if client is None or session is None:
        return
    session.role, session.since = role, s.now
    s.do(Answer(client, code, text), log(Event.MOUNT_ANSWERED, fs=fs, code=code, cause=text, service=session.service))


def answer_unmount(s: Step, fs: str, d: Details, code: int, text: str) -> None:
    """Answer an UNMOUNT."""
    if d.connection:
        s.do(
            Answer(d.connection, code, text),
            log(Event.UNMOUNT_ANSWERED, fs=fs, code=code, cause=text, service=d.service),
        )


def with_warning(s: Step, text: str) -> str:
    """What every mounter should know beforehand."""
    warning = about_fencing(s.state.settings.fencing.name.lower())
    return f"{text}; {warning}" if warning else text
