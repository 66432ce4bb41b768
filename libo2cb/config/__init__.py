"""The configuration file, controld.toml.

The keys:

    model.py    all tables but one, and the functions that load them
    fencing.py  the table [fencing], with its devices
    values.py   the types of the values, with their limits
    scope.py    the keys that have no effect with some engines and drivers
    public.py   what other users than root know of the file

Reading:

    reading.py       reads and parses a file, within limits
    text.py          decodes it, and finds the line of a key
    system_files.py  reads the files of other programs, as those do

Errors:

    problems.py  words a wrong key or value
    syntax.py    words a syntax error
    retyped.py   finds options of fence agents that TOML would change
"""

from libo2cb.config.fencing import Fencing
from libo2cb.config.model import (
    DEFAULT_PATH,
    ENVIRONMENT,
    STATE_DIR,
    Cluster,
    Config,
    Engine,
    Kernel,
    Log,
    Sockets,
    Status,
    Timeouts,
    find_config,
    load,
    parse,
)
from libo2cb.config.problems import ConfigError
from libo2cb.config.reading import MAX_FILE_BYTES
from libo2cb.config.values import SUN_PATH_BYTES

__all__ = [
    "DEFAULT_PATH",
    "ENVIRONMENT",
    "MAX_FILE_BYTES",
    "STATE_DIR",
    "SUN_PATH_BYTES",
    "Cluster",
    "Config",
    "ConfigError",
    "Engine",
    "Fencing",
    "Kernel",
    "Log",
    "Sockets",
    "Status",
    "Timeouts",
    "find_config",
    "load",
    "parse",
]
