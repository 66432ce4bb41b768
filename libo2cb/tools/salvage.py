"""A configuration file with a mistake in it, as status goes on with it.

A daemon reads its file once, at start. The daemons of A run, and a filesystem is stopped, when somebody writes `prot`
for `port`: status still finds them, and says that none of them could start anew.
"""

from pydantic import ValidationError

from libo2cb.config import Config, ConfigError
from libo2cb.config.reading import parse_toml, read_text


def without_mistakes(error: ConfigError) -> Config | None:
    """The configuration that is left without the keys that are wrong; None where too little is left, or no TOML."""
    if not all(problem.key for problem in error.problems):
        return None  # the file as a whole is wrong
    try:
        data = parse_toml(read_text(error.path), error.path)
    except ConfigError:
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
