"""Debian's fence agents, run from the lab's cache, and tables of the configuration for them."""

import json
import shlex
from pathlib import Path

import pytest

from tests.real.vm.lab import cache

PACKAGES = ("fence-agents", "python3-pycurl", "python3-pexpect", "python3-ptyprocess")


def agent(name: str, directory: Path, then: str = "") -> Path:
    """A program in a directory that runs the agent of this name, and then a line of shell. Skips without it."""
    try:
        root = cache.compiled(cache.unpacked(*PACKAGES))
        path = f"PYTHONPATH={root}/usr/share/fence:{root}/usr/lib/python3/dist-packages"
        command = ("env", path, f"{root}/usr/sbin/{name}")
        cache.run(*command, "--version")
    except cache.Unavailable as why:
        pytest.skip(str(why))
    return script(directory / name, f"{shlex.join(command)}\ncode=$?\n{then}\nexit $code")


def script(path: Path, text: str) -> Path:
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return path


def device(node: str, program: Path | str, more: str = "", **options: object) -> str:
    """A table [[fencing.device]]."""
    pairs = ", ".join(f"{name} = {json.dumps(value, default=str)}" for name, value in options.items())
    return f'[[fencing.device]]\nnode = "{node}"\nagent = "{program}"\noptions = {{ {pairs} }}\n{more}\n'


def plug(path: Path, state: str = "on") -> Path:
    """The file that is fence_dummy's device."""
    path.write_text(state)
    return path
