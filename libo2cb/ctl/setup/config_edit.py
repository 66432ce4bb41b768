"""Puts a fence device or a key into the text of a controld.toml. Pure.

Nothing of the user's is deleted: what is superseded becomes a comment, and all other lines stay as they are.
"""

import json
import re
import tomllib
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, TypeAlias

from libo2cb.command.common import Failure
from libo2cb.config.text import Key, key_lines, statements

Table: TypeAlias = Mapping[str, Any]
MAX_LEVEL: Final = 9
_ON_MANUAL_FENCING: Final = "# When a node is lost, its volumes wait until you have switched it off"
"""How a comment of the packaged file begins. A fence device makes it untrue."""
_FENCING: Final = ("fencing",)


def with_device(text: str, device: Table, replaces: Callable[[Table], bool], settings: Table | None = None) -> str:
    """The text with kind = "agents" and a table [[fencing.device]] for all nodes. Unchanged if it has them already.

    Args:
        text: a valid configuration, as `libo2cb.config.text.plain` gives it.
        device: the table. Unless it names a level, it takes that of a table that it replaces, or else comes after all
            the devices that stay.
        replaces: whether the table supersedes one that is there.
        settings: further keys of [fencing] to set. None as a value removes a key.

    Raises:
        Failure: the text cannot be edited.
    """
    data = tomllib.loads(text)
    old = data.get("fencing", {})
    tables = old.get("device", [])
    device = _at_level(device, [each for each in tables if replaces(each)], tables)
    gone = {index for index, each in enumerate(tables) if replaces(each) and each != device}
    kept = [each for index, each in enumerate(tables) if index not in gone]
    added = [] if device in kept else [device]
    changed = {k: v for k, v in {"kind": "agents", "command": None, **(settings or {})}.items() if old.get(k) != v}
    wanted = {k: v for k, v in {**old, **changed, "device": kept + added}.items() if v is not None}
    if wanted == old:
        return text

    parts = [(key, part) for key, part in _parts(text) if not part.startswith(_ON_MANUAL_FENCING)]
    if _has_plain_fencing(parts):
        superseded = [*((*_FENCING, name) for name in changed), *((*_FENCING, "device", index) for index in gone)]
        lines = _edit(parts, superseded, changed) + [line for each in added for line in _device(each)]
    else:
        lines = _with_new_fencing(parts, wanted)
    return _verified(lines, data | {"fencing": wanted}, by_hand=" ".join(_device(device)).strip())


def with_fencing_key(text: str, name: str, value: object) -> str:
    """The text with this value for a key of [fencing]. Unchanged if it has that already.

    Raises:
        Failure: the text cannot be edited.
    """
    data, parts = tomllib.loads(text), list(_parts(text))
    wanted = {**data.get("fencing", {}), name: value}
    if wanted == data.get("fencing"):
        return text
    if _has_plain_fencing(parts):
        lines = _edit(parts, [(*_FENCING, name)], {name: value})
    else:
        lines = _with_new_fencing(parts, wanted)
    return _verified(lines, data | {"fencing": wanted}, by_hand=toml_pairs({name: value})[0])


def _verified(lines: list[str], expected: Table, *, by_hand: str) -> str:
    """The text of these lines. Raises Failure unless it means exactly what the edit of [fencing] was to achieve."""
    result = "\n".join(lines) + "\n"
    if tomllib.loads(result) != expected:
        raise Failure(f"cannot edit [fencing] in this file; add by hand: {by_hand}")
    return result


def _has_plain_fencing(parts: list[tuple[Key, str]]) -> bool:
    """Whether there is a table [fencing], and it is not written with dotted keys or inline tables."""
    has_header = any(key == _FENCING and _is_header(part) for key, part in parts)
    return has_header and not any(key == (*_FENCING, "device") for key, _ in parts)


def _with_new_fencing(parts: list[tuple[Key, str]], wanted: Table) -> list[str]:
    lines = [*_edit(parts, [_FENCING], {}), "", "[fencing]", *toml_pairs({**wanted, "device": None})]
    return lines + [line for each in wanted.get("device", ()) for line in _device(each)]


def with_key(text: str, table: str, name: str, value: object, comment: str = "") -> str:
    """The text with this value for a key of another table than [fencing]. Unchanged if it has that already.

    Raises:
        Failure: the text cannot be edited.
    """
    data, parts = tomllib.loads(text), list(_parts(text))
    old = data.get(table, {})
    if old.get(name) == value:
        return text
    new = [*([f"# {comment}"] if comment else []), *toml_pairs({name: value})]
    if any(key == (table,) and _is_header(part) for key, part in parts):
        lines = []
        for key, part in parts:
            lines.append(f"# {part}" if key == (table, name) else part)
            lines += new if key == (table,) else []
    else:  # there is no such table, or it is written with dotted keys or inline
        lines = [*_edit(parts, [(table,)], {}), "", f"[{table}]", *new, *toml_pairs({**old, name: None})]
    result = "\n".join(lines) + "\n"
    if tomllib.loads(result) != data | {table: old | {name: value}}:
        raise Failure(f"cannot edit [{table}] in this file; add by hand: {new[-1]}")
    return result


def _at_level(device: Table, replaced: list[Table], tables: list[Table]) -> Table:
    if "level" in device:
        return device
    after_all = max((each.get("level", 1) for each in tables), default=0) + 1
    level = min((each.get("level", 1) for each in replaced), default=after_all)
    if level > MAX_LEVEL:
        raise Failure(f"the fence devices use level {MAX_LEVEL}, so none is left after them: lower it")
    return device if level == 1 else {**device, "level": level}


def _parts(text: str) -> Iterator[tuple[Key, str]]:
    """Each statement with the key that it sets or opens; () for a comment or an empty line."""
    keys: dict[int, list[Key]] = {}
    for key, line in key_lines(text):
        keys.setdefault(line, []).append(key)
    for line, part in statements(text.removesuffix("\n")):
        found = keys.get(line, [()])
        yield found[-1] if _is_header(part) else found[0], part


def _is_header(part: str) -> bool:
    return part.lstrip().startswith("[")


def _edit(parts: list[tuple[Key, str]], superseded: list[Key], settings: Table) -> list[str]:
    """Comment out these keys, and put each setting after its old line, or else at the top of [fencing]."""
    present = {key[1] for key, _ in parts if key[:1] == _FENCING and key[1:]}
    lines = []
    for key, part in parts:
        if any(key[: len(each)] == each for each in superseded):
            lines += [f"# {line}" for line in part.split("\n")]
            lines += toml_pairs({k: v for k, v in settings.items() if key == (*_FENCING, k)})
        else:
            lines.append(part)
            lines += toml_pairs({k: v for k, v in settings.items() if key == _FENCING and k not in present})
    return lines


def _device(table: Table) -> list[str]:
    return ["", "[[fencing.device]]", *toml_pairs(table)]


def toml_pairs(table: Table) -> list[str]:
    """A line of TOML for each key that has a value."""
    names = {name: name if re.fullmatch(r"[\w-]+", name, re.ASCII) else _value(name) for name in table}
    return [f"{names[name]} = {_value(value)}" for name, value in table.items() if value is not None]


def _value(value: object) -> str:
    if isinstance(value, Mapping):
        return f"{{ {', '.join(toml_pairs(value))} }}"
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")  # the rest of JSON is TOML too
