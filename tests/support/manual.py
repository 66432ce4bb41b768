"""Reads the manual's pages, and runs the commands in them."""

import os
import re
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest
from pydantic import BaseModel

from libo2cb.config import Config

ROOT = Path(__file__).parents[2]
DOCS = ROOT / "docs"
PATIENCE = 600.0
_FENCE = re.compile(r"^```(?P<info>[^\n`]*)\n(?P<body>.*?)^```$", re.MULTILINE | re.DOTALL)


def blocks(page: Path) -> list[tuple[str, str]]:
    """The fenced code blocks of a page, as (info string, text)."""
    return [(m["info"].strip(), m["body"]) for m in _FENCE.finditer(page.read_text())]


def rows(text: str) -> Iterator[list[str]]:
    """The rows of all tables."""
    for line in text.splitlines():
        if line.startswith("|"):
            cells = [cell.strip().replace(r"\|", "|") for cell in re.split(r"(?<!\\)\|", line)[1:-1]]
            if not set("".join(cells)) <= set("-:"):
                yield cells


def section(text: str, heading: str) -> str:
    """The text under a heading, up to the next heading of any level."""
    begin = text.index(f"\n{heading}\n") + len(heading) + 2
    return re.split(r"^#", text[begin:], maxsplit=1, flags=re.MULTILINE)[0]


def tables() -> dict[str, type[BaseModel]]:
    found = {name: field.annotation for name, field in Config.model_fields.items()}
    return {name: it for name, it in found.items() if isinstance(it, type) and issubclass(it, BaseModel)}


def walk() -> list[tuple[str, list[str]]]:
    """The snippets to run, each with the output that the page shows for it."""
    found: list[tuple[str, list[str]]] = []
    for info, body in blocks(DOCS / "sandbox.md"):
        if info == "sh run":
            found.append((body, []))
        elif info == "text":
            found[-1][1].extend(body.splitlines())
    return found


def plain(line: str) -> str:
    """Normalize what varies between runs: times, pids, versions and column widths."""
    line = re.sub(r"\b\d+(\.\d+)? s\b", "# s", line)
    line = re.sub(r"\b(up|seen) \d+\w+", r"\1 #", line)
    line = re.sub(r"\S+ up #", "# up #", line)
    line = re.sub(r"\bpid \d+", "pid #", line)
    return " ".join(line.split())


def follows(shown: list[str], output: list[str]) -> str:
    """The first documented line that is missing from the output or out of order; empty if there is none."""
    lines = iter([plain(line) for line in output])
    for line in shown:
        begin, dots, _ = line.partition("...")
        if line != "..." and not any(
            output.startswith(plain(begin)) if dots else output == plain(begin) for output in lines
        ):
            return line
    return ""


def walk_through(home: Path, commands: Path, more: dict[str, str], user: str | None = None) -> None:
    """Run the sandbox page's commands in a home directory, and compare what they print with the page."""
    steps = walk()
    assert len(steps) > 4
    script = "set -eu\n" + "".join(f"echo '@@ {i}'\n{body}" for i, (body, _) in enumerate(steps)) + "echo '@@ end'\n"
    environ = {
        **{k: v for k, v in os.environ.items() if not k.startswith(("O2CB_", "OCFS2_"))},
        "HOME": str(home),
        "PATH": f"{commands}:{os.environ['PATH']}",
        **more,
    }
    with subprocess.Popen(
        ("bash", "-c", script),
        cwd=home,
        user=user,
        env=environ,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    ) as shell:
        try:
            output, _ = shell.communicate(timeout=PATIENCE)
        except subprocess.TimeoutExpired:
            os.killpg(shell.pid, signal.SIGKILL)
            pytest.fail(f"it hangs after:\n{shell.communicate()[0]}")
    printed = re.split(r"^@@ .*\n", output, flags=re.MULTILINE)[1:]
    assert shell.returncode == 0, output
    assert len(printed) == len(steps) + 1
    for (body, shown), text in zip(steps, printed, strict=False):
        assert follows(shown, text.splitlines()) == "", f"the page shows, for\n{body}\na line that is not in\n{text}"
    assert not (home / "box" / "hub.json").exists(), "the sandbox is still running"


NAMES = (
    *("install", "operations", "migration", "dlm-users", "other-drivers"),
    *("o2cb", "fencing", "upgrading", "second-link", "recipes"),
)
PAGES = [DOCS / f"{name}.md" for name in NAMES]
EXAMPLE_DISK = "/dev/disk/by-id/wwn-0x5000"
"""How the pages name a disk. The installation has DISK, for which this stands here too."""
BLOCKS = [(info, re.sub(r"\bDISK\b", EXAMPLE_DISK, body)) for page in PAGES for info, body in blocks(page)]


def snippets(info: str) -> list[str]:
    found = [body for i, body in BLOCKS if i == info]
    assert found, info
    return found


def typed(name: str) -> list[str]:
    """The commands of one block."""
    [body] = snippets(f"sh {name}")
    return body.splitlines()


def without_the_module(line: str) -> str:
    """A command of the manual for a machine that cannot build ocfs2_safe_writes, such as User-Mode Linux."""
    if line.startswith("apt-get install"):
        return line.removesuffix(" linux-headers-$(uname -r)").removesuffix(" dkms linux-headers-amd64")
    return line.replace("setup volume", "setup volume --without-safe-writes")


def with_waiver(text: str) -> str:
    """A controld.toml of the manual for such a machine. Any other file stays as it is."""
    return text.replace("[kernel]\n", "[kernel]\nsafe_writes = false\n")


@cache
def corosync_key() -> bytes:
    """A corosync key, generated as the manual describes."""
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run(("bash", "-ec", *typed("key")), cwd=directory, check=True)
        return Path(directory, "authkey").read_bytes()
