"""The classic driver and the links driver under a real systemd, installed with pip.

These scenes cannot be rows. User-Mode Linux lacks the debugfs that the first driver reads, and the second needs a
module of its own. The volume is in fstab, and must stay mounted whatever happens to a daemon.
"""

import shutil
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import pytest

from libo2cb.daemon.units import UNITS, text
from tests.real.vm.lab import kernel, module
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.debian import PROGRAMS, WHEELS
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.system import SHARED, System
from tests.support.manual import corosync_key, snippets, typed, with_waiver
from tests.support.systemd_guests import MOUNT, O2CB, OCFS2, POINT, in_order, ready, stays_mounted

pytestmark = pytest.mark.apart
QUICKLY = 30.0
"""Seconds in an emulated processor. A stop that waits for its timeout takes 45."""
UPDATE_SECONDS = 600.0


def written() -> dict[str, str | bytes]:
    """The files of the manual's classic cluster, whose second node is off."""
    return {
        "/etc/modules-load.d/ocfs2.conf": snippets("text modules-load.d")[0],
        "/etc/corosync/corosync.conf": snippets("text corosync.conf")[0],
        "/etc/corosync/authkey": corosync_key(),
        "/etc/ocfs2/controld.toml": with_waiver(snippets("toml controld.toml")[0]),
        "/etc/fstab": snippets("text fstab")[0],
        f"{POINT}/.keep": "",
    }


def enabled() -> dict[str, str]:
    """The state of the services after the manual's commands."""
    return {
        **{f"/etc/systemd/system/{unit}": text(unit, Path(PROGRAMS, "bin")) for unit in UNITS},
        "/etc/systemd/system/multi-user.target.d/enabled.conf": f"[Unit]\nWants={O2CB}\n",
        **{f"/etc/systemd/system/{other}.service": "" for other in ("o2cb", "ocfs2", "dlm")},
    }


def with_links() -> dict[str, str | bytes]:
    """The same with the links driver, on a kernel that takes links, and a cluster of one node, which has quorum."""
    conf = snippets("text corosync.conf")[0].replace("    two_node: 1\n", "")
    second = conf[conf.index("    node {\n        nodeid: 2") : conf.index("}\nlogging")]
    linux = kernel.fetch()
    nodes = f"/usr/lib/modules/{linux.release}/kernel/fs/ocfs2/cluster/{module.NAME}.ko"
    files = {**written(), **enabled()}
    # The DLM of the kernel is served by its own daemon.
    del files["/etc/systemd/system/dlm.service"]
    return {
        **files,
        nodes: module.build(linux).read_bytes(),
        "/etc/modules-load.d/ocfs2.conf": f"{module.NAME}\nocfs2_stack_user\n",
        "/etc/corosync/corosync.conf": conf.replace(second, ""),
        "/etc/dlm/dlm.conf": "enable_fencing=0\n",
        "/etc/ocfs2/controld.toml": with_waiver(snippets("toml controld.toml")[1]),
        "/etc/fstab": snippets("text fstab")[0].replace(O2CB, f"{OCFS2},x-systemd.after=dlm.service"),
        "/etc/systemd/system/multi-user.target.d/links.conf": f"[Unit]\nWants={OCFS2}\n",
    }


@contextmanager
def booted(vms: VmLab, files: Mapping[str, str | bytes], stack: str = "o2cb") -> Iterator[System]:
    """A machine with these files, which has mounted the volume by itself; it is formatted as the manual does."""
    if shutil.which("mkfs.ocfs2") is None:
        pytest.skip("there is no mkfs.ocfs2 (Debian: ocfs2-tools)")
    line, _ = typed("classic volume")
    small = ("-F", "-q", "-b", "4096", "-C", "4096", "-J", "size=4M")
    command = [*line.replace("stack=o2cb", f"stack={stack}").split()[:-1], *small, str(vms.disk)]
    vms.empty_disk()
    subprocess.run(command, check=True, capture_output=True, stdin=subprocess.DEVNULL)
    try:
        made = System(vms)
    except Unavailable as why:
        pytest.skip(str(why))
    with made as machine:
        machine.boot(files)
        machine.until(f"systemctl is-active {MOUNT}")
        yield machine


def refuses_to_stop(machine: System, unit: str = O2CB) -> None:
    """Check that `systemctl stop` fails at once, with a message, while the volume is mounted."""
    stop = machine.run(f"systemctl stop {unit}")
    assert (stop.code, stop.out) == (1, f"Job for {unit} canceled.\n")
    assert stop.seconds < QUICKLY


def test_a_classic_volume_outlives_its_daemon_a_refused_stop_and_an_update(vms: VmLab) -> None:
    with booted(vms, {**written(), **enabled()}) as machine:
        with stays_mounted(machine):
            first = ready(machine)
            machine.run(f"kill -9 {first}").check()
            second = ready(machine, first)
            refuses_to_stop(machine)
            third = ready(machine, first, second)
            assert f"{SHARED} is mounted on {POINT}" in machine.run(f"journalctl -b -u {O2CB}").check()
            for line in update():
                machine.run(f"cd / && {line}", seconds=UPDATE_SECONDS).check()
            ready(machine, first, second, third)

        machine.run(f"umount {POINT}").check()
        machine.run(f"systemctl stop {O2CB}").check()
        assert machine.run(f"systemctl is-active {O2CB}").out == "inactive\n"
        assert not machine.run("ls /sys/kernel/config/cluster").check(), "the nodes should be gone"


def test_with_links_a_volume_outlives_both_daemons_and_their_refused_stops(vms: VmLab) -> None:
    with booted(vms, with_links(), "cman") as machine:
        with stays_mounted(machine):
            for daemon in (OCFS2, O2CB):
                first = ready(machine, unit=daemon)
                machine.run(f"kill -9 {first}").check()
                second = ready(machine, first, unit=daemon)
                refuses_to_stop(machine, daemon)
                ready(machine, first, second, unit=daemon)
            machine.run(f"touch {POINT}/file").check()
        in_order(machine.shut_down(), MOUNT, OCFS2, O2CB)


def update() -> list[str]:
    """The manual's update commands, with a package in place of the checkout."""
    install, *rest = typed("pip")
    assert install.endswith("pip install .")
    package = f"--no-index --no-deps --force-reinstall {WHEELS}/ocfs2_controld-*.whl"
    return [install.removesuffix(".") + package, *rest]
