"""A node's own reboot costs no fence and no operator, whatever uses its volumes. The tests share a boot, in order."""

import json
import re
import shlex

import pytest

from tests.real.vm.lab.site import site
from tests.real.vm.scsi.lab import of_storage_page
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart
POINTS = ("/srv/vm", "/srv/lazy", "/srv/lvm")
MOUNTED = " && ".join(f"mountpoint {point}" for point in POINTS)
IMPATIENT = """for unit in ocfs2-unmount ocfs2-lvm@; do mkdir -p /etc/systemd/system/$unit.service.d
    printf '[Service]\\nEnvironment=PATIENCE=10\\n' >$_/short.conf; done; systemctl daemon-reload"""
CLOSE_PORT = """modprobe dummy; ip link add void up type dummy; ip route add default dev void table 9
    ip rule add ipproto 6 dport 7777 table 9; ip rule add ipproto 6 sport 7777 table 9; ip route flush cache"""
CONTAINER = "unshare --mount --propagation private"


@pytest.fixture(scope="module")
def cluster():
    with site(nodes=2, luns=3, megabytes=200) as made:
        disks = [disk.device for disk in made.disks]
        everywhere(made, f"{IMPATIENT}; systemctl start lvmlockd lvmlocks")
        typed(made, 1, f"vgcreate --shared vg {disks[2]}; lvcreate -y -an -L 160M -n lv vg")
        for node in made.on:
            for device, point in zip((*disks[:2], "--type gfs2 /dev/vg/lv"), POINTS, strict=True):
                typed(made, node, f"ocfs2_ctl setup volume --yes --format --cache-survives {device} {point}")
        yield made


def leave_behind(cluster, name, prelude="", wrapper=""):
    """Start a process of this name on n2 that outlives its service, as a job of cron does."""
    script = shlex.quote(f"{prelude}\nexec /run/{name} 1h")
    typed(cluster, 2, f"cp /bin/sleep /run/{name}; systemd-run -p KillMode=none {wrapper} sh -ec {script}")
    cluster.wait(2, f"grep -qx {name} /proc/[0-9]*/comm")


def shut_down(cluster):
    """Returns the signals that n2 has sent, with their processes."""
    typed(cluster, 2, "systemd-run -p DefaultDependencies=no sh -c 'journalctl -f -n all >/out/shutdown'")
    journal = cluster.guests[2].out / "shutdown"
    cluster.shut_down(2)
    print(text := journal.read_text())
    # With manual fencing, this would hang if n2 had not left cleanly.
    cluster.run(1, "touch /srv/{vm,lazy,lvm}/file && lvs vg", 60).check()
    cluster.wait(1, "ocfs2_ctl status | grep 'n2 .*offline'")
    return sorted(re.findall(r"sending SIG(\w+ to \S+)", text))


def test_check_notes_that_a_discovery_has_ended_the_login_at_boot(cluster):
    def remedies():
        lines = json.loads(typed(cluster, 1, "ocfs2_ctl check --json"))["lines"]
        return [line["do"] for line in lines if re.match(r"no boot logs in to \S+ at 10\.", line["what"])]

    typed(cluster, 1, of_storage_page("iscsi").splitlines()[0])
    (remedy,) = remedies()
    typed(cluster, 1, remedy)
    assert remedies() == []


def test_a_shutdown_ends_exactly_the_processes_that_keep_a_volume(cluster):
    local = "truncate -s 40M /run/local; mkfs.gfs2 -Oq -p lock_nolock -J 8 /run/local; modprobe loop"
    typed(cluster, 2, f"{local}; mount --make-rshared /; mount --mkdir /run/local /srv/local")
    leave_behind(cluster, "lazy", "cd /srv/lazy; umount -l /srv/lazy")
    leave_behind(cluster, "job", "cd /srv/vm; mount --mkdir -t tmpfs none below; exec >below/log")
    leave_behind(cluster, "stubborn", "trap '' TERM; exec >/srv/lvm/log")
    leave_behind(cluster, "container", "umount /srv/lvm", CONTAINER)
    leave_behind(cluster, "on-lvm", "umount --recursive /srv/vm", CONTAINER)
    leave_behind(cluster, "sandboxed", "cd /srv/local", "-p PrivateMounts=yes")
    ended = ("container", "job", "lazy", "on-lvm", "stubborn")
    assert shut_down(cluster) == ["KILL to stubborn", *(f"TERM to {name}" for name in ended)]


def test_all_volumes_are_mounted_after_a_join_was_refused_at_boot(cluster):
    typed(cluster, 1, CLOSE_PORT)
    cluster.power_on(2)
    cluster.wait(2, "journalctl -u ocfs2-lvm@vg | grep 'waiting for volume group'")
    typed(cluster, 1, "ip route flush table 9; ip route flush cache")
    cluster.wait(2, MOUNTED)


def test_a_stop_of_corosync_kills_nothing_and_can_be_taken_back_for_a_shutdown(cluster):
    # While a logical volume is active, lvmlockctl waits until its unit's time of six minutes is over.
    limit = "printf '[Service]\\nTimeoutStopSec=60\\n' >$_/short.conf"
    typed(cluster, 2, f"mkdir -p /run/systemd/system/lvmlocks.service.d; {limit}; systemctl daemon-reload")
    leave_behind(cluster, "job", "cd /srv/lvm")
    typed(cluster, 2, "systemctl stop corosync", fails=True)
    typed(cluster, 2, "grep -qx job /proc/[0-9]*/comm; systemctl start /srv/lvm")
    assert shut_down(cluster) == ["TERM to job"]
