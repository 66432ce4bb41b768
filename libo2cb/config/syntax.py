"""Explains TOML syntax errors and suggests corrections.

Fixes for common typing mistakes are applied, one after another, to the line at which the parser stopped, until it
parses. The mistakes found are reported as the cause, and the resulting line as the suggestion.
"""

import re
import tomllib
import unicodedata
from collections.abc import Callable
from typing import Final, Literal, TypeAlias

from libo2cb.config.text import Key, key_lines, open_quote, statements, without_comments
from libo2cb.wording import shown

Kind: TypeAlias = Literal["number", "truth", "list", "string", "option", "options"]
"""What a value has to be. The last two are an option of a fence agent, and a table of them."""

_LINE: Final = 160
"""Maximum number of characters shown of a line."""
_MAX_LINE: Final = 1000
"""A longer line was not typed by hand, and is not corrected."""
_VALUE: Final = re.compile(r"""(\s*[^\s=#][^=#]*=\s*+)((?:"[^"]*+"|'[^']*+'|[^\s#]|\s++(?=[^#])|(?<=\w)#)+)(.*)""")
_NUMBER: Final = re.compile(r"0*(\d*)(?:[.,](\d{0,2}))?\s*(?:s|secs?|seconds?)?")
_STATEMENT: Final = re.compile(r"\s*(\[[\w.-]+\]|[\w.-]+\s*=)")
_QUOTES: Final = "\"'"
_TRUTHS: Final = dict.fromkeys(("true", "yes", "on"), "true") | dict.fromkeys(("false", "no", "off"), "false")
_PAIR: Final = re.compile(
    r"""(?<![^\s,;"'])(?P<name>[A-Za-z][\w-]*+|"[\w-]++")(?:\s*+=|(?<=")\s*+:|:\s)\s*+|"[^"]*+"|'[^']*+'"""
)
"""The start of a pair in an inline table; or a string, in which none starts."""
_ARGUMENTS: Final = re.compile(r""""[^"]*"|'[^']*'|\S+""")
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
    line = re.sub(r"^\s*\[*\s*([\w.-]+)\s*[\]:]*\s*$", r"[\1]", line)
    return f"[{line}]" if line == "[fencing.device]" else line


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


def _truth(value: str) -> str:
    return _TRUTHS.get(value.lower(), value)


def _list(value: str) -> str:
    separated = value.startswith("[") or re.search(r"""["'],|, """, value)
    words = (_WORDS if separated else _ARGUMENTS).findall(value)
    return f"[{', '.join(word if _parses(f'a = {word}') and word[0] in _QUOTES else _quoted(word) for word in words)}]"


def _quoted(value: str) -> str:
    text = value.strip(_QUOTES)
    if '"' in text or " = " in text or value[0] in "[{":
        return value  # more than one string
    return f"'{text}'" if "\\" in text else f'"{text}"'


def _option(value: str) -> str:
    """The value of an agent's option. A number is quoted unless it reaches the agent as it is typed."""
    if value.lower() in _TRUTHS:
        return _truth(value)  # as a string, "no" would switch the option on
    is_string = value[0] in _QUOTES and _parses(f"a = {value}")
    return value if is_string or re.fullmatch(r"0|[1-9][0-9]{0,17}", value) else _quoted(value)


def _options(value: str) -> str:
    """An inline table of options, with each value corrected by itself."""
    inside = value.removeprefix("{").removesuffix("}")
    starts = [found for found in _PAIR.finditer(inside) if found["name"]]
    if not starts or inside[: starts[0].start()].strip():
        return value
    ends = [*(found.start() for found in starts[1:]), len(inside)]
    pairs = [(it["name"], inside[it.end() : end].strip(" ,;")) for it, end in zip(starts, ends, strict=True)]
    if not all(text for _, text in pairs):
        return value
    return f"{{ {', '.join(f'{name} = {_option(text)}' for name, text in pairs)} }}"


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
)
_BY_KIND: Final[dict[Kind, tuple[str, Callable[[str], str]]]] = {
    "number": ("a number has no unit, and uses a decimal point", _number),
    "truth": ("a truth value is true or false", _truth),
    "list": ("a list must be in brackets, with each string in quotes", _list),
    "string": ("a string must have a quote at each end", _quoted),
    "option": ("a string must have a quote at each end, and a truth value is true or false", _option),
    "options": ("options are NAME = VALUE in braces, with commas between them and each string in quotes", _options),
}


def _parses(line: str) -> bool:
    try:
        tomllib.loads(line)
    except (tomllib.TOMLDecodeError, RecursionError):  # a correction may turn other characters into brackets
        return False
    return True


def _advice(line: str, kind_of: Callable[[Key], Kind | None]) -> str:
    """Return what is wrong with a line and its corrected form; empty if no correction makes it parse."""
    causes: list[str] = []
    if len(line) > _MAX_LINE:
        return ""

    def repairs(cause: str, correct: Callable[[str], str]) -> bool:
        nonlocal line
        before, line = line, correct(line)
        if line != before:
            causes.append(cause)
        return line != before and _parses(line)

    line = line.replace("\t", " ")
    repaired = any(repairs(cause, correct) for cause, correct in _CORRECTIONS)
    if found := _VALUE.fullmatch(line):
        kind = kind_of(tuple(part.strip(" \"'") for part in line.partition("=")[0].split(".")))
        if not repaired or kind in {"option", "options"}:
            cause, correct = _BY_KIND[kind or _guess(found[2])]
            repaired = repairs(cause, _value(correct)) or repaired
    return f"{'; '.join(causes)}: write  {shown(line.strip(), 2 * _MAX_LINE)}" if repaired and _parses(line) else ""


def _guess(value: str) -> Kind:
    """The kind of a value whose key is unknown."""
    if re.match(r"[.,]?\d", value):
        return "number"
    return "options" if value.startswith("{") else "list" if "," in value or value.startswith("[") else "string"


def _braces_advice(statement: str, kind_of: Callable[[Key], Kind | None]) -> str:
    """The advice for an inline table that goes on in further lines."""
    line = " ".join(part.strip() for part in without_comments(statement).split("\n") if part.strip())
    if len(line) > _MAX_LINE or not line.endswith("}"):
        return ""
    advice = f": write  {shown(line, _MAX_LINE)}" if _parses(line) else _advice(line, kind_of)
    return advice and f"braces must open and close on one line: write  {advice.partition(': write  ')[2]}"


def _table_at(text: str) -> Key:
    """The table that is open at the end of a text."""
    heads = {line for line, statement in statements(text) if statement.lstrip().startswith("[")}
    return next((key for key, line in reversed([*key_lines(text)]) if line in heads), ())


def diagnosis(
    message: str, text: str, kind_of: Callable[[Key], Kind | None] = lambda _: None
) -> tuple[str, int | None]:
    """Return an explanation with a suggested correction, and the line number.

    Args:
        message: the parser's error: "what (at line 3, column 5)" or "what (at end of document)".
        text: the parser's input.
        kind_of: what a key's value has to be, if that is known.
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
    table = _table_at("\n".join(lines[: begin - 1]))

    def kind_here(key: Key) -> Kind | None:
        return kind_of((*table, *key))

    statement = next(statements("\n".join(lines[begin - 1 :])))[1]
    if re.match(r"[^=\n]*=\s*\{.*\n", statement) and (advice := _braces_advice(statement, kind_here)):
        return advice, begin
    if begin == at and (advice := _advice(lines[at - 1], kind_here)):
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
