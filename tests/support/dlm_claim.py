"""Checks whether dlm_controld could start."""

import fcntl
from pathlib import Path


def would_start(path: Path) -> bool:
    with path.open("a") as file:
        try:
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
    return True
