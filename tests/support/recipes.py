"""Reads the numbered steps of the manual's recipes."""

import re
from typing import NamedTuple

from tests.support.manual import DOCS, section


class Step(NamedTuple):
    """One step.

    Attributes:
        where: the words after "On".
        commands: the lines of its shell blocks.
        text: the lines of its text blocks.
    """

    number: int
    where: str
    commands: list[str]
    text: list[str]


def steps(title: str) -> list[Step]:
    """Those under a heading of recipes.md, copies.md or migration.md."""
    pages = "".join((DOCS / name).read_text() for name in ("recipes.md", "copies.md", "migration.md"))
    found = []
    for number, item in re.findall(r"(?m)^(\d+)\. (.*\n(?:   .*\n)*)", section(pages, f"## {title}")):
        where = re.match(r"\*\*On ([\w ]+)\*\*", item)
        assert where, f"step {number} does not say where it runs"
        found.append(Step(int(number), where[1], _lines(item, "sh"), _lines(item, "text")))
    assert [step.number for step in found] == list(range(1, len(found) + 1))
    assert found[-1].commands, "it does not end with a check"
    return found


def _lines(item: str, kind: str) -> list[str]:
    return [line.strip() for body in re.findall(rf"(?s)```{kind}\n(.*?) *```", item) for line in body.splitlines()]
