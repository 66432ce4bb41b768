"""Reads user-written files, with limits that keep rejecting a bad file fast."""

import os
import tomllib
from pathlib import Path
from typing import Any, Final, NoReturn

from libo2cb.config.problems import ConfigError, Problem, syntax_problem
from libo2cb.config.text import decode, exceeded_limit, plain, stray_byte

MAX_FILE_BYTES: Final = 256 * 1024
"""For scale: 128 nodes with three fence devices each take 76 KB, and twice that in UTF-16."""


def refuse(path: Path, why: str, line: int | None = None) -> NoReturn:
    """Raise a ConfigError for a problem that is not tied to a key."""
    raise ConfigError(path, (Problem("", why, line),))


def read_bytes(path: Path, max_bytes: int) -> bytes:
    """Read a file, which may be a pipe.

    Raises:
        ConfigError: it cannot be read, or is too large.
    """
    try:
        # A blocking open of a named pipe without a writer would never return.
        with open(path, "rb", opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK)) as file:
            os.set_blocking(file.fileno(), True)
            raw = file.read(max_bytes + 1)
    except OSError as error:
        refuse(path, f"cannot be read: {error.strerror}")
    if len(raw) > max_bytes:
        refuse(path, f"is larger than {max_bytes} bytes: is it the right file?")
    return raw


def read_text(path: Path, max_bytes: int = MAX_FILE_BYTES) -> str:
    """Read and decode a file, which may be a pipe.

    Raises:
        ConfigError: it cannot be read, or is too large.
    """
    try:
        return decode(read_bytes(path, max_bytes))
    except UnicodeDecodeError:
        refuse(path, "is truncated UTF-16: save it again as UTF-8")


def parse_toml(text: str, path: Path) -> dict[str, Any]:
    """Parse TOML. `path` is used in error messages.

    Raises:
        ConfigError: it is not valid TOML, or exceeds the limits.
    """
    text = plain(text)
    if (line := stray_byte(text)) is not None:
        refuse(path, "is not valid UTF-8, which TOML requires: save it as UTF-8", line)
    if found := exceeded_limit(text):
        refuse(path, f"{found[0]}: is it the right file?", found[1])
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise ConfigError(path, (syntax_problem(str(error), text),)) from error
