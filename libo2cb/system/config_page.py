"""Makes the man page controld.toml(5) from docs/configuration.md.

The manual's key reference is the one source, and a test compares that with the configuration's model. This converts
only the Markdown which that page uses: headings, paragraphs, lists, code blocks, and tables of keys.
"""

import re
from collections.abc import Iterator
from typing import Final

HEAD: Final = r""".TH CONTROLD.TOML 5 "{date}" "ocfs2\-controld {version}" "OCFS2 on corosync"
.ad l
.nh
.SH NAME
controld.toml \- configuration of o2cb_controld, ocfs2_controld and ocfs2_ctl
.SH DESCRIPTION"""
FOOT: Final = r""".SH SEE ALSO
.BR ocfs2_ctl (8),
.BR ocfs2_controld (8),
.BR corosync.conf (5),
.I /usr/share/doc/ocfs2\-controld/docs"""


def escaped(text: str) -> str:
    """Text that roff prints as it is, and never takes for a request."""
    return re.sub(r"(?m)^(?=[.'])", r"\\&", text.replace("\\", r"\e").replace("-", r"\-"))


def inline(text: str) -> str:
    """A paragraph or a cell: code and emphasis become bold, and a link to another page names that page."""
    text = re.sub(r"\[([^]]+)\]\(([\w-]+\.md)[^)]*\)", r"\1 (\2)", " ".join(text.split()))
    text = re.sub(r"\[([^]]+)\]\(#[^)]*\)", r"\1", text)
    return re.sub(r"(`|\*\*)(.+?)\1", r"\\fB\2\\fR", escaped(text))


def table(block: str) -> Iterator[str]:
    """A tagged paragraph for each row: the key, its meaning, and then the other columns."""
    cells = [re.split(r"(?<!\\)\|", line)[1:-1] for line in block.splitlines()]
    head, _, *rows = [[cell.strip().replace(r"\|", "|") for cell in row] for row in cells]
    for key, *facts, meaning in rows:
        yield from (".TP", inline(key), inline(meaning))
        for name, fact in zip(head[1:-1], facts, strict=True):
            if fact != "one of":
                yield from (".br", inline(f"{name}: {fact}"))


def convert(markdown: str) -> Iterator[str]:
    """The lines of the page's body."""
    for match in re.finditer(r"(?ms)^```[^\n]*\n(?P<code>.*?)\n```$|\S.*?(?=\n\n|\n?\Z)", markdown):
        block = match[0]
        if match["code"] is not None:
            yield from (".IP", ".nf", escaped(match["code"]), ".fi")
        elif heading := re.fullmatch(r"(#+) (.*)", block):
            if heading[1] != "#":
                yield f".SH {inline(heading[2].upper())}" if heading[1] == "##" else f".SS {inline(heading[2])}"
        elif block.startswith("|"):
            yield from table(block)
        elif block.startswith("- "):
            yield from (f".IP \\(bu 2\n{inline(item)}" for item in block[2:].split("\n- "))
        else:
            yield from (".PP", inline(block))


def page(markdown: str, version: str, date: str) -> str:
    """The whole page."""
    return "\n".join((HEAD.format(date=date, version=version), *convert(markdown), FOOT, ""))
