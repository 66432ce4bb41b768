"""The value types of the configuration, with their limits."""

import os
import re
import unicodedata
from pathlib import Path
from typing import Annotated, Any, Final

from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field

from libo2cb.kernel.limits import MAX_PORT, bad_cluster_name
from libo2cb.wording import describe_invisible, shown

SUN_PATH_BYTES: Final = 108
"""Size of sun_path in unix(7): a path with its NUL, or an abstract name with its leading NUL."""
SECRET: Final = re.compile(r"(?:snmp_priv_)?passw(?:or)?d|secret_key|api_?key|(?:api_?)?token|hexadecimal_kg")
"""Names of the fence agent options whose values are secret."""
PASSWORD_LIKE: Final = re.compile(rf"{SECRET.pattern}|community|\w*_(?:secret|passw(?:or)?d|token)")
"""SECRET, plus names that earlier releases accepted in the configuration file. The check warns about those."""


class ConfigTable(BaseModel):
    """A table of the file: frozen, and without keys that nobody knows."""

    # Only the validator of the whole file is needed, and it includes those of the tables.
    model_config = ConfigDict(extra="forbid", frozen=True, strict=True, defer_build=True)


class AtKey(ValueError):
    """An error found while validating a whole table, attributed to the key that needs fixing.

    Args:
        key: the key's name within the table.
        text: what is wrong, and what to do.
    """

    def __init__(self, key: str, text: str) -> None:
        super().__init__(text)
        self.key = key


def _trimmed(value: Any) -> Any:
    """Strip the spaces around a string.

    Raises:
        ValueError: it contains another invisible character.
    """
    return _seen(value.strip(" ")) if isinstance(value, str) else value


def _seen(text: str, *, lines: bool = False) -> str:
    if found := describe_invisible(text, lines=lines):
        raise ValueError(f'"{shown(text)}" contains an invisible character, {found}: retype it')
    return text


def _argument(text: str) -> str:
    return text if "\n" in text else _seen(text, lines=True)  # a script's comments may contain anything


def normalize_choice(value: Any) -> Any:
    """Normalize a value that must be one of a fixed set: NFKC, stripped and in lower case."""
    return unicodedata.normalize("NFKC", value).strip().lower() if isinstance(value, str) else value


def _socket_name(name: str) -> str:
    size = len(os.fsencode(name)) + (0 if name.startswith("@") else 1)
    if name in ("", "@"):
        raise ValueError('a socket needs a name: "@NAME" (abstract) or an absolute path')
    if not name.startswith(("@", "/")):
        raise ValueError(f'"{shown(name)}" is neither "@NAME" (abstract) nor an absolute path')
    if size > SUN_PATH_BYTES:
        raise ValueError(
            f'"{shown(name, SUN_PATH_BYTES)}": the name is {size} bytes long, but the kernel allows {SUN_PATH_BYTES}'
            " (sun_path in unix(7)): use a shorter directory, or an abstract name (@NAME)"
        )
    return name


def _absolute(path: Path) -> Path:
    if not path.is_absolute():
        raise ValueError(f'"{shown(str(path))}" is not an absolute path: write one that begins with /')
    return path


def _cluster_name(name: str) -> str:
    if why := bad_cluster_name(name):
        raise ValueError(
            f'"{shown(name)}" is not a valid cluster name: {why}; use the name that the membership layer reports'
        )
    return name


def _same_disks(value: Any) -> tuple[tuple[str, ...], ...]:
    example = '[["naa.600a0001", "naa.600b0002"]]'
    if not isinstance(value, list | tuple) or not all(isinstance(each, list | tuple) and each[1:] for each in value):
        raise ValueError(f"must have a list of two or more identifiers for each disk, such as {example}")
    found = tuple(tuple(str(name).strip().lower() for name in each) for each in value)
    for name in (name for each in found for name in each):
        if not re.fullmatch(r"(naa|eui|uuid)\.[0-9a-f]+", name):
            raise ValueError(f'"{shown(name)}" is not an identifier as a refused mount prints it, such as in {example}')
    return found


SameDisks = Annotated[tuple[tuple[str, ...], ...], BeforeValidator(_same_disks)]
SocketName = Annotated[str, BeforeValidator(_trimmed), AfterValidator(_socket_name)]
AbsolutePath = Annotated[Path, BeforeValidator(_trimmed), Field(strict=False), AfterValidator(_absolute)]
ClusterName = Annotated[str, BeforeValidator(_trimmed), AfterValidator(_cluster_name)]
Name = Annotated[str, BeforeValidator(_trimmed), Field(min_length=1)]
Argument = Annotated[str, Field(min_length=1), AfterValidator(_argument)]
Port = Annotated[int, Field(ge=1, le=MAX_PORT)]
Seconds = Annotated[float, Field(gt=0, le=86400, allow_inf_nan=False)]
Choice = BeforeValidator(normalize_choice)
"""Makes a choice case-insensitive."""
