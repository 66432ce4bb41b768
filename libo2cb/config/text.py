"""Decodes and normalizes a configuration file so that it reads as it looks in an editor, and locates its keys."""

import json
import re
import tomllib
import unicodedata
from collections.abc import Iterator
from typing import Any, Final, TypeAlias

Key: TypeAlias = tuple[str | int, ...]

MAX_DEPTH: Final = 16
"""Maximum nesting of brackets, and maximum number of dots in a key. A configuration needs four of either."""
MAX_WORD: Final = 1000
"""Maximum length of a number or an unquoted key, in characters."""
MAX_LINES: Final = 1 << 16
MAX_ENTRIES: Final = 12_000
"""Maximum number of keys, tables and list items. 128 nodes with three fence devices each have about 5,000."""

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
_NUMBER: Final = re.compile(r"(=[ \t]*+)([+-]?(?:\d|inf|nan)[\w.+-]*+)")
_TOKEN: Final = re.compile(r"(?P<word>[\w+-]+)|[\[\]{}=,.]|\n\s*")


def decode(raw: bytes) -> str:
    """Decode UTF-8, or UTF-16 as Windows editors write it. Invalid UTF-8 bytes are kept through surrogateescape.

    Raises:
        UnicodeDecodeError: it is truncated UTF-16.
    """
    # Like JSON, TOML starts with ASCII, so the zero bytes reveal the encoding.
    return raw.decode(json.detect_encoding(raw), "surrogateescape")


def plain(text: str) -> str:
    """Normalize line endings to newlines and, outside quotes and comments, all Unicode spaces to plain spaces.

    Zero-width characters there, such as a byte-order mark in the middle of the file, are removed.

    If the file has ordinary line endings, a rare one inside quotes or a comment stays an ordinary character, as in
    TOML: the ellipsis in "wait ... then" becomes U+0085 when text passes through the wrong character set.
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
    """Map each key of a valid TOML text, however it is spelled, to the 1-based line on which its value starts."""
    found: dict[Key, int] = {}
    for key, line in key_lines(text):
        found.setdefault(key, line)
    return found


def key_lines(text: str) -> Iterator[tuple[Key, int]]:
    """Yield each key with its line, in text order, including duplicates."""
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
            if keys[-1][-1] == 0:  # [[a.b]]: another table in an array
                keys.pop()
                last[keys[-1]] = last.get(keys[-1], -1) + 1
            keys = [*_numbered(keys, last)]
        for key in keys:
            yield key if is_head else (*table, *key), line
        if is_head:
            table = keys[-1]


def _numbered(head: list[Key], last: dict[Key, int]) -> Iterator[Key]:
    """Yield the keys of a table header, adding the index of the latest table after each array of tables."""
    whole: Key = ()
    for key in head:
        whole = (*whole, key[-1])
        yield whole
        if key in last:
            whole = (*whole, last[key])
            yield whole


def _keys(data: Any, above: Key = ()) -> Iterator[Key]:
    """Yield all keys in a value, parents before children."""
    pairs = data.items() if isinstance(data, dict) else enumerate(data) if isinstance(data, list) else ()
    for key, value in pairs:
        yield (*above, key)
        yield from _keys(value, (*above, key))


def statements(text: str) -> Iterator[tuple[int, str]]:
    """Yield each statement with its first line number: a table header, or a key and its possibly multi-line value."""
    begin, line, depth = 0, 1, 0
    for part in _PART.finditer(text):
        if part.lastgroup == "bracket":
            depth += 1 if part[0] in "[{" else -1
        elif part.lastgroup == "end" and depth <= 0:
            yield line, text[begin : part.start()]
            line += text.count("\n", begin, part.end())
            begin = part.end()
    yield line, text[begin:]


def without_comments(text: str) -> str:
    """Return the text without its comments."""
    return _PART.sub(lambda part: "" if part["comment"] else part[0], text)


def with_numbers_quoted(text: str) -> str:
    """Return valid TOML in which each number that is the value of a key is a string, spelled as it was typed."""
    pieces, end = [], 0
    for part in (*(it for it in _PART.finditer(text) if it["comment"] or it["string"]), None):
        pieces += [_NUMBER.sub(r'\1"\2"', text[end : part.start() if part else None]), part[0] if part else ""]
        end = part.end() if part else end
    return "".join(pieces)


def stray_byte(text: str) -> int | None:
    """Return the 1-based line of the first invalid UTF-8 byte outside comments, or None."""
    for part in _PART.finditer(text) if _STRAY.search(text) else ():
        if part.lastgroup in {"string", "strange"} and _STRAY.search(part[0]):
            return text.count("\n", 0, part.start()) + 1
    return None


def exceeded_limit(text: str) -> tuple[str, int] | None:
    """Return the first limit that the text exceeds and the 1-based line, or None.

    The TOML parser raises RecursionError on deep nesting and ValueError on a long number, and takes quadratic time in
    the number of dots in a key.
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
            what = f"has more than {MAX_DEPTH} nested brackets"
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
    """Return the 1-based line of the first unclosed quote, or None."""
    for part in _PART.finditer(text):
        if part.lastgroup == "string" and not any(part[end] for end in ("end1", "end2", "end3", "end4")):
            return text.count("\n", 0, part.start()) + 1
    return None
