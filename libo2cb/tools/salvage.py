"""A configuration file with a mistake in it, as status goes on with it.

A daemon reads its file once, at start. The daemons of A run, and a filesystem is stopped, when somebody writes `prot`
for `port`: status still finds them, and says that none of them could start anew.
"""

import tomllib

from pydantic import ValidationError

from libo2cb.config import Config, ConfigError
from libo2cb.config.text import decode, plain


def without_mistakes(error: ConfigError) -> Config | None:
    """The configuration that is left without the keys that are wrong; None where too little is left, or no TOML."""
    try:
        data = tomllib.loads(plain(decode(error.path.read_bytes())))
    except (OSError, ValueError):
        return None
    for problem in error.problems:
        table, _, key = problem.key.partition(".")
        if table == "fencing":
            data[table] = {"kind": "manual"}  # its keys need each other, and no daemon is found by them
        elif not key:
            data.pop(table, None)
        elif isinstance(data.get(table), dict):
            data[table].pop(key.partition(".")[0], None)
    try:
        return Config.model_validate(data)
    except ValidationError:
        return None
