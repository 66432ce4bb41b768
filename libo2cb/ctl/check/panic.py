"""Whether a node that is fenced by reservations comes back by itself.

OCFS2 panics when the disk refuses its journal, often before the daemon has seen that its key is gone and has reset the
node. With Linux's default of kernel.panic = 0, the machine then stands still until somebody resets it.
"""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.choose import in_sandbox
from libo2cb.config import Config
from libo2cb.fence.scsi.topology import names_reservations
from libo2cb.status.check_line import CheckLine, note

SETTING: Final = Path("/proc/sys/kernel/panic")
SYSCTL_FILE: Final = Path("/etc/sysctl.d/90-ocfs2-controld-panic.conf")
REBOOT_SECONDS: Final = 10


def stays_in_a_panic(config: Config) -> bool:
    """Whether kernel.panic is 0. That does not concern a node whose kernel is simulated."""
    with suppress(OSError):
        return not in_sandbox(config) and SETTING.read_text().strip() == "0"
    return False


def check_panic(config: Config) -> Iterator[CheckLine]:
    """A note if this node is fenced by reservations, and would not reboot after a panic."""
    if any(map(names_reservations, config.fencing.device)) and stays_in_a_panic(config):
        what = "kernel.panic is 0, so this node stays down if it panics when a fence takes its disks away"
        do = f"echo kernel.panic = {REBOOT_SECONDS} >{SYSCTL_FILE}"
        if SYSCTL_FILE.exists():
            do = f"remove the line in /etc/sysctl.conf or /etc/sysctl.d that overrides {SYSCTL_FILE.name}"
        yield note("fencing", what, f"{do}; sysctl -p {SYSCTL_FILE}")
