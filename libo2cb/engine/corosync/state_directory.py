"""Tests corosync's state directory. corosync stores each new ring id there, and exits if it cannot. Blocks."""

import os
import re
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.programs import run_program
from libo2cb.wording import shortage

DEFAULT: Final = "/var/lib/corosync"
KEY: Final = "system.state_dir"
TIMEOUT: Final = 5.0


def running_settings() -> dict[str, str]:
    """The settings and members of the running corosync, by their names in cmap. Empty if it does not answer."""
    with suppress(OSError):
        shown = run_program(("corosync-cmapctl", "totem.", "system.", "nodelist.", "runtime.members."), TIMEOUT).stdout
        return dict(re.findall(r"(?m)^(\S+) \(\w+\) = (.*)", shown))
    return {}


def why_unwritable(directory: str) -> str:
    """Why a ring id could not be stored; empty if it could. Nothing is changed.

    Only a write tells: a filesystem that has shut itself down after an error may still be listed as writable.
    """
    try:
        with tempfile.TemporaryFile(dir=directory, buffering=0) as probe:
            probe.write(bytes(8))
        for file in Path(directory).glob("ringid_*"):
            os.close(os.open(file, os.O_WRONLY | os.O_NONBLOCK))
    except OSError as error:
        return "" if shortage(error.errno) else f"it cannot store a ring id in {directory}: {error.strerror}"
    return ""
