"""`python -m libo2cb.volumes.shutdown [GROUP]`: in a shutdown of the system, ends the processes that keep a volume.

systemd ends what a service has left behind, such as a job of cron, only after the cluster and the network. That is too
late for an unmount, so the node would be fenced. The scripts unmount and lvm-group run this when their wait is over.

The exit code is 0 if a process was signalled. Outside a shutdown none is. --list only names the processes, at any time.
"""

import argparse
import os
import signal
import sys
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.command import common
from libo2cb.files import read_or_empty
from libo2cb.human import clean
from libo2cb.kernel import gfs2_sysfs
from libo2cb.kernel.disks import block
from libo2cb.kernel.disks.superblock import SuperblockError, read_superblock
from libo2cb.kernel.tasks.mount_users import MountUsers
from libo2cb.kernel.tasks.processes import program_name
from libo2cb.programs import run_program

COMMAND: Final = "ocfs2-unmount"
TERM_SECONDS: Final = 10.0
"""How long a process has between SIGTERM and SIGKILL."""
DAEMONS: Final = frozenset(
    (
        *("o2cb_controld", "ocfs2_controld", "dlm_controld", "corosync", "corosync-qdevice", "corosync-qnetd"),
        *("sbd", "pacemakerd", "pmxcfs", "watchdog-mux"),
        *("iscsid", "iscsiuio", "multipathd", "stafd", "stacd", "tgtd", "nbd-client", "rbd-nbd", "systemd-udevd"),
        *("lvmlockd", "lvmpolld", "dmeventd", "sanlock", "wdmd", "mdadm", "mdmon"),
    )
)
"""The daemons of the cluster and the storage, which are spared: the unmount needs them, and some feed a watchdog."""
_OWN_UNITS: Final = frozenset({"o2cb_controld.service", "ocfs2_controld.service"})
_NAME_BYTES: Final = 15
_POLL_SECONDS: Final = 0.5
_STACKS: Final = frozenset({"cman", "pcmk"})
_OCFS2: Final = Path("/sys/fs/ocfs2")


def cluster_volumes(group: str) -> set[int]:
    """Return the device numbers of the mounted volumes that need the cluster: all, or those in one volume group."""
    devices = {block.parse_number(text) for volume in gfs2_sysfs.clustered() if (text := volume.device_number)}
    # A volume of another stack needs us only for its logical volume.
    devices |= {device for device, is_ours in _ocfs2_volumes() if is_ours or group}
    return {device for device in devices if not group or block.volume_group(block.by_number(device)) == group}


def _ocfs2_volumes() -> Iterator[tuple[int, bool]]:
    """Yield the device number of each mounted OCFS2 volume, and whether it uses our cluster stack."""
    ours = {f"cluster_stack={stack}".encode() for stack in _STACKS}
    listed = {line.mount.device.device: not ours.isdisjoint(line.options) for line in MountUsers().mounts(["ocfs2"])}
    yield from listed.items()
    # After `umount -l`, only sysfs shows a volume.
    for directory in _OCFS2.glob("*"):
        number = block.attribute(block.BY_NAME / directory.name, "dev")
        if not number:
            continue
        device = block.parse_number(number)
        if device not in listed:
            with suppress(SuperblockError):
                yield device, read_superblock(block.device_node(directory.name)).stack in _STACKS


def end_users(devices: Collection[int], seconds: float = TERM_SECONDS) -> bool:
    """Send SIGTERM to the processes that keep these devices mounted, and later SIGKILL. Return whether any did."""
    users = _users(devices)
    if not users:
        return False
    _send(signal.SIGTERM, users)
    deadline = time.monotonic() + seconds
    while (users := _users(devices)) and time.monotonic() < deadline:
        time.sleep(_POLL_SECONDS)
    _send(signal.SIGKILL, users)
    return True


def list_users(devices: Collection[int]) -> None:
    """Print the processes that keep these devices mounted, also those that a shutdown spares."""
    for pid, how in MountUsers().of(devices).items():
        common.print_result(clean(f"{program_name(pid)} (pid {pid}) {how}"))


def _users(devices: Collection[int]) -> dict[int, str]:
    return {pid: how for pid, how in MountUsers().of(devices).items() if not _is_spared(pid)}


def _is_spared(pid: int) -> bool:
    name = program_name(pid)
    is_daemon = name.startswith("pacemaker-") or any(name == each[:_NAME_BYTES] for each in DAEMONS)
    # Our daemons have children of any name, such as fence agents.
    cgroups = read_or_empty(Path(f"/proc/{pid}/cgroup")).splitlines()
    is_ours = any(line.rpartition("/")[2] in _OWN_UNITS for line in cgroups)
    return pid in {1, os.getpid()} or is_daemon or is_ours


def _send(number: signal.Signals, users: Mapping[int, str]) -> None:
    for pid, how in users.items():
        common.print_stderr(COMMAND, clean(f"sending {number.name} to {program_name(pid)} (pid {pid}), which {how}"))
        with suppress(ProcessLookupError):
            os.kill(pid, number)
            os.kill(pid, signal.SIGCONT)  # a stopped process handles no signal


def is_shutting_down() -> bool:
    """Return whether systemd is shutting the system down."""
    with suppress(OSError):
        return run_program(("systemctl", "is-system-running")).stdout.strip() == "stopping"
    return False


def main(argv: Sequence[str] = ()) -> int:
    """Run the command and return its exit code."""
    parser = argparse.ArgumentParser(COMMAND)
    parser.add_argument("--list", action="store_true", help="name the processes, and end none")
    parser.add_argument("group", nargs="?", default="")
    options = parser.parse_args(argv)
    if options.list:
        list_users(cluster_volumes(options.group))
        return 0
    return 0 if is_shutting_down() and end_users(cluster_volumes(options.group)) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
