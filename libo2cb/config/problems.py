"""Configuration errors, located in the file and worded for the person who edits it."""

import difflib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, get_args

from pydantic import BaseModel, ValidationError

from libo2cb.config.fencing import OWN_FLAGS
from libo2cb.config.syntax import diagnosis
from libo2cb.config.text import Key, lines_of
from libo2cb.config.values import PASSWORD_LIKE, AtKey
from libo2cb.wording import shown
from protocol.frozen import frozen

MAX_PROBLEMS: Final = 500
"""With more problems than this, only the first is reported."""
_MAX_QUOTED: Final = 200


@frozen
class Problem:
    """One error in a configuration.

    Attributes:
        key: the key's dotted name, or "" for the file as a whole.
        text: what is wrong, and what to do.
        line: the 1-based line number, or None if the key is not in the file.
    """

    key: str
    text: str
    line: int | None = None


class ConfigError(Exception):
    """A configuration is unusable. The message has one line per problem, with file, line, key and remedy."""

    def __init__(self, path: Path, problems: tuple[Problem, ...]) -> None:
        self.path = path
        self.problems = problems
        super().__init__("\n".join(self._sentences()))

    def _sentences(self) -> Iterator[str]:
        for problem in self.problems:
            where = str(self.path) if problem.line is None else f"{self.path} line {problem.line}"
            yield f"{where}: {problem.key}: {problem.text}" if problem.key else f"{where}: {problem.text}"


def problems_of(text: str, error: ValidationError, root: type[BaseModel]) -> tuple[Problem, ...]:
    """Convert pydantic's validation errors for the whole file into Problems."""
    details = error.errors(include_url=False)
    misspelt = {(*d["loc"][:-1], _normalized_key(d["loc"][-1])) for d in details if d["type"] == "extra_forbidden"}
    details = [d for d in details if d["type"] != "missing" or d["loc"] not in misspelt]
    if len(details) > MAX_PROBLEMS:
        first = _problem({}, details[0], root)
        return (Problem("", f"has {len(details)} errors; the first is {first.key}: {first.text}"),)
    lines = lines_of(text)
    return tuple(_problem(lines, d, root) for d in details)


def _problem(lines: dict[Key, int], detail: Any, root: type[BaseModel]) -> Problem:
    key: Key = detail["loc"]
    cause = detail.get("ctx", {}).get("error")
    if isinstance(cause, AtKey):
        key = (*key, cause.key)
    above = [key[:length] for length in range(len(key), 0, -1)]
    line = next((lines[each] for each in above if each in lines), None)
    return Problem(
        ".".join(shown(str(part), _MAX_QUOTED) for part in key), _masked(_describe_error(key, detail, root)), line
    )


def _describe_error(key: Key, detail: Any, root: type[BaseModel]) -> str:
    """Reword a pydantic error for the person who edits the file."""
    found = detail["input"]
    if isinstance(found, str):
        found = found[:_MAX_QUOTED] + ("..." if len(found) > _MAX_QUOTED else "")
    if key[:2] == ("fencing", "command") and detail["type"] not in {"value_error", "missing"}:
        return 'must be a list with each word in quotes, such as  command = ["/path/to/program", "--port", "623"]'
    match detail["type"]:
        case "extra_forbidden":
            return _unknown(key, root)
        case "missing":
            choices = _choices(key, root)
            what = f"table [{key[0]}]" if len(key) == 1 else "key"
            return f"this {what} is required{choices}; it has no default"
        case "value_error":
            return str(detail["ctx"]["error"])
        case "literal_error" if key == ("fencing", "kind") and found in ("sbd", "scsi"):
            return f'{found} is set up by a command, which writes kind = "agents": ocfs2_ctl fence setup {found}'
        case "model_type":
            return f"must be a table: write [{key[0]}]"
        case "int_type" | "float_type" if isinstance(found, str):
            number = re.sub(r"\s*(s|secs?|seconds?)$", "", found.strip())
            number = re.sub(r"^0+(?=\d)", "", number)
            meant = f"write  {key[-1]} = {number}" if re.fullmatch(r"[0-9]+(\.[0-9]+)?", number) else f"not {found!r}"
            return f"must be a number, without quotes or a unit: {meant}"
        case "string_type" if isinstance(found, int | float):
            return f"must be a string in quotes, not {found!r}"
        case _:
            return f"{detail['msg'][:1].lower()}{detail['msg'][1:]}, not {shown(repr(found), _MAX_QUOTED)}"


def _normalized_key(key: str | int) -> str:
    """Normalize a key to our spelling: lower case, with underscores between words."""
    return str(key).strip().lower().replace("-", "_").replace(" ", "_")


def _unknown(key: Key, root: type[BaseModel]) -> str:
    """Describe an unknown key, and suggest the intended key or the table where it belongs."""
    small, known = _normalized_key(key[-1]), sorted(_known_keys(key, root))
    if small in known:
        return f"unknown: write  {f'[{small}]' if len(key) == 1 else small}"
    if small in {*OWN_FLAGS, "devices", "key_value"} and not (small == "devices" and "device" in known):
        return f"unknown key; it belongs inside the options of a [[fencing.device]]: options = {{ {small} = ... }}"
    near = difflib.get_close_matches(small, known, n=1)
    meant = f' (did you mean "{near[0]}"?)' if near else ""
    tables = [table for table in root.model_fields if small in _known_keys((table, small), root)]
    belongs = f"; it belongs under [{'] or ['.join(tables)}]" if tables and not near else ""
    return f"unknown key{meant}{belongs}; valid keys: {', '.join(known)}"


def _known_keys(key: tuple[str | int, ...], root: type[BaseModel]) -> set[str]:
    table = root
    for name in (part for part in key[:-1] if isinstance(part, str)):
        kind = table.model_fields[name].annotation
        table = next(t for t in (*get_args(kind), kind) if isinstance(t, type) and issubclass(t, BaseModel))
    return set(table.model_fields)


def _choices(key: tuple[str | int, ...], root: type[BaseModel]) -> str:
    """List the allowed values of a key that has a fixed set of them, in parentheses."""
    table = root.model_fields[str(key[0])].annotation
    if len(key) != 2 or not (isinstance(table, type) and issubclass(table, BaseModel)):  # noqa: PLR2004 (table.key)
        return ""
    values = get_args(table.model_fields[str(key[1])].annotation)
    return f" ({' or '.join(repr(value) for value in values)})"


def syntax_problem(message: str, text: str) -> Problem:
    """Convert the TOML parser's error message into a Problem."""
    what, line = diagnosis(message, text)
    return Problem("", f"is not valid TOML: {_masked(what)}", line)


def _masked(sentence: str) -> str:
    """Remove a quoted password, and everything after it, from a message, because errors are logged."""
    return re.sub(rf"""(?i)\b((?:{PASSWORD_LIKE.pattern})["']?\s*[=:]).*""", r"\1 ...", sentence)
