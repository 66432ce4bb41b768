"""Writes the man pages and completions: `python -m libo2cb.system.man_pages docs/configuration.md DESTDIR/usr`.

Both are made from what the command itself reads its arguments with, and shows for --help. This needs
argparse-manpage and shtab, which only a package's build installs.
"""

import argparse
import textwrap
from collections.abc import Iterator
from importlib import import_module
from importlib.metadata import EntryPoint, distribution
from pathlib import Path
from typing import Final, NoReturn
from unittest.mock import patch

import shtab
from argparse_manpage.manpage import Manpage, get_reproducible_date

from libo2cb.ctl import parser as ctl
from libo2cb.system import config_page
from libo2cb.system.config_page import escaped
from libo2cb.system.install import COMMANDS

PROJECT: Final = distribution("ocfs2-controld")
MANUAL: Final = "OCFS2 on corosync"
FILES: Final = r""".TP
.I /etc/ocfs2/controld.toml
The configuration; see
.BR controld.toml (5).
.TP
.I /usr/share/doc/ocfs2\-controld/docs
The manual; begin with install.md."""


class Parsing(BaseException):
    """A command is about to read its arguments, with this parser."""


def parser_of(entry: EntryPoint) -> argparse.ArgumentParser:
    """Run a command as far as its parser."""
    if entry.name == ctl.COMMAND:
        return ctl.build()

    def stop(parser: argparse.ArgumentParser, *_: object) -> NoReturn:
        raise Parsing(parser)

    try:
        with patch.object(argparse.ArgumentParser, "parse_args", stop):
            entry.load()([])
    except Parsing as parsing:
        parser: argparse.ArgumentParser = parsing.args[0]
        parser.prog = Path(COMMANDS[entry.name][0]).name
        return parser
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
    if usage:
        made.add_section("synopsis", "=", forms(usage.replace(entry.name, Path(place).name)))
    return finished(made, place, purpose)


def ctl_pages(parser: argparse.ArgumentParser, purpose: str) -> Iterator[tuple[str, str]]:
    """The name and man page of ocfs2_ctl and of each subcommand, such as ocfs2_ctl-fence-test."""
    subcommands = next((a for a in parser._actions if isinstance(a, argparse._SubParsersAction)), None)  # noqa: SLF001
    listed = []
    for subparser in subcommands.choices.values() if subcommands else ():
        summary = ctl.SUBCOMMANDS[subparser.prog.partition(" ")[2]]
        listed += [".TP", f".BR {escaped(subparser.prog.replace(' ', '-'))} (8)", escaped(summary)]
        yield from ctl_pages(subparser, summary)
    usage = " ".join(parser.format_usage().removeprefix(f"usage: {parser.prog}").split())
    if subcommands:
        vars(subcommands)["container"]._group_actions.remove(subcommands)  # noqa: SLF001 (each has a page of its own)
    description = parser.description or ""
    examples, _, remark = (parser.epilog or "").removeprefix("examples:\n").partition("\n\n")
    parser.description = parser.epilog = None
    made = Manpage(parser)
    made.prog = parser.prog.replace(" ", "-")
    made.add_section("synopsis", "=", f".B {parser.prog}\n{escaped(usage)}")
    made.add_section("description", "=", escaped(description.strip()).replace("\n\n", "\n.PP\n"))
    if listed:
        made.add_section("subcommands", "=", "\n".join(listed))
    made.add_section("examples", "=", f".nf\n{escaped(textwrap.dedent(examples))}\n.fi")
    if parser.prog == ctl.COMMAND:
        made.add_section("flags of ocfs2_hb_ctl", "=", escaped(remark))
    yield made.prog, finished(made, f"sbin/{made.prog}", purpose)


def finished(made: Manpage, place: str, purpose: str) -> str:
    """A man page as roff, with the parts that all pages share."""
    made.source, made.manual = f"{PROJECT.name} {PROJECT.version}", MANUAL
    made.section, made.description = section_of(place), purpose
    made.add_section("files", ">", FILES)
    others = [f".BR {Path(other).name} ({section_of(other)})," for other, _ in COMMANDS.values() if other != place]
    made.add_section("see also", ">", "\n".join((*others, ".BR ocfs2 (7)")))
    return str(made).replace("\n.SH NAME", "\n.ad l\n.nh\n.SH NAME", 1)


def forms(usage: str) -> str:
    """A text of --help as roff. In a line, two blanks or more part a form from what it does."""
    lines = []
    for line in escaped(usage.removeprefix("usage:")).splitlines():
        form, _, meaning = line.strip().partition("  ")
        lines += [".TP", rf"\fB{form}\fR", rf"\&{meaning.strip()}"] if meaning else [".PP", rf"\&{form}"]
    return "\n".join(lines)


def completion(entry: EntryPoint) -> str:
    """A command's completion for bash."""
    parser = parser_of(entry)
    complete_files(parser)
    return str(shtab.complete(parser, "bash"))


def complete_files(parser: argparse.ArgumentParser) -> None:
    """Mark the arguments that name files, in subcommands too."""
    for action in parser._actions:  # noqa: SLF001 (argparse shows them in no other way)
        if action.metavar == "FILE" or action.dest in {"config", "device", "directory", "home", "place", "target"}:
            vars(action)["complete"] = shtab.FILE
        for subparser in action.choices.values() if isinstance(action.choices, dict) else ():
            complete_files(subparser)


def main() -> None:
    """Write all pages and completions."""
    parser = argparse.ArgumentParser(prog="libo2cb.system.man_pages")
    parser.add_argument("reference", type=Path, help="docs/configuration.md of the source")
    parser.add_argument("prefix", type=Path, help="the directory that contains share, such as DESTDIR/usr")
    options = parser.parse_args()
    root, reference = options.prefix, options.reference.read_text("utf-8")
    write(root, "share/man/man5/controld.toml.5", config_page.page(reference, PROJECT.version, get_reproducible_date()))
    for command, (place, purpose) in COMMANDS.items():
        entry = PROJECT.entry_points[command]
        name, section = Path(place).name, section_of(place)
        pages = ctl_pages(parser_of(entry), purpose) if command == ctl.COMMAND else [(name, page(entry))]
        for path, text in (
            *((f"share/man/man{section}/{title}.{section}", text) for title, text in pages),
            (f"share/bash-completion/completions/{name}", completion(entry)),
        ):
            write(root, path, text)


def write(root: Path, path: str, text: str) -> None:
    """Write a file below the prefix."""
    file = root / path
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text, "utf-8")


if __name__ == "__main__":
    main()
