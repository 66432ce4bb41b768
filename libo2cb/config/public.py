"""What other users than root know of controld.toml. They cannot read it, because its table [fencing] can hold a secret.

A daemon that starts leaves the other tables in the run directory. They are enough to find the daemons and ask for their
reports. The copy outlasts the daemon, so that status can say why that has ended.
"""

import json
import os
import stat
import zlib
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.config.model import Config, Sockets
from libo2cb.files import read_json, store

DIRECTORY: Final = Sockets.model_construct().run
"""Not sockets.run, since the reader does not know that."""
_DEFAULTS: Final = {"engine": {"kind": "corosync"}, "kernel": {"driver": "dlm"}}


def publish(config: Config, path: Path) -> None:
    """Leave the copy of the file that `config` was read from. A full run directory is not an error."""
    with suppress(OSError):
        # The many files of sandboxes are open to all.
        if config.engine.kind != "sandbox" or not path.stat().st_mode & stat.S_IROTH:
            tables = config.model_dump(mode="json", exclude={"fencing"}, exclude_unset=True)
            fencing = {"kind": "manual", "cache_survives": config.fencing.cache_survives}  # status needs that key
            store(_copy_of(path), json.dumps(tables | {"fencing": fencing}))


def publish_safe_writes(path: Path, *, value: bool) -> None:
    """Bring kernel.safe_writes up to date in the copy, if there is one. It changes without a restart of the daemons."""
    published = read_json(_copy_of(path), Config.model_validate)
    if published and published.kernel.safe_writes != value:
        kernel = published.kernel.model_copy(update={"safe_writes": value})
        publish(published.model_copy(update={"kernel": kernel}), path)


def is_closed(path: Path) -> bool:
    """Whether this user may not read the file."""
    return not os.access(path, os.R_OK, effective_ids=True)


def load_public(path: Path) -> Config:
    """The file without [fencing], as a daemon has last read it. If none has in this boot, the package's settings."""
    published = read_json(_copy_of(path), Config.model_validate)
    return published or Config.model_validate(_DEFAULTS)


def run_file(kind: str, path: Path) -> Path:
    """Return the name, without a suffix, of a file in the run directory that belongs to this configuration file."""
    return DIRECTORY / f"{kind}-{zlib.crc32(os.fsencode(path.resolve())):08x}"


def _copy_of(path: Path) -> Path:
    return run_file("public", path).with_suffix(".json")
