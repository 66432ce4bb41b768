"""Decides by what the distribution offers what the package has to carry: `distribution.py QUESTION`.

bundled      the requirements of pyproject.toml that it lacks or has too old, for pip
depends      the others, as Debian dependencies
lvm-adopt    "yes" if its lvmlockd needs the script of that name
"""

import functools
import os
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

DEBIAN_NAMES: Final = {"cffi": "python3-cffi-backend"}  # the rest of cffi is only a compiler and a parser
LVM: Final = "lvm2-lockd"
LVM_NEEDS_ADOPT: Final = "2.03.31"


@functools.cache
def candidates() -> dict[str, str]:
    """The versions that apt would install. It is asked once, because without its index each call parses all lists."""
    command = ("apt-cache", "policy", LVM, *(package for _, package, _ in libraries()))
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
        yield name, DEBIAN_NAMES.get(name, f"python3-{name}"), minimum


def answer(question: str) -> str:
    """See the module's docstring."""
    if LVM not in candidates():
        raise SystemExit("apt does not know this distribution's packages. Run: apt-get update")
    if question == "lvm-adopt":
        return "yes" if offers(LVM, LVM_NEEDS_ADOPT) else ""
    if question == "bundled":
        return " ".join(name for name, package, minimum in libraries() if not offers(package, minimum))
    return ", ".join(f"{package} (>= {minimum})" for _, package, minimum in libraries() if offers(package, minimum))


if __name__ == "__main__":
    sys.stdout.write(f"{answer(sys.argv[1])}\n")
