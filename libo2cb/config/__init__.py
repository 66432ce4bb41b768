"""The configuration file, controld.toml. The keys are defined in model.py."""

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
