"""Lets status work with an invalid configuration file.

A daemon reads the file only at startup, so a later typo does not affect it. Status must still find the running
daemons, and warn that they could not be restarted.
"""

from pydantic import ValidationError

from libo2cb.config import Config, ConfigError
from libo2cb.config.reading import parse_toml, read_text


def without_mistakes(error: ConfigError) -> Config | None:
    """The configuration without its invalid keys; None if too little is left, or if it is not valid TOML."""
    if not all(problem.key for problem in error.problems):
        return None  # the file as a whole is wrong
    try:
        data = parse_toml(read_text(error.path), error.path)
    except ConfigError:
        return None
    for problem in error.problems:
        table, _, key = problem.key.partition(".")
        if table == "fencing":
            data[table] = {"kind": "manual"}  # its keys depend on each other, and status does not need them
        elif not key:
            data.pop(table, None)
        elif isinstance(data.get(table), dict):
            data[table].pop(key.partition(".")[0], None)
    try:
        return Config.model_validate(data)
    except ValidationError:
        return None
