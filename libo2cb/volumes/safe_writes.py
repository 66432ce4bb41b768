"""Refuses a writable mount of OCFS2 while kernel.safe_writes is true and the module ocfs2_safe_writes does not work.

The wrapper of mount.ocfs2 runs this with its own arguments. The exit code is 0 if the mount may go on, and 32 if it is
refused. A refusal comes before the mount joins its group, so no other node notices it.
"""

import argparse
import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from libo2cb.config import Config, ConfigError, find_config, load
from libo2cb.kernel import safe_writes
from libo2cb.kernel.mounts import MOUNTINFO, mountinfo_lines
from libo2cb.volumes import mount_options
from libo2cb.volumes.mount_options import MountOptions
from libo2cb.wording import one_line

EXIT_REFUSED: Final = 32


def is_exposed(config: Config, mount_point: str) -> bool:
    """Whether a writable OCFS2 volume there holds the site's data.

    O2CB's control volume does not. GFS2 and LVM depend on it, and have to work without the module.
    """
    return Path(mount_point) != config.engine.volume


def refusal(config: Config, directory: str, how: MountOptions) -> str:
    """Return why this mount is refused, with the remedy; empty if it is not."""
    if not config.kernel.safe_writes or how.read_only or not is_exposed(config, directory):
        return ""
    obstacle = safe_writes.obstacle()
    if obstacle is None or (how.remount and _is_writable(directory)):
        return ""
    what = f"{directory} is not mounted writable, because {obstacle.why}. Without it, {safe_writes.RISK}"
    return f"{what}. Do: {obstacle.do}. Or mount it with -o ro; or {safe_writes.WAIVE}"


def _is_writable(directory: str) -> bool:
    """Whether the volume there takes writes already. To refuse a change of its other options would protect nothing."""
    lines = mountinfo_lines(Path(MOUNTINFO).read_bytes(), ("ocfs2",))
    return any(line.mount.mount_point == directory and b"rw" in line.options for line in lines)


def main(argv: Sequence[str] | None = None) -> int:
    """Judge a command line of mount.ocfs2, and return the exit code."""
    parser = argparse.ArgumentParser("mount.ocfs2", add_help=False)
    parser.add_argument("device")
    parser.add_argument("directory")
    for flag in ("-o", "-t", "-N"):
        parser.add_argument(flag, default="")
    options, _ = parser.parse_known_intermixed_args(argv)
    try:
        config = load(find_config(None))
    except ConfigError as error:
        sys.stderr.write(f"{error}\n")
        return 1
    directory = os.path.abspath(options.directory)  # noqa: PTH100 (mount(8) has resolved the links)
    if why := refusal(config, directory, mount_options.parse([options.o])):
        sys.stderr.write(f"mount.ocfs2: {one_line(why)}\n")
        return EXIT_REFUSED
    return 0


if __name__ == "__main__":
    sys.exit(main())
