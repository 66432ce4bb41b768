"""`python -m libo2cb.volumes.boot`: sees the mounts of a boot through. ocfs2-mount-retry.service runs it.

retry.py has the rules. This ends when no unit is left to watch.
"""

import math
import shlex
import sys
import time
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from libo2cb.config import ConfigError
from libo2cb.daemon.notify import notify
from libo2cb.status.human import some
from libo2cb.status.schema import Ocfs2Report
from libo2cb.tools import common
from libo2cb.volumes import pending, table
from libo2cb.volumes.fstab import CLUSTER_UNIT, FstabLine
from libo2cb.volumes.mount_units import unit_name
from libo2cb.volumes.pending import PendingMount
from libo2cb.volumes.retry import Attempt, Role, Watch, cluster_obstacle, decide, is_fenced
from libo2cb.volumes.systemd_mounts import SystemdMounts

COMMAND: Final = "ocfs2-mount-retry"
PAUSE: Final = 2.5
"""Seconds between two looks. systemd allows a unit five starts in ten seconds."""


def look(systemd: SystemdMounts, watched: Mapping[str, Watch]) -> dict[str, Watch]:
    """Start the units that are due, say what is missing, and return the units that are still watched.

    Raises:
        ConfigError: fstab cannot be read.
        OSError: systemd does not answer.
    """
    report = ask_daemon()
    if is_fenced(report):
        common.print_stderr(COMMAND, "this node has been fenced, so no mount is tried again before its next boot")
        return {}
    volumes = {unit: entry for unit, entry in _volumes().items() if unit in watched and not entry.noauto}
    without_disk = {unit for unit, entry in volumes.items() if table.device_of(entry.source) is None}
    obstacle = cluster_obstacle(report)
    held = {unit: obstacle for unit, entry in volumes.items() if obstacle and _needs_daemon(entry)}
    attempts = systemd.attempts({*watched, *(need for watch in watched.values() for need in watch.needs)})
    attempts |= {unit: Attempt.ENDED for unit, it in watched.items() if it.role is Role.MOUNT and unit not in volumes}
    now = time.monotonic()
    left, start = decide(watched, attempts, now, without_disk=without_disk, held=held)
    if start:
        names = (volumes[unit].mount_point if unit in volumes else unit for unit in start)
        common.print_stderr(COMMAND, f"trying again: {', '.join(names)}")
        systemd.start(start)
    mounts = [_pending(entry, left[unit], held.get(unit, ""), now) for unit, entry in volumes.items() if unit in left]
    pending.save(mounts)
    notify(f"STATUS={', '.join(mount.mount_point for mount in mounts)}")
    return left


def _needs_daemon(entry: FstabLine) -> bool:
    """Whether a mount can succeed only while ocfs2_controld admits it.

    A classic volume does not, and O2CB's control volume has to be mounted before the daemons can work.
    """
    return bool(entry.started_groups) or not {CLUSTER_UNIT, "ocfs2_controld.service"}.isdisjoint(entry.named_units)


def _pending(entry: FstabLine, watch: Watch, obstacle: str, now: float) -> PendingMount:
    missing = [f"its disk {entry.source} is missing"] * watch.lacks_disk + [obstacle] * bool(obstacle)
    if missing:
        why = ", and ".join(missing)
    elif watch.due is None:
        why = "it is queued or being mounted (systemctl list-jobs)"
    elif watch.due <= now:
        why = f"it needs {some(sorted(watch.needs))}"
    else:
        journal = shlex.join(("journalctl", "-bu", entry.mount_point))
        why = f"the mount has failed ({journal}), and is repeated in {math.ceil(watch.due - now)} s"
    return PendingMount(entry.mount_point, entry.source, why)


def _volumes() -> dict[str, FstabLine]:
    """The cluster volumes of fstab by their mount units. Of several lines for one point, systemd uses the first."""
    entries = (it for it in reversed(table.read_table()) if it.is_cluster_volume and it.mount_point.startswith("/"))
    return dict(sorted({unit_name(entry.mount_point): entry for entry in entries}.items()))


def ask_daemon() -> Ocfs2Report | None:
    """The report of ocfs2_controld, if it gives one."""
    with suppress(ConfigError):
        return common.group_facts(common.configuration(None), common.REPORT_TIMEOUT).ocfs2
    return None


def main() -> int:
    """Run the command and return its exit code."""
    if sys.argv[1:2] == ["--wait"]:  # from the service of release 0.4, which an update leaves running
        time.sleep(sum(map(float, sys.argv[2:])))
        return 0
    try:
        systemd = SystemdMounts(_volumes())
    except (ConfigError, OSError) as error:
        common.print_stderr(COMMAND, f"no failed mount will be tried again: {error}")
        return 1
    notify("READY=1", wait=True)
    watched = systemd.due
    while watched:
        try:
            watched = look(systemd, watched)
        except (ConfigError, OSError) as error:
            common.print_stderr(COMMAND, str(error))
        time.sleep(PAUSE if watched else 0)
    return 0


if __name__ == "__main__":
    sys.exit(main())
