"""Configuration files as people really type and save them: each loads, or the error names the line and the cause."""

import re
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from libo2cb.config import Config, ConfigError, load, parse

FILE = """\
# the shop's cluster
[cluster]
name = "shop"
port = 7777
[engine]
kind = "corosync"
[kernel]
driver = "links"
[fencing]
kind = "command"
command = ["/usr/sbin/fence", "--off"]
timeout = 60
"""
EXPECTED = parse(FILE)
SIZE = 1 << 16


def saved(tmp_path: Path, content: bytes | str) -> Config | str:
    """Load a file with this content; return the configuration, or the error text without the file's name."""
    path = tmp_path / "controld.toml"
    path.write_bytes(content if isinstance(content, bytes) else content.encode())
    try:
        return load(path)
    except ConfigError as error:
        return str(error).replace(f"{path} ", "")


@pytest.mark.parametrize(
    "content",
    [
        b"\xef\xbb\xbf" + FILE.encode(),
        FILE.encode("utf-16"),
        b"\xfe\xff" + FILE.encode("utf-16-be"),
        FILE.encode("utf-16-le"),
        FILE.replace("\n", "\r\n"),
        FILE.replace("\n", "\r"),
        FILE.replace("\n", "\u2028"),
        FILE.replace("shop's", "shop's \u0085 and\u2028other"),
        FILE.replace(" = ", "\u00a0=\u202f"),
        FILE.replace("[engine]", "\ufeff[engine]\u200b").replace('"\n', '"\u00a0\n'),
        FILE.replace("shop's", "Gesch\u00e4ft\u2019s").encode("cp1252"),
        FILE.replace('"links"', '" Links "').replace('"corosync"', '"COROSYNC"'),
        FILE.replace('"shop"', '"shop "'),
    ],
    ids=[
        "mark",
        "utf-16",
        "utf-16-be",
        "utf-16-unmarked",
        "crlf",
        "cr",
        "lines",
        "lines-in-comment",
        "blanks",
        "widthless",
        "comment",
        "capitals",
        "blank-at-end",
    ],
)
def test_files_that_look_the_same_load_the_same(tmp_path: Path, content: bytes | str) -> None:
    assert saved(tmp_path, content) == EXPECTED


@pytest.mark.parametrize(
    "word",
    [
        "a\u2028b",
        "a\u0085b",
        "\u0646\u06cc\u0645\u200c\u0641\u0627\u0635\u0644\u0647",
        "# off\u200b and away\nipmitool power off",
    ],
)
def test_string_values_are_preserved(tmp_path: Path, word: str) -> None:
    found = saved(tmp_path, FILE.replace("--off", word.replace("\n", "\\n")))
    assert isinstance(found, Config), found
    assert found.fencing.command[1] == word


