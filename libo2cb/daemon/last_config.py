"""The text of controld.toml with which a daemon has last started in this boot.

A node whose daemon does not come back under a mount is fenced, so a typing mistake must not keep it away. The copy is
in the run directory, and only its owner can read it, because it can hold a secret.
"""

from contextlib import suppress
from pathlib import Path

from libo2cb.config import Config, ConfigError, load, public
from libo2cb.files import store


def keep(config: Config, path: Path, text: str) -> None:
    """Store the text that `config` was read from. A full run directory does not stop the daemon."""
    if config.engine.kind != "sandbox":  # a sandbox writes only into its own directory
        with suppress(OSError):
            store(_copy_of(path), text.encode(errors="surrogateescape"), mode=0o600)


def find(path: Path) -> Config | None:
    """Return the last configuration from this file; None if there is none, or it is closed to this user."""
    with suppress(ConfigError):
        return load(_copy_of(path))
    return None


def _copy_of(path: Path) -> Path:
    return public.run_file("last", path).with_suffix(".toml")
