"""A configuration file as people save it, read as the text that they see; and where in it each key stands."""

import codecs
import json
import re
import tomllib
import unicodedata
from collections.abc import Iterator
from typing import Any, Final, TypeAlias

Key: TypeAlias = tuple[str | int, ...]

MAX_DEPTH: Final = 16
"""Brackets within each other, and dots in one key. A configuration needs four of either."""
MAX_WORD: Final = 1000
"""Characters of a number, or of a key without quotes."""
MAX_LINES: Final = 1 << 16
MAX_ENTRIES: Final = 12_000
"""Keys, tables and items of lists. 128 nodes with three fence devices each have about 5,000."""

_LINE_ENDS: Final = re.compile("\r\n?")
_RARE_LINE_ENDS: Final = "\u0085\u2028\u2029"
_STRAY: Final = re.compile("[\udc80-\udcff]")
_PART: Final = re.compile(
    r"""
    (?P<comment> \#[^\n]*)
    | (?P<string> "{3} (?:\\.|[^\\])*? (?:(?P<end1>"{3,5})|\Z)
                | '{3} .*? (?:(?P<end2>'{3,5})|\Z)
                | " (?:\\[^\n]|[^"\\\n])* (?P<end3>")?
                | ' [^'\n]* (?P<end4>')? )
    | (?P<bracket> [\[\]{}])
    | (?P<end> \n)
    | (?P<strange> [^\x00-\x7f])
    """,
    re.VERBOSE | re.DOTALL,
)
_TOKEN: Final = re.compile(r"(?P<word>[\w+-]+)|[\[\]{}=,.]|\n\s*")


def decode(raw: bytes) -> str:
    """The text of a file in UTF-8, or in UTF-16 as editors on Windows write it. Stray bytes stay, by surrogateescape.

    Raises:
        UnicodeDecodeError: it is UTF-16 that breaks off.
    """
    encoding = json.detect_encoding(raw)  # TOML begins with ASCII as JSON does, so its zeros tell
    if encoding.startswith("utf-8"):
        return raw.removeprefix(codecs.BOM_UTF8).decode("utf-8", "surrogateescape")
    return raw.decode(encoding)


def plain(text: str) -> str:
    """The text as it looks: line ends are newlines, and outside of quotes and comments blanks of all kinds are blanks.

    What has no width there, such as a byte-order mark in the middle, is left out.

    Where lines end as usual, a rare line end within quotes or a comment is a character like others, as TOML has it: the
    dots of "wait ... then" become U+0085 when a text goes through the wrong character set.
    """
    text = _LINE_ENDS.sub("\n", text)
    if "\n" not in text:
        text = text.translate(dict.fromkeys(map(ord, _RARE_LINE_ENDS), "\n"))

    def looks(part: re.Match[str]) -> str:
        if part.lastgroup != "strange":
            return part[0]
        if part[0] in _RARE_LINE_ENDS:
            return "\n"
        return {"Zs": " ", "Cf": ""}.get(unicodedata.category(part[0]), part[0])

    return text if text.isascii() else _PART.sub(looks, text)


def lines_of(text: str) -> dict[Key, int]:
    """The line, from 1, on which each key's value begins, of a text that TOML can read, however the key is spelled."""
    found: dict[Key, int] = {}
    for key, line in places(text):
        found.setdefault(key, line)
    return found


def places(text: str) -> Iterator[tuple[Key, int]]:
    """Each key with its line, in the order of the text, also where one stands twice."""
    table: Key = ()
    last: dict[Key, int] = {}
    for line, statement in statements(text):
        if statement.lstrip()[:1] in {"", "#"}:
            continue
        try:
            keys = [*_keys(tomllib.loads(statement))]
        except tomllib.TOMLDecodeError:
            continue
        is_head = statement.lstrip().startswith("[")
        if is_head:
            if keys[-1][-1] == 0:  # [[a.b]]: one more table of a list
                keys.pop()
                last[keys[-1]] = last.get(keys[-1], -1) + 1
            keys = [*_numbered(keys, last)]
        for key in keys:
            yield key if is_head else (*table, *key), line
        if is_head:
            table = keys[-1]


def _numbered(head: list[Key], last: dict[Key, int]) -> Iterator[Key]:
    """The keys of a table's head, with the number of its last table behind each list of tables."""
    whole: Key = ()
    for key in head:
        whole = (*whole, key[-1])
        yield whole
        if key in last:
            whole = (*whole, last[key])
            yield whole


def _keys(data: Any, above: Key = ()) -> Iterator[Key]:
    """All keys of a value, each before those below it."""
    pairs = data.items() if isinstance(data, dict) else enumerate(data) if isinstance(data, list) else ()
    for key, value in pairs:
        yield (*above, key)
        yield from _keys(value, (*above, key))


def statements(text: str) -> Iterator[tuple[int, str]]:
    """Each statement with its first line: a table's head, or a key with its value, which may take several lines."""
    begin, line, depth = 0, 1, 0
    for part in _PART.finditer(text):
        if part.lastgroup == "bracket":
            depth += 1 if part[0] in "[{" else -1
        elif part.lastgroup == "end" and depth <= 0:
            yield line, text[begin : part.start()]
            line += text.count("\n", begin, part.end())
            begin = part.end()
    yield line, text[begin:]


def stray_byte(text: str) -> int | None:
    """The line, from 1, of the first byte that is no UTF-8, unless it stands in a comment; None when there is none."""
    for part in _PART.finditer(text) if _STRAY.search(text) else ():
        if part.lastgroup in {"string", "strange"} and _STRAY.search(part[0]):
            return text.count("\n", 0, part.start()) + 1
    return None


def excess(text: str) -> tuple[str, int] | None:
    """What is beyond the limits, and its line from 1; None when nothing is.

    The TOML parser ends in a RecursionError for deep brackets and in a ValueError for a long number, and its time grows
    with the square of the dots in a key.
    """
    if text.count("\n") > MAX_LINES:
        return f"has more than {MAX_LINES} lines", MAX_LINES + 1
    bare = _PART.sub(lambda part: "\n" * part[0].count("\n") if part["comment"] or part["string"] else part[0], text)
    depth = dots = entries = 0
    for token in _TOKEN.finditer(bare):
        found = token[0]
        depth = max(0, depth + (found in "[{") - (found in "]}"))
        dots = dots + 1 if found == "." else dots if token["word"] else 0
        entries += found in "=,.[{"
        if depth > MAX_DEPTH:
            what = f"has more than {MAX_DEPTH} brackets within each other"
        elif dots > MAX_DEPTH:
            what = f"has a key with more than {MAX_DEPTH} dots"
        elif len(found) > MAX_WORD and token["word"]:
            what = f"has a number or key of more than {MAX_WORD} characters"
        elif entries > MAX_ENTRIES:
            what = f"has more than {MAX_ENTRIES} keys and values"
        else:
            continue
        return what, bare.count("\n", 0, token.start()) + 1
    return None


def open_quote(text: str) -> int | None:
    """The line, from 1, of the first quote that is never closed; None when all are."""
    for part in _PART.finditer(text):
        if part.lastgroup == "string" and not any(part[end] for end in ("end1", "end2", "end3", "end4")):
            return text.count("\n", 0, part.start()) + 1
    return None
