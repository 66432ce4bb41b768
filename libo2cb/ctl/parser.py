"""The command line of `ocfs2_ctl`. Its --help, man pages and completion all come from this parser.

A subcommand is one line in SUBCOMMANDS and two modules. The one in the package `usage` is named by its words joined
with "_" (`setup volume` is `setup_volume`), and provides:

    its docstring            the description in --help and in the man page
    EXAMPLES                 command lines, one per line
    add_arguments(parser)    optional: its own arguments. --config and -v are added for it

The other has its logic. It has the same name in this package, unless it is in `fence` or in _MODULES. It is imported
only to run the subcommand, so that nothing else pays for its libraries:

    run(options) -> int      the exit code; raises libo2cb.command.common.Failure to report an error
    INTERRUPTED              optional: the message after Ctrl-C
"""

import argparse
import re
import sys
import textwrap
from collections.abc import Sequence
from importlib import import_module
from typing import Any, Final, NoReturn

from libo2cb.command_line import SubcommandParser
from libo2cb.human import clean

COMMAND: Final = "ocfs2_ctl"
SUBCOMMANDS: Final = {
    "status": "show whether I/O can proceed; if not, why, and what to do",
    "check": "check that this node can mount, and can recover from a failure",
    "validate": "prove the storage, the network and the fence on this hardware",
    "ok-to-stop": "say whether the others would keep running without a node",
    "config": "print the configuration, and whether the daemons use it",
    "fence": "set up, test and run fencing",
    "fence setup": "set up a fencing method",
    "fence setup nvme": "fence by NVMe reservations on the shared disks",
    "fence setup sbd": "fence by sbd, with a small shared disk and a watchdog",
    "fence setup scsi": "fence by SCSI reservations on the shared disks",
    "fence drop": "stop fencing by the reservation of a disk",
    "fence test": "test the fence devices without fencing a node",
    "fence now": "fence a node at once, even a healthy one",
    "fence ack": "confirm that a failed node is powered off",
    "fence unfence": "give this node its access to the storage back",
    "setup": "set up this node",
    "setup volume": "mount a shared volume at every boot; format it first if asked",
    "setup o2cb": "add shared LVM and GFS2 to a running O2CB cluster",
    "grow": "grow a volume on a LUN or on a shared logical volume",
    "fsck": "check and repair a volume while no node can mount it",
    "waive": "end a finding about a volume without checking it",
    "convert": "translate the configuration of another cluster stack",
    "replace": "restart the daemons after an update or a change, keeping mounts",
    "history": "list past failures and recoveries, and where the time went",
    "metrics": "print this node's status as Prometheus metrics",
    "report": "write one archive for a bug report",
}
"""The summary of each subcommand. A name that begins other names is a group: it comes first and has no module."""

_MODULES: Final = {
    **{name: f"{name}.command" for name in ("check", "convert", "fsck", "history", "report", "status")},
    "validate": "validation.command",
    "waive": "fsck.waive",
}
"""The subcommands whose logic is in a folder, other than those of `fence`."""

_SUBCOMMAND: Final = "SUBCOMMAND"
_DESCRIPTION: Final = "Inspect and control a node of an OCFS2, GFS2 or shared LVM cluster."
_EPILOG: Final = f"""\
examples:
  {COMMAND} status
  {COMMAND} fence test --help

The flags of ocfs2_hb_ctl, such as -I, -S and -K, also work: see `{COMMAND} -I --help`."""


class Parser(SubcommandParser):
    """Accepts no abbreviated options, and exits with 1 on a usage error: for status and check, 2 means a fault."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(allow_abbrev=False, formatter_class=argparse.RawDescriptionHelpFormatter, **settings)

    def error(self, message: str) -> NoReturn:
        """Report a usage error and exit. If the subcommand is missing, list the subcommands."""
        if (typed := re.search(r"invalid choice: '(\w+)'", message)) and (meant := _reordered(self.prog, typed[1])):
            message = f"there is no {typed[1]} here; did you mean `{COMMAND} {meant}`?"
        usage = self.format_help() if message.endswith(f": {_SUBCOMMAND}") else self.format_usage()
        self.exit(1, f"{self.prog}: {clean(message)}\n{usage}")


def _reordered(command: str, word: str) -> str:
    """The one subcommand that has these words in another order, as `fence setup` for `setup fence`; else empty."""
    typed = {*command.split()[1:], word}
    found = [name for name in SUBCOMMANDS if typed <= set(name.split())]
    return found[0] if found and all(name.startswith(found[0]) for name in found) else ""


class _Version(argparse.Action):
    def __call__(self, parser: argparse.ArgumentParser, *_: object, **__: object) -> NoReturn:
        from libo2cb.version import describe  # noqa: PLC0415 (imports every protocol)

        sys.stdout.write(f"{describe(COMMAND)}\n")
        parser.exit()


def nonempty(text: str) -> str:
    """An argument type that refuses the empty string, which a script's unset variable expands to."""
    if not text:
        raise argparse.ArgumentTypeError("must not be empty")
    return text


