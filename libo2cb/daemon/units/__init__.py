"""The two systemd units, and `python -m libo2cb.daemon.units DIRECTORY`, which writes them there."""

from importlib import resources
from pathlib import Path
from typing import Final

from libo2cb.files import store

UNITS: Final = ("o2cb_controld.service", "ocfs2_controld.service")
PACKAGED: Final = "/usr/sbin/"
"""The default directory of the daemons in the units."""


def text(unit: str, programs: Path) -> str:
    """Return the text of a unit.

    Args:
        programs: the directory that contains the daemons.
    """
    packaged = (resources.files(__name__) / unit).read_text("utf-8")
    daemon = unit.removesuffix(".service")
    return packaged.replace(f"ExecStart={PACKAGED}{daemon}", f"ExecStart={_word(programs / daemon)}")


def _word(path: Path) -> str:
    """Quote a path as one argument in a unit's command line: systemd splits at spaces and expands %n and the like."""
    plain = str(path).replace("%", "%%")
    return f'"{plain}"' if " " in plain else plain


def install(directory: Path, programs: Path) -> list[Path]:
    """Write both units into a directory, replacing existing files, and return their paths.

    Raises:
        FileNotFoundError: a daemon is missing from `programs`, so its unit could not start.
        OSError: a unit cannot be written.
    """
    for unit in UNITS:
        (programs / unit.removesuffix(".service")).stat()
    written = [directory / unit for unit in UNITS]
    for file in written:
        store(file, text(file.name, programs))
    return written
