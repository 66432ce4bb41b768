"""The names by which the storage knows this node. Two machines with the same name count as one host there.

B is a clone of A. If it registered, its key would replace that of A, which would take itself for fenced and reset.
"""

from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import Final

from libo2cb.fence.scsi import nvme
from libo2cb.fence.scsi.rules import NEW_HOST_ID, Blocked
from libo2cb.kernel.disks import block
from libo2cb.status.reason import RebootHere

SESSIONS: Final = Path("/sys/class/iscsi_session")
_ISCSI, _NVME = "iSCSI initiator name", "NVMe host id"
_NEW_INITIATOR: Final = RebootHere(
    "write InitiatorName=$(iscsi-iname) to /etc/iscsi/initiatorname.iscsi, give that name access on the storage,"
    " and reboot this node"
)


def in_use_for(disks: Iterable[str]) -> tuple[str, ...]:
    """The iSCSI initiator names and NVMe host ids of this node's connections to these disks, each with its kind.

    The files in /etc may have other names.
    """
    found: set[str] = set()
    for disk in disks:
        leaves = block.leaves(device) if (device := block.in_sysfs(disk)) else ()
        sessions = (SESSIONS / part for leaf in leaves for part in leaf.parts if part.startswith("session"))
        names = {block.attribute(session, "initiatorname").lower() for session in sessions}
        found.update(f"{_ISCSI} {name}" for name in names - {"", "(null)"})
        found.update(f"{_NVME} {host}" for host in nvme.host_ids(disk) if host.strip("0"))
    return tuple(sorted(found))


def clash(ours: Collection[str], members: Mapping[str, Collection[str]], *, registered: bool) -> Blocked | None:
    """Why the storage cannot tell this node from a member; None if it can. Pure.

    Args:
        members: the names that each of the others has announced.
        registered: this node has its key. It keeps it, and only reports the clash.
    """
    for member, theirs in sorted(members.items()):
        for name in sorted(set(ours).intersection(theirs)):
            why = f"this node and {member} both reach the shared disks with the {name}, as a clone and its original do"
            do = _NEW_INITIATOR if name.startswith(_ISCSI) else NEW_HOST_ID
            if registered:
                return Blocked(why, f'shut {member} down, and follow "A cloned machine" in copies.md for it')
            return Blocked(f"{why}, so this node does not register", do)
    return None
