"""The files in the run directory that show which volumes `ocfs2_ctl fsck` is checking on this node.

A file is locked for as long as the command or its fsck runs. It is not empty from before the command takes the volume
until it has given it back. So one that is neither locked nor empty was left by a command that has been killed.
"""

import fcntl
import json
import os
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote_to_bytes

from protocol.damage import Check, Place
from protocol.json_messages import decode_versioned, read

_PREFIX: Final = "fsck-"
_VERSION: Final = 1


def file_of(run: Path, lockspace: str) -> Path:
    """The file of one volume."""
    return run / f"{_PREFIX}{quote(os.fsencode(lockspace), safe='')}"


def mark(descriptor: int, volume: Place) -> None:
    """Note in its file that a volume is being checked. On a full /run only the details are lost."""
    os.ftruncate(descriptor, 1)
    with suppress(OSError):
        os.pwrite(descriptor, json.dumps({"version": _VERSION, **asdict(volume)}).encode(), 0)


def on_this_node(run: Path) -> list[Check]:
    """The checks that run, or have been killed. Only root can see them."""
    found = []
    for path in sorted(run.glob(f"{_PREFIX}*")):
        with suppress(OSError), path.open("rb") as file:
            killed = False
            with suppress(BlockingIOError):
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
                killed = True
            if content := file.read():
                named = Place(os.fsdecode(unquote_to_bytes(path.name.removeprefix(_PREFIX))), "")
                found.append(Check(decode_versioned(content, _VERSION, lambda it: read(it, Place)) or named, killed))
    return found
