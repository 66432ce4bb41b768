"""The commands that finish `setup volume` on Proxmox VE. They change /etc/pve for all nodes, so they are only shown."""

import re
import shlex
from collections.abc import Iterable
from pathlib import Path
from typing import Final

PVESM: Final = Path("/usr/sbin/pvesm")
_STORAGE_PATH: Final = re.compile(r"[-/\w.@]+", re.ASCII)
"""The paths that Proxmox VE accepts for a storage."""


def is_installed() -> bool:
    """Whether this is a node of Proxmox VE."""
    return PVESM.exists()


def accepts(mount_point: Path) -> bool:
    """Whether a storage can have this path."""
    return bool(_STORAGE_PATH.fullmatch(str(mount_point)))


def firewall_rule(addresses: Iterable[str], port: int, *, as_source: bool = False) -> str:
    """Return a command that lets the nodes reach each other's DLM. The firewall opens only corosync's ports by itself.

    The rule for the source port admits a connection that the firewall does not know, because it is older.
    """
    side = "--sport" if as_source else "--dport"
    rule = ("--type", "in", "--action", "ACCEPT", "--proto", "tcp", side, str(port), "--enable", "1")
    return shlex.join(("pvesh", "create", "/cluster/firewall/rules", *rule, "--source", ",".join(addresses)))


def add_storage(mount_point: Path) -> str:
    """The command that makes the volume a storage for guests."""
    # An id has two characters or more, begins with a letter, and ends with a letter or a digit.
    name = re.sub(r"[^a-zA-Z0-9]+", "-", mount_point.name).strip("-")
    if not re.match(r"[a-zA-Z].", name) or name == "local":
        name = f"ocfs2-{name}".rstrip("-")
    return shlex.join(("pvesm", "add", "ocfs2", name, "--path", str(mount_point), "--content", "images,rootdir"))