@pytest.mark.parametrize(
    ("typed", "instead", "line", "output"),
    [
        ('"corosync"', "\u201ccorosync\u201d", 6, "typographic quotes"),
        ('"corosync"', "\u201ecorosync\u201c", 6, "typographic quotes"),
        ('"corosync"', '"corosync\u201d', 6, "typographic quotes"),
        ('"corosync"', "corosync", 6, "expected a string in quotes"),
        ('"corosync"', 'corosync"', 6, "a quote at each end"),
        ('"corosync"', '"corosync', 6, "a quote at each end"),
        ('"corosync"', "'corosync", 6, "a quote at each end"),
        ('"corosync"', "corosync # it\u2019s ours", 6, "in brackets, at column 8 of  kind = corosync"),
        ('kind = "corosync"', 'kind: "corosync"', 6, "Expected '=' after a key"),
        ('kind = "corosync"', "kind corosync", 6, "Expected '=' after a key"),
        ('kind = "corosync"', "kind \uff1d \uff02corosync\uff02", 6, "fullwidth characters"),
        ('"corosync"', '"corosync";', 6, "a line has one [table] or one key = value"),
        ('"corosync"', '"corosync" // ours', 6, 'at column 19 of  kind = "corosync" // ours'),
        ("# the shop's", "; the", 1, "expected [table], key = value or # comment"),
        ("# the", "; the", 1, "expected [table], key = value or # comment"),
        ("[engine]", "[engine", 5, "Expected ']' at the end of a table declaration"),
        ("[engine]", "engine:", 5, "at column 7 of  engine:"),
        ("timeout = 60", 'options = {\n  ip = "a",\n}', 12, "braces must open and close on one line"),
        ("timeout = 60", 'options = { ip = "a"', 12, "braces must open and close on one line"),
        ("timeout = 60", "options = { ip = 10.0.1.2 }", 12, "each string in quotes"),
        ("# the shop's cluster", "```toml", 1, "expected [table], key = value or # comment, at column 1 of  ```toml"),
        ("[engine]", "[cluster]", 5, "table [cluster] also appears in line 2: put the keys of both under one"),
        ("port = 7777", 'name = "b"', 4, "cluster.name is also set in line 3: remove one"),
        ("timeout = 60", "timeout = 60s", 12, "a number has only digits and a decimal point"),
        ("timeout = 60", "timeout = 2,5", 12, "a number has only digits and a decimal point"),
        ("timeout = 60", "timeout = 5m", 12, "a number has only digits and a decimal point"),
        ("timeout = 60", 'timeout = "60"', 12, "fencing.timeout: must be a number, without quotes or a unit"),
        ("timeout = 60", 'timeout = "60 s"', 12, "write  timeout = 60"),
        ("port = 7777", 'port = "7777"', 4, "write  port = 7777"),
        ("port = 7777", "port = 07777", 4, "no zero in front"),
        (
            '["/usr/sbin/fence", "--off"]',
            '"/usr/sbin/fence --off"',
            11,
            "must be a list with each word in quotes",
        ),
        ('["/usr/sbin/fence", "--off"]', '"/usr/sbin/fence", "--off"', 11, "a list is enclosed as a whole"),
        ('", "--off"]', '" "--off"]', 11, "a list is missing a comma"),
        ('"--off"]', '"--off"', 11, "a list is missing a comma or its closing ]"),
        ('"--off"]', '"--off\u200b"]', 11, "fencing.command.1: .*U\\+200B \\(zero width space\\): retype it"),
        ('"--off"]', '"--off\u00a0"]', 11, "U\\+00A0 \\(no-break space\\)"),
        ('"shop"', '"sh\u200bop"', 3, "cluster.name: .*U\\+200B"),
        ("[engine]", "[Engine]", 5, "Engine: unknown: write  [engine]"),
        ("port = 7777", "PORT = 7777", 4, "cluster.PORT: unknown: write  port"),
        ("port = 7777", 'driver = "links"', 4, "it belongs under \\[kernel\\]"),
        ('"corosync"', '"corosync."', 6, "engine.kind: "),
    ],
)
def test_typing_mistake_is_named_with_its_line_and_cause(
    tmp_path: Path, typed: str, instead: str, line: int, output: str
) -> None:
    assert typed in FILE
    found = saved(tmp_path, FILE.replace(typed, instead, 1))
    assert isinstance(found, str), found
    first = found.splitlines()[0]
    assert first.startswith(f"line {line}: "), found
    assert re.search(output if "\\" in output else re.escape(output), first), found


@pytest.mark.parametrize(
    "long",
    [
        lambda size: "".join(f"k{n} = 1\n" for n in range(size // 11)),
        lambda size: "x = [\n" + "1,\n" * (size // 3 - 3) + "]\n",
        lambda size: 'x = """' + "\\" * (size - 7),
        lambda size: '"""\\' * (size // 4),
        lambda size: "x = '''" + "\n" * (size - 7),
        lambda size: " " * (size - 1) + "?",
        lambda size: "[" * size,
    ],
    ids=["keys", "list", "backslashes", "quotes", "lines", "blanks", "brackets"],
)
def test_parsing_time_is_not_quadratic(tmp_path: Path, long: Callable[[int], str]) -> None:
    def cost(content: str) -> float:
        begin = time.process_time()
        saved(tmp_path, content)
        return time.process_time() - begin

    small = min(cost(FILE) for _ in range(5))
    quarter = min(cost(long(SIZE // 4)) for _ in range(3))
    assert isinstance(saved(tmp_path, long(SIZE)), str)
    assert min(cost(long(SIZE)) for _ in range(3)) < 9 * quarter + 20 * small
