"""Reads the files of other programs, such as fstab and those in /etc/default, as these programs do.

systemd's EnvironmentFile= and the shell agree on simple lines only, so each has its own reader. Both take linear time.
"""

import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.config.reading import read_bytes, refuse

MAX_BYTES: Final = 1 << 20
"""For scale: Debian's lvm.conf, with all its comments, has 110 KB."""

_QUOTED: Final = r"""'[^']*+'|"(?:[^"\\]|\\.)*\""""
_SYSTEMD_LINE: Final = re.compile(
    rf"""[#;][^\n\r]*+
    | (?P<name>[^\s=][^=\n\r]*+) (?: = (?P<quoted>(?:[ \t]*+(?:{_QUOTED}))*) (?P<bare>(?:[^\n\r\\]|\\.)*) )?""",
    re.VERBOSE | re.DOTALL,
)
_SHELL_TOKEN: Final = re.compile(
    rf"""\#[^\n]*+ | (?P<end>[\n;]) | \\\n | (?P<word>(?:[^ \t\n;'"\\]|\\.|{_QUOTED})+) | (?P<unclosed>['"])""",
    re.VERBOSE | re.DOTALL,
)
_PIECE: Final = re.compile(rf"{_QUOTED}|\\.", re.DOTALL)
_NAME: Final = re.compile(r"[A-Za-z_]\w*", re.ASCII)


class Assignment(NamedTuple):
    """A variable in an environment file.

    Attributes:
        value: as its author means it.
        line: the number of its first line.
        span: where the whole assignment is in the text.
        ignored: systemd skips it, because it begins with `export`.
        commented: a comment follows, which systemd makes part of the value.
    """

    name: str
    value: str
    line: int
    span: tuple[int, int]
    ignored: bool = False
    commented: bool = False


def read(path: Path) -> str:
    """The text of a file; empty if it does not exist.

    Raises:
        ConfigError: it cannot be read, is too large, or is UTF-16, which none of these programs reads.
    """
    raw = read_bytes(path, MAX_BYTES) if os.path.lexists(path) else b""
    if b"\0" in raw:
        refuse(path, "is UTF-16, or not text at all: save it as UTF-8")
    return raw.decode("utf-8", "surrogateescape")


def systemd_assignments(text: str) -> Iterator[Assignment]:
    """The assignments of a file that is named in EnvironmentFile=, in order. See systemd.exec(5)."""
    number, counted = 1, 0
    for line in _SYSTEMD_LINE.finditer(text):
        number, counted = number + text.count("\n", counted, line.start()), line.start()
        if line["bare"] is None:
            continue
        *before, name = line["name"].split()
        if before in ([], ["export"]) and _NAME.fullmatch(name):
            bare, *comment = re.split(r"[ \t]#", line["bare"], maxsplit=1)
            quoted = "".join(map(_unquoted, _PIECE.finditer(line["quoted"])))
            value = quoted + re.sub(r"(?s)\\.", _unquoted, bare.strip(" \t"))
            yield Assignment(name, value, number, line.span(), bool(before), bool(comment))


def systemd_values(assignments: Iterable[Assignment]) -> dict[str, Assignment]:
    """By name, the assignment that is in force."""
    return {each.name: each for each in assignments if not each.ignored}


def shell_values(text: str) -> dict[str, str]:
    """The variables after a shell has sourced a file. Commands, conditions and expansions are not evaluated."""
    values: dict[str, str] = {}
    words: list[str] = []
    for token in _SHELL_TOKEN.finditer(f"{text}\n"):
        if token["unclosed"]:
            break
        if token["word"]:
            words.append(token["word"])
        elif token["end"]:
            exported = words[:1] in (["export"], ["readonly"])
            pairs = [word.partition("=") for word in words[exported:]]
            if words[:1] == ["unset"]:
                for name in words[1:]:
                    values.pop(name, None)
            elif exported or all(equals and _NAME.fullmatch(name) for name, equals, _ in pairs):
                values |= {name: _PIECE.sub(_unquoted, value) for name, equals, value in pairs if equals}
            words = []
    return values


def _unquoted(piece: re.Match[str]) -> str:
    """A string without its quotes, or an escaped character. An escaped newline only continues the line."""
    text = piece[0]
    if text[0] == "\\":
        return text[1].strip("\n")
    if text[0] == "'":
        return text[1:-1]
    return re.sub(r"""\\([$`"\\\n])""", lambda escape: escape[1].strip("\n"), text[1:-1])
