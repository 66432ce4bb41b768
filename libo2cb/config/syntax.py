"""Words the TOML parser's errors for the person who edits the file, and finds the line that has to change."""

import re
from typing import Final

from libo2cb.config.text import key_lines, open_quote, statements, without_comments
from libo2cb.wording import shown

_LINE: Final = 160
"""Maximum number of characters shown of a line."""
_STATEMENT: Final = re.compile(r"\s*(\[[\w.-]+\]|[\w.-]+\s*=)")
_KEY: Final = re.compile(r"[\w.-]+\s*=")
_TABLE: Final = re.compile(r"\s*\[+\s*[A-Za-z][\w.]*\s*\]*")
_OF_FENCING: Final = re.compile(r"(?i)fenc|command|options")
_TYPOGRAPHIC: Final = re.compile("[\u00ab\u00bb\u2018-\u201f\uff01-\uff5e]")
"""Quotation marks and fullwidth characters, which look like those of ASCII."""
_OPEN_BRACE: Final = re.compile(r"[^=\n]*=\s*\{[^}\n]*\n")
_PARSER_MESSAGES: Final = {
    "Unclosed array": "a list is missing a comma or its closing ]",
    "Unclosed inline table": "braces need a comma after each value but the last, and each string in quotes",
    "Invalid statement": "expected [table], key = value or # comment",
    "Invalid value": "expected a string in quotes, a number, true, false, or a list in brackets",
    "Expected newline or end of document after a statement": (
        "a line has one [table] or one key = value, a string or a list is enclosed as a whole,"
        " and a number has only digits and a decimal point, with no zero in front"
    ),
}


def diagnosis(message: str, text: str) -> tuple[str, int | None]:
    """Return the cause of a syntax error, and the line number.

    Args:
        message: the parser's error: "what (at line 3, column 5)" or "what (at end of document)".
        text: the parser's input.
    """
    found = re.fullmatch(r"(?P<what>.*) \(at (?:line (?P<line>\d+), column (?P<column>\d+)|end of document)\)", message)
    if found is None:
        return message, None
    what, lines = found["what"], text.split("\n")
    stopped_at = at = int(found["line"] or len(lines))
    if "twice" in what or "overwrite" in what:
        return _describe_duplicate("\n".join(lines[:at])), at
    # The parser notices only later that a quote, a bracket or a brace has not been closed.
    begin, statement = [*statements("\n".join(lines[:at]))][-1]
    quote = open_quote("\n".join(lines[:at]))
    if quote is not None and re.match(r"Illegal|Unterminated|Found invalid|Expected \"'\"|Invalid value", what):
        what, at = "a string must have a quote at each end", quote
    elif _OPEN_BRACE.match(f"{statement}\n"):
        what, at = "braces must open and close on one line", begin
    elif begin == at - 1 and _STATEMENT.match(lines[at - 1]):
        what, at = "Unclosed array", begin
    what, line = _PARSER_MESSAGES.get(what, what), lines[at - 1]
    if _TYPOGRAPHIC.search(without_comments(line)):
        what += " (typographic quotes and fullwidth characters do not count: retype them)"
    where = f"at column {found['column']} of" if found["line"] and at == stopped_at else "at the end of"
    return f"{what}, {where}{_quoted(lines[:at])}", at


def _quoted(lines: list[str]) -> str:
    """Return what may be shown of the last of these lines. Any word of a fence command or device can be a password."""
    found = [*statements("\n".join(lines))]
    begin, statement = found[-1]
    tables = [text for _, text in found[:-1] if _TABLE.match(text)]
    line = without_comments(lines[-1]).strip()
    is_in_fencing = bool(tables) and _OF_FENCING.search(tables[-1]) is not None
    is_table = begin == len(lines) and _TABLE.fullmatch(line) is not None
    if is_table or not (is_in_fencing or _OF_FENCING.search(without_comments(statement))):
        return f"  {shown(line, _LINE)}"
    key = _KEY.match(line) if begin == len(lines) else None
    return f"  {shown(key[0], _LINE)} ..." if key else " that line"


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
