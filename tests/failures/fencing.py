"""The fence methods, each set up with the commands of the manual and the product's default time-outs."""

import shlex
import sys
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from libo2cb.fence.scsi import iscsi_wait
from tests.failures.plan import Plan
from tests.real.fence.agents import PACKAGES as AGENTS
from tests.real.vm.lab import cache
from tests.real.vm.lab.sbd import SYSTEMCTL
from tests.real.vm.scsi import tgt

AGENT: Final = Path(__file__).with_name("agent.sh")
_FILES: Final = "/etc/ocfs2/controld.toml /etc/ocfs2/iscsi-wait /etc/default/sbd /etc/multipath/conf.d"
"""What the setups write."""


def packages(plan: Plan) -> tuple[str, ...]:
    """What the guests need for it, beside the packages of their storage."""
    return (*cache.lacking("sbd"), *AGENTS) if plan.sbd_disks else ()


def table(plan: Plan) -> str:
    """The table [fencing] before the setup."""
    if plan.sbd_disks or plan.reservations:
        return 'kind = "manual"'
    return 'kind = "agents"' + "".join(f'\n[[fencing.device]]\nagent = "{AGENT}"\nlevel = {n}' for n in (1, 2))


def set_up(plan: Plan, data: Sequence[str], sbd: Sequence[str]) -> str:
    """The script for a node's first boot."""
    if plan.sbd_disks:
        return f"set -e\n{SYSTEMCTL}\nours ocfs2_ctl fence setup sbd --yes --never-paused {' '.join(sbd)}"
    if plan.reservations:
        command = f"ours ocfs2_ctl fence setup scsi --yes {' '.join(data)}"
        return tgt.accepted(command) if plan.tgt else command
    # Agents have no setup, so the operator writes the value that `check` advises.
    advice = f"from libo2cb.fence.stuck import advised_seconds; print(advised_seconds({list(data)}))"
    return f"""
        set -e; seconds=$({shlex.join((sys.executable, "-Ic", advice))})
        sed -i "/^.timeouts.$/a stuck = $seconds" /etc/ocfs2/controld.toml
    """


def save_files(archive: str) -> str:
    """The script that saves what the setups have written, because guests keep no files."""
    return f"set -e; tar --ignore-failed-read -cf {archive}.part {_FILES}; mv {archive}.part {archive}"


def before_corosync(plan: Plan) -> str:
    """The script for a later boot. As on a real node, sbd starts late, and corosync after it."""
    if plan.method == "scsi":  # in place of udev, which runs this after the login
        return f"{shlex.quote(sys.executable)} -I -m {iscsi_wait.__name__}"
    return f"{SYSTEMCTL}\nDELAY=yes systemctl start sbd" if plan.sbd_disks else "true"


class PowerStrip:
    """The outlets of the nodes. agent.sh reads their state from files.

    Args:
        kept: the directory that every guest has as /kept.
        cut: ends a node's machine.

    Attributes:
        acts: while it is not set, whoever asks for an outlet to be switched off waits.
    """

    def __init__(self, kept: Path, cut: Callable[[int], None]) -> None:
        self._kept = kept
        self._cut = cut
        self._switched: dict[int, float] = {}
        self.acts = threading.Event()
        self.acts.set()

    def off(self, number: int) -> None:
        """Switch an outlet off."""
        self._switched[number] = time.monotonic()
        self._cut(number)
        (self._kept / f"n{number}.off").touch()

    def on(self, number: int) -> None:
        """Switch it on, but not between an agent's `off` and the `status` that follows."""
        while time.monotonic() < self._switched.get(number, 0) + 3:
            time.sleep(0.1)
        (self._kept / f"n{number}.off").unlink(missing_ok=True)
