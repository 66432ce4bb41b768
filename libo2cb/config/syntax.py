"""Explains TOML syntax errors and suggests corrections.

Fixes for common typing mistakes are applied, one after another, to the line at which the parser stopped, until it
parses. The mistakes found are reported as the cause, and the resulting line as the suggestion.
"""

import re
import tomllib
import unicodedata
from collections.abc import Callable
from typing import Final

from libo2cb.config.text import key_lines, open_quote, statements
from libo2cb.wording import shown

_LINE: Final = 160
"""Maximum number of characters shown of a line."""
_MAX_LINE: Final = 1000
"""A longer line was not typed by hand, and is not corrected."""
_VALUE: Final = re.compile(r"(\s*[^\s=#][^=#]*=\s*)([^\s#](?:[^#]*[^\s#])?)(\s*(?:#.*)?)")
_NUMBER: Final = re.compile(r"0*(\d*)(?:[.,](\d{0,2}))?\s*(?:s|secs?|seconds?)?")
_STATEMENT: Final = re.compile(r"\s*(\[[\w.-]+\]|[\w.-]+\s*=)")
_WORDS: Final = re.compile(r"""[^\s,"'\[\]]+|"[^"]*"|'[^']*'""")


def _ascii_equivalent(character: str) -> str:
    """Return the ASCII equivalent of a typographic quote or dash, or of a fullwidth character."""
    name = unicodedata.name(character, "")
    if character.isascii():
        return character
    if "QUOTATION MARK" in name:
        return "'" if "SINGLE" in name else '"'
    same = "-" if unicodedata.category(character) == "Pd" else unicodedata.normalize("NFKC", character)
    return same if same.isascii() else character


def _in_ascii(line: str) -> str:
    return "".join(map(_ascii_equivalent, line))


def _comment(line: str) -> str:
    return re.sub(r"(^\s*|\s)(?://|;)\s*", r"\1# ", line, count=1)


def _head(line: str) -> str:
    return re.sub(r"^\s*\[*\s*([\w.-]+)\s*[\]:]*\s*$", r"[\1]", line)


def _equals(line: str) -> str:
    return line if "=" in line else re.sub(r"^(\s*[\w.-]+)(?:\s*:\s*|\s+)(?=\S)", r"\1 = ", line)


def _value(change: Callable[[str], str]) -> Callable[[str], str]:
    """Return a correction that applies `change` only to a line's value."""

    def corrected(line: str) -> str:
        found = _VALUE.fullmatch(line)
        return f"{found[1]}{change(found[2])}{found[3]}" if found else line

    return corrected


def _number(value: str) -> str:
    found = _NUMBER.fullmatch(value)
    if found is None or not (found[1] or found[2]):
        return value
    return f"{found[1] or 0}.{found[2]}" if found[2] else found[1]


def _list(value: str) -> str:
    if "," not in value and not value.startswith("["):
        return value
    words = [word if word[0] in "\"'" else f'"{word}"' for word in _WORDS.findall(value)]
    return f"[{', '.join(words)}]"


def _quoted(value: str) -> str:
    text = value.strip("\"'")
    if re.match(r"[.,]?\d", value):
        return value  # a malformed number, not a string
    return f"'{text}'" if "\\" in text else f'"{text}"'


_PARSER_MESSAGES: Final = {
    "Unclosed array": "a list is missing a comma or its closing ]",
    "Invalid statement": "expected [table], key = value or # comment",
    "Invalid value": "expected a value",
    "Expected newline or end of document after a statement": (
        "a line has one [table] or one key = value, and a number has only digits and a decimal point"
    ),
}

_CORRECTIONS: Final[tuple[tuple[str, Callable[[str], str]], ...]] = (
    ("it has typographic quotes or other non-ASCII punctuation", _in_ascii),
    ("a comment begins with #", _comment),
    ("a table name must be in brackets", _head),
    ("a key and its value must be separated by =", _equals),
    ("nothing may follow a value", _value(lambda value: value.rstrip(",;"))),
    ("a number has no unit, and uses a decimal point", _value(_number)),
    ("a list must be in brackets, with each string in quotes", _value(_list)),
    ("a string must have a quote at each end", _value(_quoted)),
)


def _parses(line: str) -> bool:
    try:
        tomllib.loads(line)
    except (tomllib.TOMLDecodeError, RecursionError):  # a correction may turn other characters into brackets
        return False
    return True


def _advice(line: str) -> str:
    """Return what is wrong with a line and its corrected form; empty if no correction makes it parse."""
    causes: list[str] = []
    if len(line) > _MAX_LINE:
        return ""
    for cause, correct in _CORRECTIONS:
        corrected = correct(line)
        if corrected != line:
            causes.append(cause)
            line = corrected
            if _parses(line):
                return f"{'; '.join(causes)}: write  {shown(line.strip(), _LINE)}"
    return ""


def diagnosis(message: str, text: str) -> tuple[str, int | None]:
    """Return an explanation with a suggested correction, and the line number.

    Args:
        message: the parser's error: "what (at line 3, column 5)" or "what (at end of document)".
        text: the parser's input.
    """
    found = re.fullmatch(r"(?P<what>.*) \(at (?:line (?P<line>\d+), column (?P<column>\d+)|end of document)\)", message)
    if found is None:
        return message, None
    what, lines = found["what"], text.split("\n")
    at = int(found["line"] or len(lines))
    if re.match(r"Illegal|Unterminated|Expected [\"']", what):
        at = open_quote(text) or at
    if "twice" in what or "overwrite" in what:
        return _describe_duplicate("\n".join(lines[:at])), at
    begin = [line for line, _ in statements("\n".join(lines[:at]))][-1]
    if begin == at - 1 and _STATEMENT.match(lines[at - 1]):
        at = begin  # the list on the previous line is not closed
    if begin == at and (advice := _advice(lines[at - 1])):
        return advice, at
    what = _PARSER_MESSAGES.get(what, what)
    where = f"at column {found['column']} of" if found["line"] else "at the end of"
    return f"{what}, {where}  {shown(lines[at - 1].strip(), _LINE)}", at


def _describe_duplicate(text: str) -> str:
    """Describe the duplicate key or table on the last line of the text, and how to fix it."""
    last = text.count("\n") + 1
    found = [*key_lines(text)]
    before = {key: line for key, line in reversed(found) if line < last}
    key = next((key for key, line in found if line == last and key in before), None)
    if key is None:
        return "this appears twice in the file: remove one"
    name = ".".join(map(str, key))
    if text.rpartition("\n")[2].lstrip().startswith("["):
        return f"table [{name}] also appears in line {before[key]}: put the keys of both under one [{name}]"
    return f"{name} is also set in line {before[key]}: remove one"
