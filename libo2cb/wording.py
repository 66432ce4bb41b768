"""Helpers for human-readable messages: names that may contain any bytes, and errnos with their meaning."""

import errno as errnos
import os
import re
import shlex
import unicodedata
from typing import Final

_SHORTAGES: Final = {
    errnos.EMFILE: "let this process open more files: LimitNOFILE= in its unit, ulimit -n in a shell",
    errnos.ENFILE: "let this machine open more files: sysctl fs.file-max",
    errnos.ENOMEM: "free memory on this machine",
    errnos.ENOBUFS: "free memory on this machine",
}

_JOINERS: Final = "\u200c\u200d"


def one_line(text: str) -> str:
    """Return the text on one line: breaks and tabs become one space, and other control characters are escaped.

    A run of plain spaces stays, because it may be part of a path in a command that the reader will paste.
    """
    joined = re.sub(r"\s+", lambda run: " " if run[0].strip(" ") else run[0], text.strip())
    return "".join(c if c.isprintable() else shown(c) for c in joined)


def shown(name: str, limit: int = 80) -> str:
    r"""Format a name for a message: escape unprintable characters and invalid bytes as \xNN, and truncate to limit."""
    if len(name) <= limit and name.isprintable():
        return name
    escaped = "".join(
        c
        if c.isprintable()
        else f"\\x{ord(c) - 0xDC00:02x}"  # an invalid UTF-8 byte, kept by surrogateescape
        if "\udc80" <= c <= "\udcff"
        else c.encode("unicode_escape").decode("ascii")
        for c in name[: limit + 1]
    )
    return escaped if len(name) <= limit else escaped[: limit - 3] + "..."


def describe_invisible(text: str, *, lines: bool = False) -> str:
    """Describe the first invisible character that is probably unintended; return "" if there is none.

    A non-ASCII space is accepted inside the text, as before a colon in French, but not at either end. A joiner is
    accepted after a non-ASCII character, because scripts such as Persian use them.

    Args:
        lines: allow control characters such as newlines and tabs, as in a shell script.
    """
    hidden = {"Cf"} if lines else {"Cf", "Cc"}
    pairs = zip(f" {text}", text, strict=False)
    found = [c for before, c in pairs if unicodedata.category(c) in hidden and (c not in _JOINERS or before.isascii())]
    found += [c for c in (text[:1], text[-1:]) if c not in {"", " "} and unicodedata.category(c) == "Zs"]
    return _named(found[0]) if found else ""


def _named(character: str) -> str:
    return f"U+{ord(character):04X} ({unicodedata.name(character, 'a control character').lower()})"


def errno_name(errno: int) -> str:
    """Return the errno's name, such as "EBUSY" for 16, or "errno 4711" if it has none."""
    return errnos.errorcode.get(errno, f"errno {errno}")


def errno_text(errno: int) -> str:
    """Return the errno's name and meaning, such as "EBUSY (Device or resource busy)" for 16."""
    return f"{errno_name(errno)} ({os.strerror(errno)})"


def shortage(errno: int | None) -> str:
    """Return the remedy if the errno means that this process or machine has run out of a resource; otherwise ""."""
    return _SHORTAGES.get(errno or 0, "")


def os_error_text(error: OSError) -> str:
    """Describe a failed connection: the system's message, plus the remedy if a resource has run out."""
    return "; ".join(filter(None, (error.strerror or str(error), shortage(error.errno))))


def switch_off(name: str, *, unseen: bool, by: str = "", start: str = "") -> str:
    """Return instructions, with commands, for an operator who has to fence a node manually.

    Args:
        unseen: the node has not been seen since startup, so it may be healthy and just not running the daemon.
        by: a command that powers it off and returns once it is off; empty if unknown.
        start: a command that starts its daemon; empty if unknown.
    """
    power = f"power {name} off:  {by}" if by else f"power {name} off, make sure that it is off"
    off = f"{power}, then:  ocfs2_ctl fence ack {shlex.quote(name)}"
    # A daemon that hangs, or that has ignored its expulsion, is unseen although it runs.
    here = f"start ocfs2_controld on {name}:  {start}" if start else f"start or restart ocfs2_controld on {name}"
    return f"{here}; or {off}" if unseen else off


def check_volume(device: str = "", node: str = "") -> str:
    """Return the remedy for a volume of this cluster that may be damaged. `device` is its path on `node`."""
    command = f"ocfs2_ctl fsck {shlex.quote(device or 'DEVICE')}"
    return f"unmount it on all nodes with systemctl stop, then{f' on {node}' if node else ''}: {command}"
