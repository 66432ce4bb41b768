"""Controls a program's imports. A daemon's happen once, before it is ready, and skip what it never uses.

asyncio and pydantic load OpenSSL if Python has it, which costs six megabytes in a daemon that uses only local sockets.
structlog loads rich if it is installed, which costs five more for console tracebacks that a daemon never shows. All
three work without these, as they do on a machine that lacks them.
"""

import gc
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec


@contextmanager
def without(*names: str) -> Iterator[None]:
    """Make these modules unimportable within the block, unless they are already loaded."""
    hidden = [name for name in names if name not in sys.modules]
    sys.modules.update(dict.fromkeys(hidden))  # type: ignore[arg-type]  # None makes the import fail
    try:
        yield
    finally:
        for name in hidden:
            del sys.modules[name]


@contextmanager
def permanent() -> Iterator[None]:
    """Wrap a program's imports: exempt the imported objects from garbage collection, as none becomes garbage."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


def without_pydantic_plugins() -> None:
    """Keep pydantic from reading the metadata of every installed package before its first validation."""
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")


@contextmanager
def lean() -> Iterator[None]:
    """Wrap a daemon's imports: make them `permanent`, and skip OpenSSL."""
    # Some Python builds get their hash functions only from OpenSSL.
    own_hashes = any(find_spec(name) for name in ("_sha256", "_sha2"))
    with permanent(), without("ssl", *(["_hashlib"] if own_hashes else [])):
        yield
