"""The systemd generator: gives drop-ins to the cluster volumes, and to the mounts that depend on one.

Each such mount stays until the guests have stopped, and has its mount point sealed (seal.py). A mount that has to start
after the guests gets no order, because systemd would break that cycle by dropping some job of the boot or the shutdown.
"""

import errno
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from libo2cb.config import ConfigError
from libo2cb.volumes import table
from libo2cb.volumes.fstab import GUESTS_TARGET, SEAL_UNIT, FstabLine
from libo2cb.volumes.mount_units import unit_name
from libo2cb.volumes.unit_order import UnitOrder

_SEAL_BINDS: Final = "ocfs2-seal-binds.service"
_DROP_IN: Final = "ocfs2-controld.conf"
_STOP_FIRST: Final = tuple(
    f"{unit}.d/ocfs2-stop-first.conf" for unit in ("ocfs2-users.target", "lxc@.service", "systemd-nspawn@.service")
)
"""The package's drop-ins that order further guests. A file of the same name from a generator hides each."""


def drop_ins(entries: Sequence[FstabLine], root: Path) -> Iterator[tuple[str, list[str]]]:
    """The name of each drop-in and its settings, for these entries among the units below `root`."""
    if not (guarded := table.cluster_mounts(entries)):
        return
    late = UnitOrder(root, entries).following(GUESTS_TARGET)
    yield f"sysinit.target.d/{_DROP_IN}", [f"Wants={SEAL_UNIT}"]
    for entry in guarded:
        unit, settings = unit_name(entry.mount_point), [f"Wants={SEAL_UNIT}"]
        if entry.is_bind:
            settings += [f"Wants={_SEAL_BINDS}", f"Before={_SEAL_BINDS}"]
        settings.append(
            "# It starts after the guests, and so stops before them." if unit in late else f"Before={GUESTS_TARGET}"
        )
        yield f"{unit}.d/{_DROP_IN}", settings
    # No drop-in can take back the order that a line has asked for.
    if any(GUESTS_TARGET in it.values("x-systemd.before") and unit_name(it.mount_point) in late for it in entries):
        yield from ((name, []) for name in _STOP_FIRST)


def generate(directory: Path) -> None:
    """Write the drop-ins. Raises ConfigError or OSError."""
    for name, settings in drop_ins(table.read_table(), table.UNITS_ROOT):
        file = directory / name
        try:
            file.parent.mkdir(exist_ok=True)
        except OSError as error:
            if error.errno == errno.ENAMETOOLONG:  # systemd gives such a mount a name that only it knows
                continue
            raise
        file.write_text("\n".join(("# Written by ocfs2-controld-generator", "[Unit]", *settings, "")))


if __name__ == "__main__":
    try:
        generate(Path(sys.argv[1]))
    except (ConfigError, OSError) as failure:
        sys.exit(f"ocfs2-controld-generator: a shutdown may unmount the volumes before the guests stop: {failure}")
