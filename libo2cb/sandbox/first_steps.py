"""First steps in a new sandbox: a volume to mount, and the commands to try next."""

import os
import shlex
from pathlib import Path
from typing import Final

from libo2cb.config import ENVIRONMENT
from libo2cb.sandbox.arguments import HOME
from libo2cb.sandbox.homes import Sandbox

_IMAGE: Final = Path(__file__).with_name("volume.img")
_CLUSTER_NAME: Final = slice(0x2168, 0x2178)
"""The cluster's name in the image, whose superblock is at 0x2000; see libo2cb.kernel.disks.superblock."""


def make_volume(sandbox: Sandbox, cluster: str) -> Path:
    """Write a volume image for this cluster into the sandbox, and return its path.

    The name includes the cluster's, so that a later `up --cluster` gets its own. An existing file may be the user's,
    and is kept.
    """
    path = sandbox.root / f"{cluster}-volume.img"
    if not os.path.lexists(path):
        image = bytearray(_IMAGE.read_bytes())
        image[_CLUSTER_NAME] = os.fsencode(cluster).ljust(_CLUSTER_NAME.stop - _CLUSTER_NAME.start, b"\0")
        path.write_bytes(image)
    return path


def describe(sandbox: Sandbox, volume: Path) -> str:
    """Return commands that mount the volume, show the status and stop the sandbox."""
    commands = (
        ("export", f"{HOME}={sandbox.root}"),
        ("export", f"{ENVIRONMENT}={sandbox.node('n1').config}"),
        ("o2cb_sandbox", "mount", "n1", str(volume), "/srv/vm"),
        ("ocfs2_ctl", "status"),
        ("o2cb_sandbox", "down"),
    )
    return "Try next:\n" + "\n".join(f"  {shlex.join(command)}" for command in commands)
