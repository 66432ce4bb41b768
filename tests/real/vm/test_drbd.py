"""OCFS2 on two primaries of the kernel's DRBD, which has a link of its own. The handler is the manual's."""

import shlex
import sys
from dataclasses import dataclass, replace
from textwrap import dedent

import pytest

from libo2cb.volumes.fstab import FSTAB_OPTIONS
from tests.real.vm.lab import uml
from tests.real.vm.lab.corosync import NAME
from tests.real.vm.lab.machine import SOURCE
from tests.real.vm.lab.parts import Disks
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.scsi.lab import of_storage_page
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart
CONFIGURATION = """global { usage-count no; }
resource r0 {
  net { protocol C; allow-two-primaries yes; }
  device /dev/drbd0; disk /dev/vda; meta-disk internal;
  on n1 { address 10.9.9.1:7788; }
  on n2 { address 10.9.9.2:7788; }
  %s
}"""
HANDLER = "/usr/local/sbin/drbd-fence-peer"
# The guests have no systemd, and the kernel starts the handler without /usr/local in its PATH.
INSTALL = f"""real=/usr/lib/ocfs2-tools.distrib/sbin; mkdir -p $real /srv/vm /var/lib/drbd /run/lock
    cp /sbin/mount.ocfs2 $real
    sed 's|/usr/lib/ocfs2-controld/bin/python3|{sys.executable}|' {SOURCE}/debian/mount-wrapper >/sbin/mount.ocfs2
    printf '#!/bin/sh\\nexec /usr/local/bin/ours ocfs2_ctl "$@"' | install /dev/fd/0 /usr/sbin/ocfs2_ctl
    printf '#!/bin/sh\\necho loaded' | install /dev/fd/0 /usr/local/sbin/systemctl; : >/etc/fstab"""
UPDATE = f"{sys.executable} -c 'from libo2cb.ctl.check.update import main; main()'"
UNSAFE = "allows two primaries, with neither `fencing resource-and-stonith` nor DRBD's quorum"
MOUNT = "mount -t ocfs2 /dev/drbd0 /srv/vm"


@dataclass(frozen=True)
class DiskForEach(Disks):
    def equip(self, _cluster, hardware):
        return replace(hardware, disks=[hardware.disks[int(hardware.name[1:]) - 1]])


def configure(cluster, more):
    everywhere(cluster, f"echo {shlex.quote(CONFIGURATION % more)} >/etc/drbd.conf")


@pytest.fixture
def cluster():
    rig = Rig(volumes=0, blank=2, megabytes=128, suite=uml.FASTEST, packages=("drbd-utils",), storage=DiskForEach())
    with stock(rig) as made:
        configure(made, "")
        for node in made.on:
            typed(made, node, f"{INSTALL}; hostname n{node}; ip address add 10.9.9.{node}/24 dev eth0")
            typed(made, node, "modprobe drbd; drbdadm create-md --force r0; drbdadm up r0")
        made.wait(1, "grep cs:Connected /proc/drbd")
        typed(made, 1, "drbdadm -- --clear-bitmap new-current-uuid r0")
        for node in made.on:
            made.wait(node, "drbdadm primary r0")
        typed(made, 1, f"mkfs.ocfs2 -F -q -N 2 -J size=8M --cluster-stack=pcmk --cluster-name={NAME} /dev/drbd0")
        yield made


def make_safe(cluster):
    configure(cluster, of_storage_page("drbd-resource"))
    everywhere(cluster, "drbdadm adjust r0")


def install_handler(cluster):
    everywhere(cluster, f"echo {shlex.quote(dedent(of_storage_page('drbd-handler')))} | install /dev/fd/0 {HANDLER}")


def test_copies_that_can_diverge_are_refused_and_with_the_handler_a_cut_loses_nothing(cluster):
    assert UNSAFE in typed(cluster, 1, "ocfs2_ctl setup volume --yes /dev/drbd0 /srv/vm", fails=True)
    for command in (MOUNT, "ours mount.ocfs2 /dev/drbd0 /srv/vm", f"{MOUNT} -o ro; mount -o remount,rw /srv/vm"):
        assert UNSAFE in typed(cluster, 1, command, fails=True)
    typed(cluster, 1, "umount /srv/vm")

    # As under the previous release.
    everywhere(cluster, f"echo /dev/drbd0 /srv/vm ocfs2 {FSTAB_OPTIONS} 0 0 >/etc/fstab")
    everywhere(cluster, "/usr/lib/ocfs2-tools.distrib/sbin/mount.ocfs2 /dev/drbd0 /srv/vm")
    for command in ("ocfs2_ctl status", "ocfs2_ctl check", "ocfs2_ctl ok-to-stop", "ocfs2_ctl ok-to-stop n2", UPDATE):
        assert UNSAFE in " ".join(typed(cluster, 1, command, fails=True).split())
    typed(cluster, 1, "mount -o remount,noatime /srv/vm; touch /srv/vm/file")

    everywhere(cluster, "drbdsetup disk-options 0 --fencing=resource-and-stonith")
    assert "the configuration of the DRBD resource" in typed(cluster, 1, "ocfs2_ctl ok-to-stop", fails=True)
    configure(cluster, "disk { fencing resource-and-stonith; }")
    assert "has no fence-peer handler" in typed(cluster, 1, "ocfs2_ctl check", fails=True)
    make_safe(cluster)
    assert "which is not an executable file" in typed(cluster, 1, "ocfs2_ctl check", fails=True)
    install_handler(cluster)
    assert "DRBD" not in cluster.run(1, "ocfs2_ctl check").out
    everywhere(cluster, f"ocfs2_ctl status --strict; ocfs2_ctl ok-to-stop; {UPDATE}")
    everywhere(cluster, f"umount /srv/vm; {MOUNT}; echo kept | dd of=/srv/vm/$(uname -n) conv=fsync")

    for node in cluster.on:
        typed(cluster, node, f"ip neigh replace 10.9.9.{3 - node} lladdr 02:00:00:00:00:99 dev eth0 nud permanent")
    typed(cluster, 1, "echo kept | dd of=/srv/vm/alone conv=fsync")
    assert cluster.on == [1], "the write has ended while n2 still has its old copy"
    assert typed(cluster, 1, "cat /srv/vm/{n1,n2,alone}").split() == ["kept"] * 3


def test_the_node_that_waits_goes_on_when_the_other_has_died(cluster):
    make_safe(cluster)
    install_handler(cluster)
    everywhere(cluster, f"{MOUNT}; echo kept | dd of=/srv/vm/$(uname -n) conv=fsync")
    cluster.power_off(1)
    typed(cluster, 2, "echo kept | dd of=/srv/vm/alone conv=fsync")
    assert typed(cluster, 2, "cat /srv/vm/{n1,n2,alone}").split() == ["kept"] * 3
    cluster.wait(2, "ocfs2_ctl status")
