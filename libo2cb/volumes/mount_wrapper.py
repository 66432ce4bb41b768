"""Whether mount(8) goes through our helpers. Only the package installs the wrapper of OCFS2's.

Both refuse a writable mount without our module. The wrapper also removes nofail, and adds barrier=1.
"""

from pathlib import Path
from typing import Final

HELPER: Final = Path("/sbin/mount.ocfs2")


def helper(fstype: str) -> Path:
    """Return the program that mount(8) runs for a filesystem."""
    return HELPER if fstype == "ocfs2" else HELPER.with_suffix(f".{fstype}")


def is_installed(fstype: str = "ocfs2") -> bool:
    """Whether that program is ours."""
    try:
        with helper(fstype).open("rb") as file:
            return b"ocfs2-controld" in file.read(256)
    except OSError:
        return False
