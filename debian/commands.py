"""Writes each command of the package, with its man page and its completion: `commands.py ROOT`.

Both are made from what the command itself reads its arguments with, and shows for --help.
"""

import argparse
import sys
from importlib import import_module
from importlib.metadata import EntryPoint, distribution
from pathlib import Path
from typing import Final, NoReturn
from unittest.mock import patch

import shtab
from argparse_manpage.manpage import Manpage

PROJECT: Final = distribution("ocfs2-controld")
COMMANDS: Final = {
    "o2cb_controld": ("sbin/o2cb_controld", "keep the kernel's nodes as corosync says"),
    "ocfs2_controld": ("sbin/ocfs2_controld", "keep the groups of nodes that mount a volume"),
    "ocfs2_hb_ctl": ("sbin/ocfs2_ctl", "show, check and control a node of an OCFS2 cluster"),
    "mount.ocfs2": ("sbin/ocfs2_mount", "mount an OCFS2 volume, and say what the mount waits for"),
    "umount.ocfs2": ("sbin/ocfs2_umount", "unmount an OCFS2 volume"),
    "ocfs2_grow": ("sbin/ocfs2_grow", "grow a shared logical volume and the OCFS2 volume on it"),
    "o2cb_sandbox": ("bin/o2cb_sandbox", "run a whole cluster on this machine, without root"),
}
"""By its name in the wheel: a command's place in /usr, which is none of ocfs2-tools', and its line for apropos(1)."""
PROGRAM: Final = """#!/usr/lib/ocfs2-controld/bin/python3 -I
import sys

from {0.module} import {0.attr}

sys.exit({0.attr}())
"""
FILES: Final = r""".TP
.I /etc/ocfs2/controld.toml
The configuration.
.TP
.I /usr/share/doc/ocfs2\-controld/docs
The manual; begin with real\-cluster.md."""


class Parsing(BaseException):
    """A command is about to read its arguments, with this parser."""


def parser_of(entry: EntryPoint) -> argparse.ArgumentParser:
    """Run a command as far as its parser."""

    def stop(parser: argparse.ArgumentParser, *_: object) -> NoReturn:
        raise Parsing(parser)

    try:
        with patch.object(argparse.ArgumentParser, "parse_args", stop):
            entry.load()([])
    except Parsing as parsing:
        return parsing.args[0]
    raise SystemExit(f"{entry.name} reads no arguments with argparse")


def section_of(place: str) -> int:
    """Of the manual."""
    return 8 if place.startswith("sbin/") else 1


def page(entry: EntryPoint) -> str:
    """A command's man page."""
    place, purpose = COMMANDS[entry.name]
    # The tools have their help as one text, and parsers without any.
    usage = getattr(import_module(entry.module), "USAGE", None)
    made = Manpage(argparse.ArgumentParser(Path(place).name, add_help=False) if usage else parser_of(entry))
    made.source, made.manual = f"{PROJECT.name} {PROJECT.version}", "OCFS2 on corosync"
    made.section, made.description = section_of(place), purpose
    if usage:
        made.add_section("synopsis", "=", forms(usage))
    made.add_section("files", ">", FILES)
    others = [f".BR {Path(other).name} ({section_of(other)})," for other, _ in COMMANDS.values() if other != place]
    made.add_section("see also", ">", "\n".join((*others, ".BR ocfs2 (7)")))
    return str(made).replace("\n.SH NAME", "\n.ad l\n.nh\n.SH NAME", 1)


def forms(usage: str) -> str:
    """A text of --help as roff. In a line, two blanks or more part a form from what it does."""
    lines = []
    for line in usage.removeprefix("usage:").replace("\\", r"\e").replace("-", r"\-").splitlines():
        form, _, meaning = line.strip().partition("  ")
        lines += [".TP", rf"\fB{form}\fR", rf"\&{meaning.strip()}"] if meaning else [".PP", rf"\&{form}"]
    return "\n".join(lines)


def completion(entry: EntryPoint) -> str:
    """A command's completion for bash."""
    parser = parser_of(entry)
    for action in parser._actions:  # noqa: SLF001 (argparse shows them in no other way)
        if action.dest in {"config", "convert", "device", "directory", "home", "place", "target"}:
            action.complete = shtab.FILE
    return shtab.complete(parser, "bash")


def main(root: Path) -> None:
    """Write them below this directory."""
    for entry in PROJECT.entry_points.select(group="console_scripts"):
        place, _ = COMMANDS[entry.name]
        name, section = Path(place).name, section_of(place)
        for path, text in (
            (place, PROGRAM.format(entry)),
            (f"share/man/man{section}/{name}.{section}", page(entry)),
            (f"share/bash-completion/completions/{name}", completion(entry)),
        ):
            file = root / "usr" / path
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text, "utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
