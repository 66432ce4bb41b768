"""Checks that the module ocfs2_safe_writes works, now and after a reboot, and that it protects all writers.

The package runs this module as a program after each build, to say what is still missing.
"""

import sys
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.config import DEFAULT_PATH, Config, ConfigError, load
from libo2cb.human import some
from libo2cb.kernel import safe_writes
from libo2cb.kernel.safe_writes import MANUAL, NAME, RISK, WAIVE
from libo2cb.kernel.tasks import unprotected
from libo2cb.status.check_line import CheckLine, failed, note, passed
from libo2cb.volumes import mount_wrapper
from libo2cb.volumes.fstab import FstabLine
from libo2cb.volumes.safe_writes import is_exposed

TOPIC: Final = "module"


def check_safe_writes(
    config: Config, entries: Collection[FstabLine], mounts: Collection[FstabLine]
) -> Iterator[CheckLine]:
    """Yield the lines on the module. Without the key, they fail only on a node that has a writable OCFS2 volume."""
    volumes = (it for it in (*entries, *mounts) if it.meant_type == "ocfs2" and not it.is_read_only)
    writes = any(is_exposed(config, it.mount_point) for it in volumes)
    key, obstacle = config.kernel.safe_writes, safe_writes.obstacle()
    report = failed if key or (key is None and writes) else note
    if obstacle is None:
        yield passed(TOPIC, f"{NAME} works")
        yield from _check_openers([it.mount_point for it in mounts if it.fstype == "ocfs2"])
    elif key is not False:
        effect = "OCFS2 cannot be mounted writable" if key else RISK
        yield report(TOPIC, f"{obstacle.why}, so {effect}", f"{obstacle.do}; or {WAIVE}")
    elif writes:
        yield note(TOPIC, f"{NAME} is waived, so {RISK}", f"use the safe settings in {MANUAL}")
    if key is not False or obstacle is None:
        effect = "OCFS2 could not be mounted writable" if key else RISK
        for later in safe_writes.obstacles_after_reboot():
            if later != obstacle:
                yield report(TOPIC, f"{later.why}, so after a reboot {effect}", later.do)
    if key and not mount_wrapper.is_installed():
        what = f"{mount_wrapper.HELPER} is not our wrapper, so mount does not wait for the module"
        yield note(TOPIC, what, "reinstall the package, after removing any other diversion of that file")


def _check_openers(mount_points: Collection[str]) -> Iterator[CheckLine]:
    for opener in unprotected.openers(mount_points) if mount_points else ():
        what = f"{opener.name} has opened {some(opener.files)} before the module worked, and so is not protected"
        yield note(TOPIC, what, opener.do)


def main() -> None:
    """Print what keeps the module from working, unless this node does not need it."""
    with suppress(ConfigError):
        config = load(DEFAULT_PATH)
        if config.kernel.safe_writes is False or config.node.diskless:
            return
    is_booted = Path("/run/systemd/system").is_dir()
    now = safe_writes.obstacle() if is_booted else None
    for obstacle in dict.fromkeys(filter(None, (now, *safe_writes.obstacles_after_reboot()))):
        sys.stdout.write(f"ocfs2-controld: {obstacle.why}. Without it, {RISK}.\nocfs2-controld:   do: {obstacle.do}\n")


if __name__ == "__main__":
    main()
