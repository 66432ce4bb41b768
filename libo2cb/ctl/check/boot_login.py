"""Checks whether a boot would log in to the disks of the volumes. A session that exists now does not prove that."""

import re
import shlex
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from libo2cb.ctl.check.images import STORAGE_CFG
from libo2cb.ctl.check.san_login import tcp_controllers
from libo2cb.fence.scsi.iscsi_wait import session_of, targets_of
from libo2cb.files import read_or_empty
from libo2cb.kernel.disks import block
from libo2cb.programs import run_program
from libo2cb.status.check_line import CheckLine, note

DISCOVERY_CONF: Final = Path("/etc/nvme/discovery.conf")
OTHER_NVME_FILES: Final = (
    Path("/etc/nvme/config.json"),
    Path("/etc/nvme/nvme-fabrics.conf"),
    Path("/etc/stas/stafd.conf"),
    Path("/etc/stas/stacd.conf"),
)
NVME_DROP_INS: Final = Path("/etc/nvme/nvme-fabrics.conf.d")
INITRAMFS_LOGIN: Final = Path("/etc/iscsi/iscsi.initramfs")
_SECONDS: Final = 30.0
_NO_RECORDS: Final = 21
"""An exit code of iscsiadm."""
_STARTS: Final = re.compile(r"(?m)^node\.(conn\[0]\.)?startup = automatic$")
"""The login at boot skips `onboot`, which marks a session of the initramfs."""
_NAMED_TARGET: Final = re.compile(r"""ISCSI_TARGET_NAME=["']?([^\s"']+)""")
_HOST_NAME: Final = re.compile(r"(?m)(?:^|\s)(?:--traddr[=\s]|-a)\s*[a-zA-Z][\w.-]*(?!\S)")


def check_boot_login(paths: Iterable[str]) -> Iterator[CheckLine]:
    """Yield a note for each iSCSI portal or NVMe/TCP array that these devices need, and that no boot logs in to."""
    disks: set[Path] = set()
    for path in paths:
        if device := block.in_sysfs(path):
            disks.update(block.leaves(device))
    sessions = dict.fromkeys(session_of(disk) for disk in sorted(disks))
    lines = [_check_iscsi(session) for session in sessions if session]
    lines += [_check_nvme(disk) for disk in sorted(disks)]
    # Several disks can be behind one portal.
    yield from dict.fromkeys(line for line in lines if line)


def _check_iscsi(session: Path) -> CheckLine | None:
    target = block.attribute(session, "targetname")
    # Proxmox VE logs in to the targets of its storages itself.
    if not target or target in _settings(STORAGE_CFG).split() or _is_boot_target(target):
        return None
    command = ("iscsiadm", "-m", "node", "-T", target, "-o")
    try:
        shown = run_program((*command, "show"), _SECONDS)
    except OSError:  # an adapter can log in without open-iscsi
        return None
    update = shlex.join((*command, "update", "-n", "node.startup", "-v", "automatic"))
    connections = session.parent.parent.glob("connection*/iscsi_connection/*")
    address = next((block.attribute(connection, "persistent_address") for connection in connections), "")
    what = f"no boot logs in to {target}" + (f" at {address}" if address else "")
    if shown.code == _NO_RECORDS:
        discover = f"iscsiadm -m discovery -t sendtargets -p {shlex.quote(address or 'ADDRESS')}"
        return note("volumes", f"{what}: open-iscsi has no record of it", f"{discover}; {update}")
    records = shown.stdout.split("# END RECORD")
    of_portal = [record for record in records if f"node.conn[0].address = {address}\n" in record]
    if shown.code or any(map(_STARTS.search, of_portal or records)):
        return None
    return note("volumes", f"{what}: its node.startup is not automatic; each discovery resets that", update)


def _is_boot_target(target: str) -> bool:
    """Return whether this node boots from an iSCSI target. The initramfs then logs in, without any record."""
    known = targets_of(block.leaves(block.by_number(Path("/").stat().st_dev)))
    known.update(_NAMED_TARGET.findall(_settings(INITRAMFS_LOGIN)))
    if known:
        return target in known
    # The firmware or DHCP can name the target, and a root on ZFS or btrfs does not show its disks.
    return INITRAMFS_LOGIN.exists()


def _check_nvme(disk: Path) -> CheckLine | None:
    """Return a note if no file of nvme-cli or Proxmox VE names the array of this disk.

    One address is enough, because its discovery can name the others.
    """
    described = ",".join(block.attribute(controller, "address") for controller in tcp_controllers(disk))
    addresses = sorted(set(re.findall(r"\btraddr=([^,]+)", described)))
    settings = "\n".join(map(_settings, (DISCOVERY_CONF, *OTHER_NVME_FILES, *NVME_DROP_INS.glob("*.conf"))))
    words = re.findall(r"[\w.:%]+", f"{settings}\n{_settings(STORAGE_CFG)}")
    is_named = not set(addresses).isdisjoint([*words, *(word.partition(":")[0] for word in words)])  # ADDRESS:PORT
    # A host name may stand for any of them.
    if not addresses or is_named or _HOST_NAME.search(settings):
        return None
    lines = " and ".join(f"`--transport=tcp --traddr={address} --trsvcid=8009`" for address in addresses)
    what = f"no boot logs in to the NVMe array at {' or '.join(addresses)}, since {DISCOVERY_CONF} does not name it"
    return note("volumes", what, f"unless something else connects it, add a line for each address there: {lines}")


def _settings(file: Path) -> str:
    """Return the text of a configuration file without its comments; empty if it cannot be read."""
    return re.sub(r"#.*", "", read_or_empty(file))
