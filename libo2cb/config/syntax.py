"""What is no TOML, and what to type in its place.

The line that the parser has stopped at is corrected as a person would do it, one slip after another, until it can be
read: the slips are the cause, and the line that came of it is what to type.
"""

import re
import tomllib
import unicodedata
from collections.abc import Callable
from typing import Final

from libo2cb.config.text import open_quote, places, statements
from libo2cb.wording import shown

_LINE: Final = 160
"""Characters of a line that are shown."""
_LONGEST: Final = 1000
"""A longer line is not corrected: no person has typed it."""
_VALUE: Final = re.compile(r"(\s*[^\s=#][^=#]*=\s*)([^\s#](?:[^#]*[^\s#])?)(\s*(?:#.*)?)")
_NUMBER: Final = re.compile(r"0*(\d*)(?:[.,](\d{0,2}))?\s*(?:s|secs?|seconds?)?")
_STATEMENT: Final = re.compile(r"\s*(\[[\w.-]+\]|[\w.-]+\s*=)")
_WORDS: Final = re.compile(r"""[^\s,"'\[\]]+|"[^"]*"|'[^']*'""")


def _keyboard(character: str) -> str:
    """What a keyboard has for a quote or dash of a word processor, or for a sign in the width of Chinese ones."""
    name = unicodedata.name(character, "")
    if character.isascii():
        return character
    if "QUOTATION MARK" in name:
        return "'" if "SINGLE" in name else '"'
    same = "-" if unicodedata.category(character) == "Pd" else unicodedata.normalize("NFKC", character)
    return same if same.isascii() else character


def _in_ascii(line: str) -> str:
    return "".join(map(_keyboard, line))


def _comment(line: str) -> str:
    return re.sub(r"(^\s*|\s)(?://|;)\s*", r"\1# ", line, count=1)


def _head(line: str) -> str:
    return re.sub(r"^\s*\[*\s*([\w.-]+)\s*[\]:]*\s*$", r"[\1]", line)


def _equals(line: str) -> str:
    return line if "=" in line else re.sub(r"^(\s*[\w.-]+)(?:\s*:\s*|\s+)(?=\S)", r"\1 = ", line)


def _value(change: Callable[[str], str]) -> Callable[[str], str]:
    """A correction of the value alone."""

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
        return value  # a number that is written in another way
    return f"'{text}'" if "\\" in text else f'"{text}"'


_WORDS_OF_THE_PARSER: Final = {
    "Unclosed array": "a list lacks a comma, or its ] at the end",
    "Invalid statement": "this is no [table], no key = value and no # comment",
    "Invalid value": "no value stands here",
    "Expected newline or end of document after a statement": "a line has one [table] or one key = value, and a number"
    " has nothing but digits and a point",
}

_SLIPS: Final[tuple[tuple[str, Callable[[str], str]], ...]] = (
    ("its quotes or signs are not those of a keyboard", _in_ascii),
    ("a comment begins with #", _comment),
    ("a table's name stands in brackets", _head),
    ("= stands between a key and its value", _equals),
    ("nothing stands behind a value", _value(lambda value: value.rstrip(",;"))),
    ("a number stands alone, with a point before its fraction", _value(_number)),
    ("a list stands in brackets, each of its texts in quotes", _value(_list)),
    ("a text stands in quotes, with a quote at each end", _value(_quoted)),
)


def _reads(line: str) -> bool:
    try:
        tomllib.loads(line)
    except (tomllib.TOMLDecodeError, RecursionError):  # a correction may turn other signs into brackets
        return False
    return True


def _advice(line: str) -> str:
    """What is wrong with a line, and the line that is meant; empty when nobody can tell."""
    causes: list[str] = []
    if len(line) > _LONGEST:
        return ""
    for cause, correct in _SLIPS:
        corrected = correct(line)
        if corrected != line:
            causes.append(cause)
            line = corrected
            if _reads(line):
                return f"{'; '.join(causes)}: write  {shown(line.strip(), _LINE)}"
    return ""


def diagnosis(message: str, text: str) -> tuple[str, int | None]:
    """What is wrong and what to type, and the line.

    Args:
        message: what the parser said: "what (at line 3, column 5)" or "what (at end of document)".
        text: what it was given.
    """
    found = re.fullmatch(r"(?P<what>.*) \(at (?:line (?P<line>\d+), column (?P<column>\d+)|end of document)\)", message)
    if found is None:
        return message, None
    what, lines = found["what"], text.split("\n")
    at = int(found["line"] or len(lines))
    if re.match(r"Illegal|Unterminated|Expected [\"']", what):
        at = open_quote(text) or at
    if "twice" in what or "overwrite" in what:
        return _twice("\n".join(lines[:at])), at
    begin = [line for line, _ in statements("\n".join(lines[:at]))][-1]
    if begin == at - 1 and _STATEMENT.match(lines[at - 1]):
        at = begin  # the list above it is not closed
    if begin == at and (advice := _advice(lines[at - 1])):
        return advice, at
    what = _WORDS_OF_THE_PARSER.get(what, what)
    where = f"at column {found['column']} of" if found["line"] else "at the end of"
    return f"{what}, {where}  {shown(lines[at - 1].strip(), _LINE)}", at


def _twice(text: str) -> str:
    """Of a text whose last line says again what an earlier one has said: which, and what to do."""
    last = text.count("\n") + 1
    found = [*places(text)]
    before = {key: line for key, line in reversed(found) if line < last}
    key = next((key for key, line in found if line == last and key in before), None)
    if key is None:
        return "this stands in the file twice: take one of the two out"
    name = ".".join(map(str, key))
    if text.rpartition("\n")[2].lstrip().startswith("["):
        return f"table [{name}] stands in line {before[key]} too: write the keys of both below one [{name}]"
    return f"{name} stands in line {before[key]} too: take one of the two out"
