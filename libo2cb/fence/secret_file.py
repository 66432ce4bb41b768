"""A device's file of secrets: lines NAME=VALUE. No message quotes anything of it."""

import os
import re
import shlex
import stat
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.config.fencing import option_name
from libo2cb.config.text import decode

MAX_BYTES: Final = 16 * 1024


class DeviceError(Exception):
    """A fence device cannot be used. The text says why.

    Attributes:
        do: what to do about it.
        urgent: retrying will not help, so the result of a fence includes `do`.
    """

    def __init__(self, why: str, do: str, *, urgent: bool = False) -> None:
        super().__init__(why)
        self.urgent = urgent
        self.do = do


class NotInstalled(DeviceError):
    """A program that a fence device needs is missing."""


class Secret(NamedTuple):
    """An option of an agent, and its line in the file."""

    name: str
    value: str
    line: int


def lines_with_comment(path: Path) -> list[int]:
    """The lines whose value seems to end in a comment. It is part of the value, for a password may hold a #.

    Raises:
        DeviceError: the file cannot be used.
    """
    lines = enumerate(re.split(r"\r\n?|\n", _text(path)), 1)
    values = ((number, line.partition("=")[2].strip()) for number, line in lines if not line.lstrip().startswith("#"))
    return [number for number, value in values if re.search(r"\s#", re.sub(r"""^("[^"]*"|'[^']*')""", "", value))]


def read_secrets(path: Path) -> list[Secret]:
    """The options in the file.

    Raises:
        DeviceError: it cannot be read, others can read or change it, or a line is not an option.
    """
    found = []
    for number, line in enumerate(re.split(r"\r\n?|\n", _text(path)), 1):
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        typed, _, value = line.partition("=")
        name, value = option_name(typed), re.sub(r"""^(["'])(.*)\1$""", r"\2", value.strip())
        if not value or not re.fullmatch(r"\w+", name) or name == "action":
            raise DeviceError(f"{path} line {number} is not NAME=VALUE", "write it as  password=VALUE")
        found.append(Secret(name, value, number))
    return found


def _text(path: Path) -> str:
    quoted = shlex.quote(str(path))
    try:
        with open(path, "rb", opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK)) as file:
            status = os.fstat(file.fileno())
            if not stat.S_ISREG(status.st_mode) or status.st_size > MAX_BYTES:
                raise DeviceError(
                    f"{path} is not a regular file of at most {MAX_BYTES} bytes", "name the right one in secrets"
                )
            if status.st_uid not in {0, os.geteuid()}:
                raise DeviceError(f"{path} belongs to user {status.st_uid}", f"chown root {quoted}")
            if status.st_mode & (stat.S_IRWXG | stat.S_IRWXO):
                raise DeviceError(f"{path} is accessible to other users", f"chmod 600 {quoted}")
            return decode(file.read())
    except PermissionError as error:
        raise DeviceError(f"{path} cannot be read: {error.strerror}", "run this as root") from None
    except OSError as error:
        do = "create it on every node, with a line password=VALUE and mode 600"
        raise DeviceError(f"{path} cannot be read: {error.strerror}", do) from None
    except UnicodeDecodeError:
        raise DeviceError(f"{path} is truncated UTF-16", "save it as UTF-8") from None
