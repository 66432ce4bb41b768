"""How a daemon imports its modules: once, before it is ready, and without what it never uses.

asyncio and pydantic load OpenSSL where Python has it: six megabytes, for a daemon that speaks on local sockets only.
structlog loads rich where it is installed, for tracebacks on a console that a daemon does not have: five more. All
three do without, as they do on a machine that lacks these.
"""

import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec


@contextmanager
def without(*names: str) -> Iterator[None]:
    """What is imported in this block finds no modules of these names, unless they are loaded already."""
    hidden = [name for name in names if name not in sys.modules]
    sys.modules.update(dict.fromkeys(hidden))  # type: ignore[arg-type]  # None: it cannot be imported
    try:
        yield
    finally:
        for name in hidden:
            del sys.modules[name]


@contextmanager
def lean() -> Iterator[None]:
    """For the imports of a daemon's program. Nothing of them is garbage, so the collector never looks at them."""
    # Some builds of Python take their hashes from OpenSSL alone.
    own_hashes = any(find_spec(name) for name in ("_sha256", "_sha2"))
    gc.disable()
    try:
        with without("ssl", *(["_hashlib"] if own_hashes else [])):
            yield
    finally:
        gc.freeze()
        gc.enable()
