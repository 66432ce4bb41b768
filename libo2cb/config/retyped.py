"""Finds options of fence agents that TOML reads as a number, and that so reach the agent in another spelling.

A configuration with such an option still loads, and the agent gets what it always got: it may be a key that is in use.
"""

import tomllib
from collections.abc import Iterator
from typing import Any

from libo2cb.config.text import lines_of, plain, with_numbers_quoted


def retyped_options(text: str) -> Iterator[tuple[int, str, str]]:
    """The line, what is wrong and what to do, for each such option of a valid configuration."""
    text = plain(text)
    try:
        tables = zip(_devices(text), _devices(with_numbers_quoted(text)), strict=True)
    except tomllib.TOMLDecodeError:
        return
    lines = lines_of(text)
    for index, (read, typed) in enumerate(tables):
        for name, value in read.get("options", {}).items():
            if (spelling := typed["options"][name]) != value and spelling != str(value):
                what = f"{name} = {spelling} is a number, and reaches {read['agent']} as {value}"
                do = f'write {name} = "{spelling}"; or {name} = "{value}" to keep what the agent has got so far'
                yield lines["fencing", "device", index, "options", name], what, do


def _devices(text: str) -> list[dict[str, Any]]:
    return list(tomllib.loads(text).get("fencing", {}).get("device", ()))
