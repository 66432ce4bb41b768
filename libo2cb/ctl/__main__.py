"""The entry point of `ocfs2_ctl`."""

import re
import sys
from collections.abc import Sequence
from contextlib import nullcontext
from functools import partial
from importlib import import_module
from typing import Final

from libo2cb.command_line import parse_arguments
from libo2cb.ctl.parser import COMMAND, SUBCOMMANDS, build
from libo2cb.imports import permanent

_HB_CTL_ACTION: Final = re.compile(
    r"-v*[SKIP].*|--(fenced|check|fence-test|unfence|convert|replace|node-up|node-down).*"
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    arguments = sys.argv[1:] if argv is None else list(argv)
    if _is_hb_ctl_form(arguments):
        from libo2cb.ctl import hb_ctl  # noqa: PLC0415 (--help should not wait for it)

        return hb_ctl.main(arguments, COMMAND)
    try:
        options = parse_arguments(build(arguments), arguments)
    except SystemExit as done:  # --help, --version or a usage error
        return int(done.code or 0)
    with permanent() if argv is None else nullcontext():
        from libo2cb.command import helper  # noqa: PLC0415 (the same)

        module = import_module(options.module)
    action = partial(helper.traced, module.run, options)
    interrupted = getattr(module, "INTERRUPTED", "interrupted")
    return helper.guarded(COMMAND, options.usage(), action, failed=1, interrupted=(interrupted, 1))


def _is_hb_ctl_form(arguments: Sequence[str]) -> bool:
    """Whether the command line uses the flags of ocfs2_hb_ctl instead of a subcommand."""
    if arguments and any(name.split()[0] == arguments[0] for name in SUBCOMMANDS):
        # The SERVICE of -S and -K may come first, and may happen to have the name of a subcommand.
        return not {"-S", "-K"}.isdisjoint(arguments)
    return any(map(_HB_CTL_ACTION.fullmatch, arguments))


if __name__ == "__main__":
    sys.exit(main())
