"""Whether mount(8) goes through our wrapper, which removes nofail and adds barrier=1. Only the package installs it."""

from pathlib import Path
from typing import Final

HELPER: Final = Path("/sbin/mount.ocfs2")


def is_installed() -> bool:
    """Whether mount.ocfs2 is that wrapper."""
    try:
        with HELPER.open("rb") as file:
            return b"ocfs2-controld" in file.read(256)
    except OSError:
        return False
