"""The worst way from Debian 12 to 13: n1 is upgraded while it writes to shared LVM, without the package for 13.

The tests share one boot, and run in order.
"""

import pytest

from tests.package import chroot
from tests.real.vm.lab import bare, mirror, pair
from tests.real.vm.lab.pair import both, run
from tests.support.manual import typed
from tests.support.systemd_guests import O2CB, OCFS2, POINT, ready, stays_mounted, write

pytestmark = pytest.mark.apart
APT = "DEBIAN_FRONTEND=noninteractive apt-get -y -o Dpkg::Use-Pty=0 -o Dpkg::Options::=--force-confold"
HEALTHY = "sleep 3; ocfs2_ctl status --strict"
HOUR = 3600


def debian_13():
    return mirror.mirror("bookworm", bare.packages("bookworm"), "full-upgrade python3-structlog", of="trixie")


def python_of_the_daemon(node):
    return run(node, f"readlink /proc/{ready(node, unit=OCFS2)}/exe").split()[0]


@pytest.fixture(scope="module")
def machines():
    debian_13()
    with bare.with_the_package("bookworm", "bookworm") as made:
        yield made


def test_two_nodes_with_debian_12_write_to_a_shared_logical_volume(machines):
    n1, n2 = machines.nodes
    for node in machines.nodes:
        for path in ("/root/writer.py", "/etc/systemd/system/writer.service"):
            run(node, f"cat >{path} <<'END'\n{pair.EQUIPMENT[path]}\nEND")
    lvm = "sed -i 's/# use_lvmlockd = 0/use_lvmlockd = 1/' /etc/lvm/lvm.conf", "systemctl enable writer"
    install = *typed("corosync")[1:], *lvm, *typed("install")
    for lines in (install, (*typed("fencing"), "systemctl start lvmlocks")):
        both(machines.nodes, lambda node, lines=lines: machines.type(node, *lines).check())
    both(machines.nodes, lambda node: node.until(HEALTHY))
    run(n1, f"vgcreate --shared vg {bare.LUN}; lvcreate -y -an -L 80M -n vm vg")
    run(n2, "vgchange --lock-start vg")
    both(
        machines.nodes, lambda node: machines.type(node, f"ocfs2_ctl setup volume --format /dev/vg/vm {POINT}").check()
    )
    write(n1, n2)


def test_a_full_upgrade_keeps_the_package_and_the_mount(machines):
    n1, n2 = machines.nodes
    mirror.use(n1, debian_13())
    with stays_mounted(n1), stays_mounted(n2):
        print(n1.run(f"apt-get -qq update; {APT} full-upgrade 2>&1", HOUR).check())
        write(n1, n2)
    assert run(n1, "dpkg --audit; dpkg-query -W -f '${db:Status-Status}' ocfs2-controld") == "installed"
    assert "3.13" in run(n1, "python3 -V")


def test_the_daemons_and_lvmlockd_restart_under_the_mount(machines):
    n1, n2 = machines.nodes
    with stays_mounted(n1), stays_mounted(n2):
        run(n1, f"systemctl restart {O2CB} {OCFS2}")
        assert python_of_the_daemon(n1) == "/usr/bin/python3.11"
        for tag in ("first", "second"):  # the second follows an lvmlockd of its own version
            before = ready(n1, unit="lvmlockd")
            run(n1, f"kill -9 {before}")
            ready(n1, before, unit="lvmlockd")
            n1.until(f"sleep 1; vgchange --addtag {tag} vg", 120)
            assert "LK LV sh" in run(n1, "lvmlockctl --info")
        write(n1, n2)
    machines.type(n1, "ocfs2_ctl check", "ocfs2_ctl metrics >/dev/null", f"mount -o remount {POINT}").check()


def test_it_reboots_without_a_fence(machines):
    n1, n2 = machines.nodes
    losses = "journalctl --sync; journalctl -u ocfs2_controld | grep -c life_lost || true"
    before = run(n2, losses)
    n1.shut_down(how="reboot")
    assert run(n2, losses) == before
    n1.boot()
    write(n1, n2)


@pytest.mark.parametrize("index", [1, 0])
def test_each_node_fences_the_other(machines, index):
    victim, survivor = machines.nodes[index], machines.nodes[1 - index]
    run(victim, "sync")
    with stays_mounted(survivor):
        victim.crash()
        survivor.until(f"sleep 3; sg_persist -k {bare.LUN} | grep ' 1 registered'")
        write(survivor)
        victim.boot()
        write(victim, survivor)


def test_the_package_for_13_is_an_ordinary_update(machines):
    n1, n2 = machines.nodes
    package = chroot.built("trixie")
    mirror.use(n1, debian_13())
    mirror.mount(n1, package.parent, "/run/new")
    with stays_mounted(n1), stays_mounted(n2):
        print(run(n1, f"{APT} install /run/new/{package.name} 2>&1"))
        assert python_of_the_daemon(n1) == "/usr/bin/python3.13"
        write(n1, n2)
    assert "Remv python3.11 " in run(n1, "apt-get -s remove python3.11 | tee plan; ! grep 'Remv ocfs2-controld' plan")
    assert "missing" not in run(n1, "dpkg --verify ocfs2-controld | grep -v /usr/share || true")
    both(machines.nodes, lambda node: node.until(HEALTHY))