def positive(text: str) -> int:
    """An argument type for a count."""
    if not re.fullmatch(r"[1-9][0-9]{0,3}", text):
        raise argparse.ArgumentTypeError(f'"{text}" is not a number from 1 to 9999')
    return int(text)


def add_json(parser: "argparse._ActionsContainer") -> None:
    """Add --json."""
    parser.add_argument("--json", action="store_true", help="print one JSON object instead of text")


def add_confirmation(parser: argparse.ArgumentParser) -> None:
    """Add --yes and --dry-run."""
    how = parser.add_mutually_exclusive_group()
    how.add_argument("--yes", "--yes-i-am-sure", action="store_true", help="do not ask for confirmation")
    how.add_argument("--dry-run", action="store_true", help="only show what would change")


def add_cache_answer(parser: argparse.ArgumentParser) -> None:
    """Add --cache-survives and --cache-is-volatile."""
    answer = parser.add_mutually_exclusive_group()
    answer.add_argument(
        "--cache-survives",
        action="store_const",
        const=True,
        help="the write cache that the disk reports survives a crash of the array; a wrong yes loses data",
    )
    answer.add_argument(
        "--cache-is-volatile",
        action="store_const",
        const=False,
        dest="cache_survives",
        help="that cache does not survive, or you are not sure",
    )


def build(arguments: Sequence[str] | None = None) -> Parser:
    """The parser: complete, or with only the options of the subcommand that these arguments name."""
    top = Parser(prog=COMMAND, description=_DESCRIPTION, epilog=_EPILOG)
    top.add_argument("-V", "--version", action=_Version, nargs=0, help="show the release and the protocol versions")
    _add_common(top)
    top.set_defaults(config=None, verbose=False)
    groups = {"": _subparsers(top)}
    for name, summary in SUBCOMMANDS.items():
        group, _, word = name.rpartition(" ")
        parser = groups[group].add_parser(word, help=summary)
        if members := [other for other in SUBCOMMANDS if other.startswith(f"{name} ")]:
            parser.description = f"{summary[0].upper()}{summary[1:]}."
            parser.epilog = f"examples:\n  {COMMAND} {members[0]} --help"
            groups[name] = _subparsers(parser)
        elif arguments is None or set(name.split()) <= set(arguments):
            _load(parser, name)
    return top


def _subparsers(parser: Parser) -> "argparse._SubParsersAction[Parser]":
    return parser.add_subparsers(title="subcommands", metavar=_SUBCOMMAND, required=True)


def _load(parser: Parser, name: str) -> None:
    stem = name.replace(" ", "_").replace("-", "_")
    module = import_module(f"{__package__}.usage.{stem}")
    parser.description = module.__doc__
    parser.epilog = f"examples:\n{textwrap.indent(module.EXAMPLES, '  ')}"
    if hasattr(module, "add_arguments"):
        module.add_arguments(parser)
    _add_common(parser)
    logic = _MODULES.get(name, stem.replace("fence_", "fence."))
    parser.set_defaults(module=f"{__package__}.{logic}", usage=parser.format_usage)


def _add_common(parser: Parser) -> None:
    # Without a default, a subcommand does not overwrite what was given before its name.
    parser.add_argument(
        "--config",
        metavar="FILE",
        type=nonempty,
        default=argparse.SUPPRESS,
        help="configuration file (default: $OCFS2_CONTROLD_CONFIG, or /etc/ocfs2/controld.toml)",
    )
    parser.add_argument(
        "-v",
        dest="verbose",
        action="store_true",
        default=argparse.SUPPRESS,
        help="trace messages to the daemons and calls to the kernel on stderr",
    )
