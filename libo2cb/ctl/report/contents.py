"""What a bug report holds, as file names with the shell commands that produce them.

No command takes a cluster lock or changes anything. Command lines of processes and other filesystems' mount options are
left out on purpose, because they can hold passwords.
"""

import shlex
import sys
from pathlib import Path
from typing import Final

_UNITS: Final = "o2cb_controld ocfs2_controld 'ocfs2-*' corosync corosync-qdevice sbd lvmlockd dlm multipathd"
_PACKAGES: Final = (
    "ocfs2-controld 'corosync*' libknet1* ocfs2-tools gfs2-utils 'lvm2*' 'fence-agents*' sbd systemd"
    " multipath-tools nvme-cli sg3-utils"
)
_JOURNAL: Final = "journalctl --output=short-iso-precise --lines=200000"
_DEBUGFS: Final = "/sys/kernel/debug"
_SHOW: Final = "grep --text --with-filename --recursive ''"
"""It names each file that it cannot read. Under Secure Boot, the kernel refuses to open the DLM's list of waiters."""
_BLOCKED_TASKS: Final = r"""
for status in $(grep --no-messages -l '^State:.D' /proc/[0-9]*/task/*/status); do
  task=${status%/status}; echo "$task $(cat "$task/comm")"; timeout 3 cat "$task/stack"
done"""
"""The stack of a task that hangs in an exec cannot be read, and must not cost those of the others."""


def own_commands(config: Path) -> dict[str, str]:
    """The output of ocfs2_ctl itself."""
    option = f"--config {shlex.quote(str(config))}"
    return {
        "status.txt": _ctl(f"status --details --lock-time 10 {option}"),
        "status.json": _ctl(f"status --json {option}"),
        "check.txt": _ctl(f"check {option}"),
        "versions.txt": f"{_ctl('--version')}; {shlex.quote(sys.executable)} --version; uname -srvm",
    }


def validation_commands(state_dir: Path) -> dict[str, str]:
    """The results of the last validation and of the last drill, and the disks that have been validated."""
    files = " ".join(f"{shlex.quote(str(state_dir))}/{name}" for name in ("last-*.json", "validated-disks.json"))
    return {"validation.txt": f"{_SHOW} {files} || true"}


def sandbox_commands(home: Path) -> dict[str, str]:
    """The logs and the simulated kernel of a sandbox node."""
    log = shlex.quote(str(home / "log"))
    return {
        "history.txt": _ctl(f"history {log}"),
        **{f"logs/{file.name}": f"cat {shlex.quote(str(file))}" for file in sorted((home / "log").glob("*.jsonl"))},
        "kernel/tree.txt": f"{_SHOW} {shlex.quote(str(home / 'kernel'))}",
    }


def system_commands(days: int) -> dict[str, str]:
    """The logs of the last days, and the state of corosync, the kernel and the storage."""
    journal = f"{_JOURNAL} --since=-{days}d"
    return {
        "history.txt": _ctl(f"history --since {days}d"),
        "packages.txt": f"cat /etc/os-release; dpkg-query --show {_PACKAGES}",
        "units.txt": f"systemctl list-units --all --no-pager {' '.join(_unit_patterns())}",
        "logs/cluster.log": f"{journal} {' '.join(f'--unit {unit}' for unit in _UNITS.split())}",
        "logs/kernel.log": f"{journal} _TRANSPORT=kernel | grep --text -vi 'command line'",
        "config/corosync.conf": "grep -v '^[[:space:]]*#' /etc/corosync/corosync.conf",
        "config/fstab": r"grep -E '^\s*[^#[:space:]]\S*\s+\S+\s+(ocfs2|gfs2)\s' /etc/fstab",
        "corosync/quorum.txt": "corosync-quorumtool -s",
        "corosync/links.txt": "corosync-cfgtool -s",
        "corosync/cmap.txt": "corosync-cmapctl",
        "corosync/groups.txt": "corosync-cpgtool",
        "kernel/modules.txt": "cat /proc/modules",
        "kernel/mounts.txt": "grep -E ' - (ocfs2|gfs2) ' /proc/self/mountinfo",
        "kernel/configfs.txt": f"{_SHOW} /sys/kernel/config/dlm /sys/kernel/config/cluster",
        "kernel/dlm.txt": f"{_SHOW} /sys/kernel/dlm",
        "kernel/dlm-waiters.txt": f"{_SHOW} {_DEBUGFS}/dlm/*_waiters {_DEBUGFS}/dlm/comms/*/state",
        # Not OCFS2's fs_state in debugfs: opening it during a mount, such as one that hangs, can panic the kernel.
        "kernel/ocfs2.txt": f"{_SHOW} /sys/fs/ocfs2/*stack*",
        "kernel/gfs2.txt": f"{_SHOW} /sys/fs/gfs2/*/id /sys/fs/gfs2/*/withdraw /sys/fs/gfs2/*/lock_module",
        "kernel/blocked-tasks.txt": _BLOCKED_TASKS.strip(),
        "storage/block-devices.txt": "lsblk --output NAME,MAJ:MIN,SIZE,TYPE,STATE,VENDOR,MODEL",
        "storage/multipath.txt": "multipath -l",
        "storage/lvmlockd.txt": "lvmlockctl --info",
    }


def _unit_patterns() -> list[str]:
    return [unit if "*" in unit else f"{unit}.service" for unit in _UNITS.split()]


def _ctl(arguments: str) -> str:
    return f"{shlex.quote(sys.executable)} -P -m libo2cb.ctl {arguments}"
