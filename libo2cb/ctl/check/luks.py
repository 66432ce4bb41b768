"""Checks that a boot unlocks the encrypted devices below this node's volumes."""

import shlex
from collections.abc import Iterable, Iterator
from pathlib import Path

from libo2cb.kernel.disks import block, luks
from libo2cb.status.check_line import CheckLine, failed, note
from libo2cb.volumes import table
from libo2cb.volumes.fstab import FstabLine

ROOT = Path("/")


def check_luks(entries: Iterable[FstabLine]) -> Iterator[CheckLine]:
    """Yield a line for each encrypted layer that is open now, and that the mount at the next boot would not unlock."""
    for entry in entries:
        device = table.device_of(entry.source) if entry.is_cluster_volume and entry.automatic else None
        for layer in luks.below(device) if device else ():
            yield from _check_layer(entry, layer)


def _check_layer(entry: FstabLine, layer: Path) -> Iterator[CheckLine]:
    name, path = block.attribute(layer, "dm/name"), block.title(layer)
    subject = f"{entry.mount_point} needs the encrypted device {path}"
    options = luks.options_in_crypttab(ROOT, name)
    if options is None:
        do = f"unless something else unlocks it, add this line there: {name} DISK KEYFILE luks,_netdev"
        yield note("volumes", f"{subject}, which is not in /{luks.CRYPTTAB}", do)
    elif not luks.has_generator(ROOT):
        what = f"{subject}, but systemd does not read /{luks.CRYPTTAB}"
        yield failed("volumes", what, "apt-get install systemd-cryptsetup")
    elif path not in {entry.source, *entry.required_units}:
        again = shlex.join(("ocfs2_ctl", "setup", "volume", entry.source, entry.mount_point))
        do = f"add the device {path} to its Requires= and After=" if entry.unit else again
        if luks.is_unlocked_unasked(ROOT, options):
            yield note("volumes", f"{subject}, which stays locked if its disk is late at a boot", do)
        else:
            yield failed("volumes", f"{subject}, which no boot unlocks, because {entry.origin} does not name it", do)
