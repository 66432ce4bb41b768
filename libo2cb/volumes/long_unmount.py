"""`python -m libo2cb.volumes.long_unmount PID`: gives a stop more time while an unmount makes progress.

The scripts unmount and lvm-group run this in the background, with their own pid. Their waits and the time limits of
their units are short, so that a frozen volume delays a shutdown only a little. But the unmount of a volume with a
million cached files takes many minutes, and the node is fenced if corosync stops before its end.

A journal replay on any node counts as progress too, because mounts and unmounts of its volume wait for it.

Whenever this sees progress, it extends the unit's time limit, and sends the script SIGUSR1. When the time is up, it
sends SIGUSR2. It ends with the script.
"""

import os
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.command import common
from libo2cb.daemon.notify import notify
from libo2cb.human import clean
from libo2cb.kernel.tasks.processes import Process, program_name
from libo2cb.kernel.unmounts import advancing_unmounts
from libo2cb.volumes.boot import ask_daemon
from libo2cb.volumes.shutdown import COMMAND, is_shutting_down
from protocol.health import Kind

WAIT_SECONDS: Final = 19 * 60
LAST_SECONDS: Final = 60
"""What is left for giving up. The sum has to leave room for other units: systemd ends a shutdown after 30 minutes."""
STOP_SECONDS: Final = 5 * 60
"""The TimeoutStopSec= of the units, which begins anew with each progress."""
DEADLINE: Final = Path("/run/ocfs2-unmount.deadline")
"""The end of the wait in seconds of uptime, once a shutdown has a long unmount. It holds for all our units together."""


def uptime() -> float:
    """Return the time that /proc/uptime shows to the scripts."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def shared_deadline() -> int | None:
    """Return the deadline that one of our units has set in this shutdown, if any."""
    with suppress(OSError, ValueError):
        return int(DEADLINE.read_bytes())
    return None


def watch(script: Process) -> None:
    """Report progress to a script and to its unit, until the script has ended or the time is up."""
    own_deadline = int(uptime()) + WAIT_SECONDS
    is_announced = False
    while script.alive():
        deadline = shared_deadline() or own_deadline
        if uptime() >= deadline:
            script.kill(signal.SIGUSR2)
            return
        if not (what := _progress()):
            continue
        seconds = min(STOP_SECONDS, deadline + LAST_SECONDS - uptime())
        notify(f"EXTEND_TIMEOUT_USEC={max(int(seconds * 1e6), 1)}")
        script.kill(signal.SIGUSR1)
        if not is_announced:
            _announce(what, deadline)
            is_announced = True


def _progress() -> str:
    """Watch for a few seconds, and return what is going forward; empty if nothing is."""
    if tasks := advancing_unmounts():
        return f"the unmount by {program_name(tasks[0])} (pid {tasks[0]}) is making progress"
    report = ask_daemon()
    if report is None:
        return ""
    problems = report.kernel_problems
    return next((problem.what for problem in problems if problem.kind == Kind.REPLAY_RUNNING), "")


def _announce(what: str, deadline: int) -> None:
    """Tell the administrator and, in a shutdown, our other units."""
    minutes = round((deadline - uptime()) / 60)
    common.print_stderr(COMMAND, clean(f"{what}; waiting for up to {minutes} minutes"))
    if is_shutting_down():
        with suppress(OSError), DEADLINE.open("x") as file:  # the first one counts
            file.write(f"{deadline}\n")


def main() -> int:
    """Run the command and return its exit code."""
    script = Process.of(int(sys.argv[1]))
    if script and script.pid == os.getppid():
        watch(script)
    return 0


if __name__ == "__main__":
    sys.exit(main())
