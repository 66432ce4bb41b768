"""Decides by what the distribution offers what the package has to carry: `distribution.py QUESTION`.

bundled      the requirements of pyproject.toml that it lacks, has too old, or compiles for one Python
pins         those and what they need, with versions and hashes from libraries.txt; for pip
depends      the others, as Debian dependencies

The package stays installed through an upgrade of the distribution, so the answers must hold for the next release too.
"""

import functools
import os
import re
import subprocess
import sys
import tomllib
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

FOR_ONE_PYTHON: Final = frozenset({"cffi", "pydantic"})
"""The next release compiles these only for its own Python. psutil uses the stable ABI, and the others are pure."""
WITNESS: Final = "lvm2-lockd"
"""Every release has this package, and hardly a machine that builds has it installed. So only apt's lists know it."""


@functools.cache
def candidates() -> dict[str, str]:
    """The versions that apt would install. It is asked once, because without its index each call parses all lists."""
    command = ("apt-cache", "policy", WITNESS, *(package for _, package, _ in libraries()))
    policy = subprocess.check_output(command, env={**os.environ, "LC_ALL": "C"}, text=True)  # noqa: S603
    return dict(re.findall(r"^(\S+):\n.*\n +Candidate: (\d\S*)", policy, re.MULTILINE))


def offers(package: str, minimum: str) -> bool:
    """Whether the distribution has at least this upstream version."""
    version = candidates().get(package, "").split(":", 1)[-1]
    compare = ("dpkg", "--compare-versions", version, "ge", minimum)
    return bool(version) and subprocess.call(compare) == 0  # noqa: S603


def libraries() -> Iterator[tuple[str, str, str]]:
    """The name on PyPI, the name in Debian and the minimum version of each library."""
    project = tomllib.loads((Path(__file__).parents[1] / "pyproject.toml").read_text("utf-8"))["project"]
    for name, minimum in (requirement.split(">=") for requirement in project["dependencies"]):
        yield name, f"python3-{name}", minimum


def pins(without: Collection[str]) -> str:
    """Return the entries of libraries.txt, except for these. Only the libraries that are always bundled need others."""
    text = Path(__file__).with_name("libraries.txt").read_text("utf-8")
    entries = text.replace("\\\n", "").splitlines()
    return "\n".join(entry for entry in entries if entry.partition("==")[0] not in without)


def answer(question: str) -> str:
    """See the module's docstring."""
    if WITNESS not in candidates():
        raise SystemExit("apt does not know this distribution's packages. Run: apt-get update")
    usable = {name for name, package, minimum in libraries() if name not in FOR_ONE_PYTHON and offers(package, minimum)}
    if question == "pins":
        return pins(without=usable)
    if question == "bundled":
        return " ".join(name for name, _, _ in libraries() if name not in usable)
    return ", ".join(f"{package} (>= {minimum})" for name, package, minimum in libraries() if name in usable)


if __name__ == "__main__":
    sys.stdout.write(f"{answer(sys.argv[1])}\n")
