"""What clients and the kernel report about a filesystem, and how clients are answered. Both drivers use this."""

from libo2cb.engine.advice import fencing_warnings
from libo2cb.events import Event, log
from ocfs2_controld.core.actions import Answer
from ocfs2_controld.core.filesystem import Details, Local, Role, Usage
from ocfs2_controld.core.step import Step

ALREADY = 114
"""EALREADY: this node is already a member, so go ahead and mount. A literal, because real clients compare with 114."""
MAX_FILESYSTEMS = 1024
"""Limit on the filesystems that this node uses at once. Those found in the kernel at startup are always kept."""
MAX_SERVICES = 1024
"""Limit on the services (mounts, tools, manual references) of one filesystem on this node."""


# Helpers for both drivers.


def set_usage(s: Step, fs: str, usage: Usage) -> Local:
    """Set a filesystem's usage, and return the filesystem for further changes."""
    local = s.local(fs)
    local.usage, local.since = usage, s.now
    return local


def defer_answer(s: Step, fs: str, d: Details) -> None:
    """Let a MOUNT's client wait for its answer."""
    if (session := s.session(d.connection)) is not None:
        session.role, session.fs, session.service, session.since = Role.WAITING, fs, d.service, s.now
        session.device = d.device


def answer_mount(s: Step, fs: str, client: int | None, code: int, text: str, *, role: Role = Role.FREE) -> None:
    """Answer a MOUNT, if its client is still connected."""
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
    """Append the fencing warning, if any, that every mounter should see."""
    warning = fencing_warnings(s.state.settings.fencing.value)
    return f"{text}; {warning}" if warning else text
