"""Writes the systemd units into a directory: `python -m libo2cb.daemon.units /etc/systemd/system`."""

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from libo2cb.daemon.units import install


def main(arguments: Sequence[str] | None = None) -> int:
    """Write the units, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="libo2cb.daemon.units",
        description="Writes the systemd units of o2cb_controld and ocfs2_controld into a directory.",
        epilog="Then run: systemctl daemon-reload, and systemctl enable --now o2cb_controld ocfs2_controld",
    )
    parser.add_argument("directory", type=Path, help="such as /etc/systemd/system")
    parser.add_argument(
        "--programs",
        type=Path,
        default=Path(sys.executable).parent,
        metavar="DIR",
        help="directory that contains the two daemons (default: that of this Python, %(default)s)",
    )
    options = parser.parse_args(arguments)
    try:
        for file in install(options.directory, options.programs.absolute()):
            sys.stdout.write(f"{file}\n")
    except OSError as error:
        sys.stderr.write(f"libo2cb.daemon.units: {error.filename}: {error.strerror}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
