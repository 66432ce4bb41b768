"""A shutdown waits for an unmount that makes progress, and not for one that hangs.

A delay of the cluster network makes a thousand cached files as slow as a million. The units' limits are shortened.
"""

import re
import time

import pytest

from tests.real.vm.lab.site import ask_systemd, site
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart
PATIENCE, LIMIT = 20, 40
SHORT_LIMITS = f"""cd /etc/systemd/system
    for unit in ocfs2-unmount ocfs2-lvm@; do mkdir -p $unit.service.d
        printf '[Service]\\nEnvironment=PATIENCE={PATIENCE}\\nTimeoutStopSec={LIMIT}\\n' >$_/short.conf; done
    mkdir -p srv-.mount.d; printf '[Mount]\\nTimeoutSec=5\\n' >$_/short.conf; systemctl daemon-reload"""
DELAY = "modprobe sch_netem; tc qdisc replace dev eth0 root netem delay 40ms limit 100000"
CLOSE_PORT = """modprobe dummy; ip link add void up type dummy; ip route add default dev void table 9
    ip rule add ipproto 6 dport 7777 table 9; ip rule add ipproto 6 sport 7777 table 9; ip route flush cache"""
PROGRESS = r"the unmount by (\S+) \(pid \d+\) is making progress"


@pytest.fixture(scope="module")
def cluster():
    with site(nodes=2, luns=2, megabytes=200) as made:
        plain, shared = (disk.device for disk in made.disks)
        everywhere(made, "systemctl start lvmlockd lvmlocks")
        typed(made, 1, f"vgcreate --shared vg {shared}; lvcreate -y -an -L 160M -n lv vg")
        for node in made.on:
            for device, point in ((plain, "/srv/vm"), ("/dev/vg/lv", "/srv/lvm")):
                typed(made, node, f"ocfs2_ctl setup volume --yes --format --cache-survives {device} {point}")
        yield made


def cache_files(cluster, point, count):
    """Have n2 cache the locks of so many files, which n1 masters."""
    typed(cluster, 1, f"mkdir -p {point}/mail; cd $_; seq {count} | xargs touch; sync -f .")
    typed(cluster, 2, f"du -s {point}/mail")


def follow_journal(cluster):
    typed(cluster, 2, "systemd-run -p DefaultDependencies=no sh -c 'journalctl -f -o short-monotonic >/out/shutdown'")
    return cluster.guests[2].out / "shutdown"


def test_long_unmounts_on_shared_lvm_and_in_a_container_cost_no_fence(cluster):
    cache_files(cluster, "/srv/lvm", 700)
    cache_files(cluster, "/srv/vm", 700)
    container = "unshare --mount --propagation private sh -c 'umount /srv/lvm; exec /run/container 1h'"
    typed(cluster, 2, f"cp /bin/sleep /run/container; systemd-run -p KillMode=none {container}")
    cluster.wait(2, "grep -qx container /proc/[0-9]*/comm")
    cluster.save(2)
    typed(cluster, 2, f"{SHORT_LIMITS}; {DELAY}")
    journal, began = follow_journal(cluster), time.monotonic()
    ask_systemd(cluster.guests[2], "poweroff")
    cluster.until("n2 is off", lambda: 2 not in cluster.on, 900)
    print(text := journal.read_text(), f"The shutdown took {time.monotonic() - began:.0f} s")
    assert re.findall(PROGRESS, text) == ["umount", "container"]
    assert not re.search(r"still busy|ocfs2-\S+: (Stopping timed out|Failed with)", text)
    # With manual fencing, this would hang if n2 had not left cleanly.
    cluster.run(1, "touch /srv/{vm,lvm}/file && lvs vg", 60).check()
    cluster.wait(1, "ocfs2_ctl status | grep 'n2 .*offline'")


def test_an_unmount_that_hangs_gets_no_further_time(cluster):
    cluster.power_on(2)
    cluster.wait(2, "mountpoint /srv/vm && mountpoint /srv/lvm")
    typed(cluster, 2, "systemctl stop ocfs2-lvm@vg lvmlocks")
    cache_files(cluster, "/srv/vm", 100)
    typed(cluster, 2, f"{SHORT_LIMITS}; {CLOSE_PORT}")
    cluster.check_kernel_log = lambda: None  # n2's connection is dead
    journal = follow_journal(cluster)
    ask_systemd(cluster.guests[2], "poweroff")
    cluster.until("the stop has failed", lambda: "ocfs2-unmount.service: Failed with" in journal.read_text(), 600)
    print(text := journal.read_text())
    assert f"still busy after {PATIENCE} s" in text
    assert not re.search(PROGRESS, text)
