"""Words for a person: names that may hold any bytes, and errnos with their meaning."""

import errno as errnos
import os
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
    """The text on one line: newlines, tabs and their like become one blank, other control characters are escaped."""
    return "".join(c if c.isprintable() or c == " " else shown(c) for c in " ".join(text.split()))


def shown(name: str, limit: int = 80) -> str:
    r"""A name as it may stand in a sentence: unprintable characters and stray bytes as \xNN, cut beyond limit."""
    escaped = "".join(
        c
        if c.isprintable()
        else f"\\x{ord(c) - 0xDC00:02x}"  # a byte that is no UTF-8, kept by surrogateescape
        if "\udc80" <= c <= "\udcff"
        else c.encode("unicode_escape").decode("ascii")
        for c in name[: limit + 1]
    )
    return escaped if len(name) <= limit else escaped[: limit - 3] + "..."


def unseen(text: str, *, lines: bool = False) -> str:
    """The first character that nobody sees in a text and nobody means, in words; empty when there is none.

    A blank of another kind is meant inside of a text, as before a colon in French, and not at its ends. A joiner is
    meant behind a letter of a script that has them, as Persian.

    Args:
        text: the text.
        lines: it may have several lines, and tabs, as a script has.
    """
    hidden = {"Cf"} if lines else {"Cf", "Cc"}
    pairs = zip(f" {text}", text, strict=False)
    found = [c for before, c in pairs if unicodedata.category(c) in hidden and (c not in _JOINERS or before.isascii())]
    found += [c for c in (text[:1], text[-1:]) if c not in {"", " "} and unicodedata.category(c) == "Zs"]
    return _named(found[0]) if found else ""


def _named(character: str) -> str:
    return f"U+{ord(character):04X} ({unicodedata.name(character, 'a control character').lower()})"


def errno_name(errno: int) -> str:
    """The errno's name: "EBUSY" for 16; "errno 4711" for a number that has no name."""
    return errnos.errorcode.get(errno, f"errno {errno}")


def errno_words(errno: int) -> str:
    """Name and meaning: "EBUSY (Device or resource busy)" for 16."""
    return f"{errno_name(errno)} ({os.strerror(errno)})"


def shortage(errno: int | None) -> str:
    """What to do where this process or machine is short of something, whomever it speaks to; "" for other errnos."""
    return _SHORTAGES.get(errno or 0, "")


def os_words(error: OSError) -> str:
    """What the system says, and what to do where it is short of something: for a connection that was not made."""
    return "; ".join(filter(None, (error.strerror or str(error), shortage(error.errno))))


def switch_off(name: str, *, unseen: bool, by: str = "", start: str = "") -> str:
    """What an operator does about a node that has to be off, with the command to type.

    Args:
        name: the node's.
        unseen: nobody has seen it, so it may be well, and without the daemon.
        by: the command that switches it off, and answers when it is off; empty where nobody knows one.
        start: the command that starts its daemon, likewise.
    """
    power = f"switch {name} off:  {by}" if by else f"switch {name} off, be sure that it is off"
    off = f"{power}, then:  ocfs2_ctl fence ack {shlex.quote(name)}"
    here = f"start ocfs2_controld on {name}{f':  {start}' if start else ''}"
    return f"{here}; or {off}" if unseen else off
