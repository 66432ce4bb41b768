"""Describes a parser to the fuzzer, and adapts its input."""

import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple


class Parser(NamedTuple):
    """How to call a parser with bytes, inputs that it accepts, and the errors with which it refuses others."""

    call: Callable[[bytes], object]
    samples: Sequence[bytes]
    errors: tuple[type[Exception], ...] = ()


def in_file(read: Callable[[Path], object], name: str = "input") -> Callable[[bytes], object]:
    def call(data: bytes) -> object:
        with tempfile.TemporaryDirectory() as directory:
            path = Path(directory, name)
            path.touch(0o600)
            path.write_bytes(data)
            return read(path)

    return call


def as_text(parse: Callable[[str], object]) -> Callable[[bytes], object]:
    return lambda data: parse(data.decode("utf-8", "surrogateescape"))
