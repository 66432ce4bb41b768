"""Installs the units, scripts, commands and default configuration: `python -m libo2cb.system DESTDIR`."""

import argparse
import re
import sys
from collections.abc import Sequence
from pathlib import Path

from libo2cb.system.install import Layout, install


def _path(text: str) -> Path:
    """A path that needs no quoting in a unit, in a script, or after `#!`."""
    if not re.fullmatch(r"/[\w/.+-]*", text) or ".." in Path(text).parts:
        raise argparse.ArgumentTypeError(
            f"{text!r} cannot be written into units and scripts. Use an absolute path of letters, digits and _.+-"
        )
    return Path(text)


def main(arguments: Sequence[str] | None = None) -> int:
    """Install the files, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="libo2cb.system",
        description="Installs the units, scripts, commands and default configuration. Existing configuration is kept.",
    )
    parser.add_argument("root", type=Path, metavar="DESTDIR", help="a package's staging directory, or /")
    for option, default, meaning in (
        ("--prefix", "/usr", "contains bin, sbin, lib and share (default: /usr)"),
        ("--units", None, "for systemd units; PATH-generators gets a generator (default: PREFIX/lib/systemd/system)"),
        ("--udev", None, "directory for udev rules (default: PREFIX/lib/udev/rules.d)"),
        ("--private", None, "directory for the units' scripts (default: PREFIX/lib/ocfs2-controld)"),
        ("--python", sys.executable, "the interpreter that has the modules (default: %(default)s)"),
    ):
        parser.add_argument(option, type=_path, default=default, metavar="PATH", help=meaning)
    parser.add_argument("--lvm-adopt", action="store_true", help="has no effect: that script is always installed")
    options = parser.parse_args(arguments)
    lib = options.prefix / "lib"
    layout = Layout(
        prefix=options.prefix,
        units=options.units or lib / "systemd/system",
        udev=options.udev or lib / "udev/rules.d",
        private=options.private or lib / "ocfs2-controld",
        python=options.python,
    )
    try:
        for file in install(options.root, layout):
            sys.stdout.write(f"{file}\n")
    except OSError as error:
        sys.stderr.write(f"libo2cb.system: {error}. The installation is incomplete: correct this and run it again.\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
