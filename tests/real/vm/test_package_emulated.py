"""The package on the usual kernels of Debian 12 and 13: an install, a reboot, and the classic driver.

The rows have the rest, in User-Mode Linux. That lacks debugfs, which the classic driver reads.
"""

from collections.abc import Iterator

import pytest

from tests.real.vm.lab.pair import DISK, both, machines, run, types
from tests.real.vm.lab.pool import VmLab
from tests.support.manual import snippets, with_waiver
from tests.support.systemd_guests import (
    MOUNT,
    O2CB,
    OCFS2,
    POINT,
    WIPE,
    Pair,
    in_order,
    set_up_volume,
    stays_mounted,
    write,
)

pytestmark = pytest.mark.apart


@pytest.fixture(scope="module")
def pair(vms: VmLab) -> Iterator[Pair]:
    with machines(vms) as made:
        yield made


def test_the_manuals_commands_give_a_volume_that_returns_after_a_reboot(pair: Pair) -> None:
    both(pair, lambda node: types(node, "corosync"))
    both(pair, lambda node: types(node, "install"))
    set_up_volume(pair)
    for node in pair:
        in_order(node.shut_down(how="reboot"), "writer", MOUNT, OCFS2, O2CB, "corosync.service")
    for node in pair:
        node.boot()
    write(*pair)


def test_switch_to_the_classic_driver_and_purge_succeed(pair: Pair) -> None:
    n1, _ = pair
    both(pair, lambda node: run(node, f"systemctl stop {POINT}"))
    for path, info in (
        ("ocfs2/controld.toml", "toml controld.toml"),
        ("modules-load.d/ocfs2.conf", "text modules-load.d"),
        ("fstab", "text fstab"),
    ):
        run(n1, f"echo '{with_waiver(snippets(info)[0])}' >/etc/{path}")
    run(n1, f"systemctl disable --no-reload writer; {WIPE}")
    types(n1, "classic")
    types(n1, "classic volume")
    with stays_mounted(n1):
        run(n1, "systemctl restart corosync")
    run(n1, f"umount {POINT}; {WIPE}")
    run(n1, f"mkfs.ocfs2 -F -N 2 --cluster-stack=o2cb --cluster-name=prod --global-heartbeat {DISK}")
    types(n1, "global")
    run(n1, "o2cb stop-heartbeat prod")
    # Each start of corosync also starts this daemon, so a purge may find it too young to handle a signal.
    n1.until(f"sleep 1; systemctl is-active {OCFS2} | grep -x inactive")
    run(n1, f"systemctl --no-block start {OCFS2}; until pkill -STOP -f '^[^ ]*python3 .*/ocfs2_controld$'; do :; done")
    for node in pair:
        run(node, "apt-get -y purge ocfs2-controld; systemctl is-active corosync")
        assert not node.run("pgrep -l _controld").out
