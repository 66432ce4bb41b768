"""Gives each test file a key. Its pass counts for as long as that key stays the same."""

import functools
import platform
import re
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from tests.apart.inputs import LAB, MODELS, Inputs
from tests.real.vm.lab import cache, debian, kernel, uml
from tests.real.vm.lab.stock import NEWEST

_WITHOUT_EFFECT: Final = (":!build", ":!.ci", ":!*record.tsv", ":!*results.jsonl")
_NOT_PROSE: Final = re.compile(rb"(?ms)^ *```.*?^ *```$|^#[^\n]*|^\d+\. (?:\*\*On .*?\*\*)?|`[^`]+`")
"""What tests take from a page: code, headings, and the number and place of each step."""


def _git(*words: str) -> str:
    return subprocess.run(("git", *words), check=True, stdout=subprocess.PIPE, text=True).stdout


def commit() -> str:
    """The commit, with a plus sign if anything has been edited since."""
    edited = _git("status", "--porcelain", "--untracked-files=no", "--", *_WITHOUT_EFFECT)
    return _git("rev-parse", "--short", "HEAD").strip() + ("+" if edited else "")


def files() -> list[str]:
    """The project's files, whether they are committed or not."""
    names = _git("ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *_WITHOUT_EFFECT).split("\0")
    return [name for name in names if Path(name).is_file()]


def keys(tests: Iterable[str]) -> dict[str, str]:
    """For each test file, a hash of its inputs and of the versions of the programs that it runs on."""
    inputs, digest = Inputs(files()), functools.cache(_digest)

    def key(test: str) -> str:
        used, versions = sorted(inputs.of(test)), [platform.python_version()]
        if not test.startswith(MODELS):
            versions.append(installed("corosync", "ocfs2-tools", "systemd"))
        if any(file.startswith(LAB) for file in used):
            versions += [installed("qemu-system-x86"), *guest_versions()]
        return cache.digest([*map(digest, used), *versions])

    return {test: key(test) for test in tests}


def _digest(file: str) -> str:
    content = Path(file).read_bytes()
    return cache.digest([file, *(_NOT_PROSE.findall(content) if file.endswith(".md") else [content])])


@functools.cache
def installed(*packages: str) -> str:
    """The versions that this machine has."""
    try:
        return cache.run("dpkg-query", "--show", *packages, check=False)
    except cache.Unavailable:
        return ""


@functools.cache
def guest_versions() -> list[str]:
    """The kernels that the lab would boot, and the QEMU that runs inside its guests."""
    packages = (
        *((kernel.META, suite) for suite in ("", debian.SUITE, uml.STABLE, NEWEST)),
        *(("user-mode-linux", suite) for suite in ("", debian.SUITE, uml.STABLE, uml.FASTEST)),
        ("qemu-system-x86", uml.STABLE),
    )
    try:
        return [cache.candidate(*each).entry for each in packages]
    except cache.Unavailable:
        return []  # no earlier pass has this key
