"""Runs systemd's commands, and reads the properties of units.

All functions block, and raise OSError if the command is not installed, fails, or takes more than `seconds`.
"""

from collections.abc import Collection
from typing import Final

from libo2cb.programs import run_program

_SECONDS: Final = 120.0


def run(*command: str, seconds: float = _SECONDS) -> str:
    """Run a command, and return its output."""
    done = run_program(command, seconds)
    if done.code:
        raise OSError(f"{command[0]}: {done.stderr.strip()}")
    return done.stdout


def unit_property(unit: str, name: str, seconds: float = _SECONDS) -> str:
    """One property of a unit."""
    return run("systemctl", "show", "--value", f"--property={name}", unit, seconds=seconds).strip()


def show(units: Collection[str], *names: str, seconds: float = _SECONDS) -> dict[str, dict[str, str]]:
    """The named properties of each unit, read with one command."""
    command = ("systemctl", "show", "--all", f"--property={','.join(names)}", "--", *units)
    text = run(*command, seconds=seconds) if units else ""
    shown = [dict(line.split("=", 1) for line in block.splitlines()) for block in text.split("\n\n") if block]
    if len(shown) != len(units):  # in a chroot, systemctl ignores the command, and succeeds
        raise OSError("systemctl: it has not shown the units, so systemd does not seem to run here")
    return dict(zip(units, shown, strict=True))
