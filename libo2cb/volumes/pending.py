"""The file in which ocfs2-mount-retry.service lists the mounts that it is still trying. It ends with that service."""

import json
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.files import replace_file

FILE: Final = Path("/run/ocfs2-mount-retry/pending.json")


class PendingMount(NamedTuple):
    """A mount that the boot is still trying. `why` says what is missing."""

    mount_point: str
    source: str
    why: str


def save(mounts: Iterable[PendingMount]) -> None:
    """Write the file if that is possible. A full /run must not keep the volumes from being mounted."""
    with suppress(OSError):
        replace_file(FILE, json.dumps([mount._asdict() for mount in mounts]), mode=0o644)


def load() -> list[PendingMount]:
    """The mounts that the boot is still trying; none if the service is not running."""
    with suppress(OSError, ValueError, LookupError, TypeError):
        return [PendingMount(*(str(it[key]) for key in PendingMount._fields)) for it in json.loads(FILE.read_bytes())]
    return []
