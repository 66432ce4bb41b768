"""Plans the formatting of a blank disk: the options of mkfs, and the lock under which it runs."""

import re
import signal
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

from libo2cb.ctl.setup.changes import Command
from libo2cb.ctl.setup.disk import MIB, Disk
from libo2cb.kernel.dlm.user_lock import exclusive_lock
from libo2cb.tools.common import Failure
from protocol.frozen import frozen

LOCKSPACE: Final = "ocfs2_setup"
"""It has one lock for all disks, because the nodes may know one disk by different names."""
SPARE_SLOTS: Final = 2
MIN_SLOTS: Final = 4
MKFS_SECONDS: Final = 86400.0
"""mkfs discards the whole disk, which takes some arrays hours."""
_VMSTORE_BYTES_PER_SLOT: Final = 512 * MIB
"""Four times a journal of `-T vmstore`. mkfs.ocfs2 refuses that type below 2 GiB."""
_GFS2_JOURNALS: Final = (8, 128)
"""The smallest and the default size of a journal, in MiB."""


@frozen
class NewVolume:
    """What is to be created.

    Attributes:
        fstype: ocfs2 or gfs2.
        mount_point: its last part becomes the label.
        stack: OCFS2's cluster stack.
        nodes: how many are configured.
        small_files: use OCFS2's default cluster size, instead of the large one that suits disk images.
        identity: its UUID.
    """

    fstype: str
    mount_point: Path
    cluster: str
    stack: str
    nodes: int
    small_files: bool
    identity: uuid.UUID

    def command(self, disk: Disk) -> tuple[str, ...]:
        """The command line of mkfs."""
        slots = max(self.nodes + SPARE_SLOTS, MIN_SLOTS)
        label = re.sub(r"[^\w-]", "_", self.mount_point.name, flags=re.ASCII)
        if self.fstype == "gfs2":
            # The name is that of its lockspace, so it must be unique in the cluster. Old tools allow 16 characters.
            table = f"{self.cluster}:{label[:11]}_{self.identity.hex[:4]}"
            smallest, default = _GFS2_JOURNALS
            journal = max(smallest, min(default, disk.size // MIB // (4 * slots)))
            options = ["-O", "-p", "lock_dlm", "-t", table, "-j", str(slots), "-J", str(journal)]
        else:
            options = [f"--label={label[:63]}", "-N", str(slots)]
            if not self.small_files and disk.size >= slots * _VMSTORE_BYTES_PER_SLOT:
                options += ["-T", "vmstore"]
            options += [f"--cluster-stack={self.stack}", f"--cluster-name={self.cluster}"]
        return (f"mkfs.{self.fstype}", *options, "-U", str(self.identity), disk.path)


def format_disk(disk: Disk, volume: NewVolume) -> Command:
    """The step that formats a disk, if it is still blank by then."""
    return Command(f"Format {disk.title}", volume.command(disk), MKFS_SECONDS, partial(_alone_with, disk))


@contextmanager
def _alone_with(disk: Disk) -> Iterator[None]:
    """Keep other nodes from formatting, and only then look at the disk: of two nodes, the second finds it used."""
    with ExitStack() as held:
        # An interrupted mkfs leaves a disk that is neither blank nor a volume, and a killed holder its lockspace.
        for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
            held.callback(signal.signal, number, signal.signal(number, signal.SIG_IGN))
        try:
            held.enter_context(exclusive_lock(LOCKSPACE, "format"))
        except BlockingIOError:
            do = "run this again when that has finished; without --format if it is the same disk"
            raise Failure(f"{disk.path} is not formatted, because another node is formatting a disk: {do}") from None
        except OSError as error:
            why = f"the cluster lock cannot be taken: {error.strerror}"
            raise Failure(f"{disk.path} is not formatted, because {why}; see why: ocfs2_ctl status") from None
        disk.require_blank()
        yield
