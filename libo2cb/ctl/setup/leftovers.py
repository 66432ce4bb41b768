"""Prints what the setups have made and a removal of the package leaves behind. The package's prerm runs it.

The manual is removed with the package, so the commands are given in full. No disk is read, since that could hang, and
none is changed, since other nodes may still use it.
"""

import shlex
import sys
from collections.abc import Iterator
from pathlib import Path

from libo2cb.config import DEFAULT_PATH, ConfigError, load, system_files
from libo2cb.ctl.check import panic
from libo2cb.ctl.setup import nvme, sbd, scsi
from libo2cb.fence.scsi import iscsi_wait, tables, topology
from libo2cb.fence.scsi.disk import named_disks
from libo2cb.human import clean
from libo2cb.volumes import seal, table


def leftovers(configuration: Path) -> list[str]:
    """The lines to print; none if nothing was set up. A file that cannot be read hides only its own part."""
    lines: list[str] = []
    for what, part in (("reservations", _reservations(configuration)), ("mounts", _mounts()), ("files", _files())):
        try:
            lines += part
        except ConfigError as error:
            lines.append(f"- Any {what}. They cannot be listed, because {error.path} is unreadable or has a mistake.")
    return ["ocfs2-controld: the removal leaves this behind:", *map(clean, lines)] if lines else []


def _reservations(configuration: Path) -> Iterator[str]:
    devices = filter(topology.names_reservations, load(configuration).fencing.device)
    agents = {disk: it.agent for it in devices for disk in named_disks(dict(it.options)) or ["EACH_SHARED_DISK"]}
    if agents:
        yield "- The reservation of each fence disk, which refuses writes from other machines. Clearing it resets the"
        yield "  nodes that still use the disk. So only when the package is gone from ALL nodes, run on one of them:"
    for disk, agent in agents.items():
        yield from (f"    {command}" for command in _clearing(agent, shlex.quote(disk)))


def _clearing(agent: str, disk: str) -> tuple[str, ...]:
    if tables.NVME in agent:
        return (
            f"nvme resv-report --eds {disk}",
            f"nvme resv-release --rrela=1 --crkey=KEY {disk}   # KEY is the rkey of this node's host id in the report",
        )
    tool = "mpathpersist" if tables.MULTIPATH in agent else "sg_persist"
    return f"{tool} --out --register-ignore --param-sark=1 {disk}", f"{tool} --out --clear --param-rk=1 {disk}"


def _mounts() -> Iterator[str]:
    for entry in table.read_table():
        if any(unit.startswith("ocfs2-") for unit in entry.required_units):
            yield f"- {entry.origin}, which can no longer mount {entry.mount_point}. Delete it before a reboot."


def _files() -> Iterator[str]:
    for path in filter(Path.exists, (panic.SYSCTL_FILE, scsi.MULTIPATH_FILE, iscsi_wait.LIST, nvme.UDEV_RULES)):
        yield f"- {path}, unless you purge the package."
    for point in seal.recorded():
        yield f"- The immutable flag of the mount point {point}, unless you purge the package."
    if "ocfs2_ctl fence setup sbd" in system_files.read(sbd.UNIT):
        yield "- sbd, which resets this machine if it loses its disk. To end it:"
        yield f"    systemctl disable sbd; rm {sbd.UNIT}; reboot"


if __name__ == "__main__":
    sys.stdout.writelines(f"{line}\n" for line in leftovers(DEFAULT_PATH))
