"""Helpers for guests that boot with systemd."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

from libo2cb.daemon.units import UNITS
from tests.real.vm.lab.pair import DISK, both, run, types
from tests.real.vm.lab.system import PATIENCE, System

O2CB, OCFS2 = UNITS
POINT = "/srv/vm"
MOUNT = "srv-vm.mount"
EMULATED_TIMEOUTS = "[timeouts]\n" + "".join(f"{key} = {PATIENCE}\n" for key in ("grace", "join_delay", "restart"))
"""On a busy host an emulated processor takes that long to start a daemon."""


@contextmanager
def stays_mounted(machine: System) -> Iterator[None]:
    """Assert that the volume is never unmounted within the block."""
    since = f"findmnt {POINT} >/dev/null && systemctl show -P ActiveEnterTimestampMonotonic {MOUNT}"
    before = machine.run(since).check()
    yield
    assert machine.run(since).check() == before


def pid(machine: System, *before: int, unit: str = O2CB) -> int:
    """Wait until a service has a main process other than the given ones, and return its pid."""
    others = " ".join(f"-e {number}" for number in (0, *before))
    return int(machine.until(f"systemctl show -P MainPID {unit} | grep -vx {others}"))


def ready(machine: System, *before: int, unit: str = O2CB) -> int:
    """Like `pid`, but also wait until the daemon is ready."""
    found = pid(machine, *before, unit=unit)
    machine.until(f"systemctl is-active {unit}")
    return found


Pair = tuple[System, System]
WIPE = f"dd if=/dev/zero of={DISK} bs=1M count=2 conv=fsync"


def write(*nodes: System) -> None:
    """Wait until the writer on each node completes another write."""
    for node in nodes:
        before = int(run(node, "touch /run/writes; wc -l </run/writes"))
        node.until(f"sleep 1; [ $(wc -l </run/writes) -gt {before} ]")


def set_up_volume(pair: Pair) -> None:
    """Create and mount the volume as in the manual, and wait until both writers write."""
    both(pair, lambda node: run(node, "systemctl enable --no-reload writer"))
    both(pair, lambda node: node.until("sleep 2; ocfs2_ctl status --strict"))
    n1, n2 = pair
    types(n1, "format")
    types(n2, "volume")
    for node in pair:
        if node.emulated:
            run(node, f"echo '{EMULATED_TIMEOUTS}' >>/etc/ocfs2/controld.toml")
    write(*pair)


def in_order(output: str, *units: str) -> None:
    assert re.findall(rf"(?:Unmounted|Stopped) ({'|'.join(units)})", output) == list(units), output


MKFS = "mkfs.ocfs2 -F -q -N 2 -b 4096 -C 4096 -J size=4M --cluster-stack=cman --cluster-name=prod"
