"""`python -m libo2cb.volumes.boot`: sees the mounts of a boot through. ocfs2-mount-retry.service runs it.

systemd tries a mount once, and that fails if a peer dies at the wrong moment. This ends when no mount is left to watch.
"""

import sys
import time
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Final, Protocol

from libo2cb.config import ConfigError
from libo2cb.daemon.notify import notify
from libo2cb.status.human import some
from libo2cb.status.schema import Ocfs2Report
from libo2cb.tools import admitted, common
from libo2cb.volumes import table
from libo2cb.volumes.retry import Attempt, Watch, awaits_fence, decide, is_disturbed
from libo2cb.volumes.systemd_mounts import SystemdMounts

COMMAND: Final = "ocfs2-mount-retry"
PAUSE: Final = 2.5
"""Seconds between two looks. systemd allows a unit five starts in ten seconds."""


class Mounts(Protocol):
    """Whatever makes the mounts, which are named by their mount points."""

    def attempts(self, points: Collection[str]) -> Mapping[str, Attempt]:
        """Where each stands."""

    def repeat(self, points: Collection[str], pause: float = 0.0) -> None:
        """Try these again after so many seconds, once the cluster admits mounts."""


def see_through(mounts: Mounts, points: Collection[str], pause: float = PAUSE) -> list[str]:
    """Watch mounts that have not begun yet until each has ended. Returns those that stay failed."""
    watched, failed = dict.fromkeys(points, Watch()), []
    then, before = time.monotonic(), _report()
    while watched:
        notify("READY=1", f"STATUS={some(list(watched))}", wait=True)
        time.sleep(pause)
        try:
            attempts, now, report = mounts.attempts(watched), time.monotonic(), _report()
            decision = decide(watched, attempts, now, disturbed=is_disturbed(before, report, time.monotonic() - then))
            if decision.repeat:
                _repeat(mounts, decision.repeat, max(decision.watched[point].pause for point in decision.repeat))
        except OSError as error:
            common.print_stderr(COMMAND, str(error))
            continue
        for point in decision.give_up:
            common.print_stderr(COMMAND, f"{point} has failed in a healthy cluster; see why: ocfs2_ctl check")
        watched, then, before = decision.watched, now, report
        failed += decision.give_up
    return failed


def _repeat(mounts: Mounts, points: list[str], pause: float) -> None:
    when = f" in {pause:.0f} s" if pause else ""
    common.print_stderr(COMMAND, f"trying again{when}, as the cluster was recovering: {some(points)}")
    mounts.repeat(points, pause)


def wait_for_recovery() -> int:
    """Wait outside mount(8), where a wait is cancelled cleanly and has no time limit. Returns an exit code."""
    while (report := _report()) is None or awaits_fence(report):
        time.sleep(PAUSE)
    return admitted.main([])


def _report() -> Ocfs2Report | None:
    with suppress(ConfigError):
        return common.group_facts(common.configuration(None), common.REPORT_TIMEOUT).ocfs2
    return None


def main() -> int:
    """Run the command and return its exit code."""
    if sys.argv[1:2] == ["--wait"]:
        time.sleep(sum(map(float, sys.argv[2:])))
        return wait_for_recovery()
    wait = (sys.executable, "-I", "-m", "libo2cb.volumes.boot", "--wait")
    try:
        points = {entry.mount_point for entry in table.read_table() if entry.is_cluster_volume}
        mounts = SystemdMounts(sorted(point for point in points if point.startswith("/")), wait)
    except (ConfigError, OSError) as error:
        common.print_stderr(COMMAND, f"no failed mount will be tried again: {error}")
        return 1
    see_through(mounts, mounts.due)
    notify("READY=1", wait=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
