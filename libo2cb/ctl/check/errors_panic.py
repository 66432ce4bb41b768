"""Where GFS2 needs the mount option errors=panic, and its price. For `check` and `setup volume`.

If the disk refuses the record that commits a transaction, GFS2 withdraws, and yet its own fsync succeeds. A fence that
only takes the disks away can cause just that. With the option the node stops before fsync returns, also for a file that
the module gfs2_safe_writes does not protect.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from libo2cb.config import Fencing
from libo2cb.config.fencing import ALL_NODES
from libo2cb.fence.methods import method_for
from libo2cb.fence.scsi.topology import names_reservations
from libo2cb.human import some
from libo2cb.status.check_line import CheckLine, note
from libo2cb.volumes.fstab import FstabLine

OPTION: Final = "errors=panic"
FLAG: Final = "--errors-panic"
PRICE: Final = "if the whole array fails with I/O errors, every node that writes to the volume panics"
_RISK: Final = (
    "a fence leaves this node running, and wherever the module gfs2_safe_writes does not work, GFS2's fsync can then"
    " acknowledge a write that is lost"
)


def is_set(entry: FstabLine) -> bool:
    """Whether an entry or a mount has errors=panic."""
    return entry.panics


def with_option(options: Iterable[str]) -> list[str]:
    """Return these mount options with errors=panic, in place of any other errors= option."""
    return [*(option for option in options if not option.startswith("errors=")), OPTION]


def _is_exposed(entry: FstabLine) -> bool:
    return not is_set(entry) and not entry.lockless and {"ro", "spectator", "norecovery"}.isdisjoint(entry.options)


def refuses_writes(fencing: Fencing) -> bool:
    """Whether some fence device cuts a running node off its disks. Blocks, to read the agents' metadata."""
    nodes = (ALL_NODES, *fencing.named_nodes)
    return any(map(names_reservations, fencing.device)) or any(map(method_for(fencing).switch_ports, nodes))


def remarks(fencing: Fencing, entry: FstabLine) -> list[str]:
    """What the operator should know before this entry for a GFS2 volume is set up."""
    if is_set(entry):
        return [f"Note: the volume has {OPTION}. So {PRICE}."]
    if _is_exposed(entry) and refuses_writes(fencing):
        return [f"Warning: {_RISK}. To prevent that, run this with {FLAG}. The price: {PRICE}."]
    return []


def check_errors_panic(fencing: Fencing, entries: Iterable[FstabLine]) -> Iterator[CheckLine]:
    """Yield one note for all GFS2 volumes that lack errors=panic. It is no failure, since that may be intended."""
    points = list(
        dict.fromkeys(entry.mount_point for entry in entries if entry.fstype == "gfs2" and _is_exposed(entry))
    )
    if points and refuses_writes(fencing):
        do = f"ocfs2_ctl setup volume {FLAG} DEVICE MOUNTPOINT prevents that; but {PRICE}"
        yield note("volumes", f"no {OPTION} for {some(points)}: {_RISK}", do)
