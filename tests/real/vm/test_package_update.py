"""The update from the previous release's real package, on two machines that keep writing to their volume.

The tests with reservations share one boot, and run in order.
"""

import json

import pytest

from libo2cb.daemon.cli import VERSION
from protocol.group import MINOR
from tests.package.chroot import built, previous_package
from tests.real.vm.lab import bare, mirror
from tests.real.vm.lab.pair import DISK_BYTES, EQUIPMENT, PACKAGES, both, files, run, types
from tests.real.vm.lab.system import System
from tests.releases import PREVIOUS
from tests.support.manual import typed
from tests.support.systemd_guests import O2CB, OCFS2, POINT, ready, set_up_volume, stays_mounted, write

pytestmark = pytest.mark.apart
SUITE = "bookworm"
HEALTHY = "sleep 2; ocfs2_ctl status --strict"
CONFIG = "/etc/ocfs2/controld.toml"


@pytest.fixture
def pair(fast_vms):
    """Both have the previous release's package in root's home, and this one's in `new`."""
    old, new = previous_package(SUITE), built(SUITE)
    given = {path: content for path, content in files(SUITE).items() if not path.endswith(new.name)}
    given |= {f"/root/{old.name}": old.read_bytes(), f"/root/new/{new.name}": new.read_bytes()}
    fast_vms.empty_disk()
    with fast_vms.disk.open("r+b") as disk:
        disk.truncate(DISK_BYTES)
    n1, n2 = (System(fast_vms, number, SUITE, PACKAGES[SUITE]) for number in (1, 2))
    with n1, n2:
        for machine in (n1, n2):
            machine.boot(given)
        both((n1, n2), lambda machine: machine.until("systemctl is-active multi-user.target"))
        yield n1, n2


def peers(machine):
    report = json.loads(machine.run("ocfs2_ctl status --json").out)["ocfs2"]
    return [(node["version"], node["earlier_release"]) for node in report["nodes"]]


def test_an_update_under_a_mount_loses_no_write_and_a_failure_is_then_recovered(pair):
    n1, n2 = pair
    both(pair, lambda node: (types(node, "corosync"), types(node, "install")))
    set_up_volume(pair)
    with stays_mounted(n1), stays_mounted(n2):
        types(n1, "install", "new")
        n1.until(HEALTHY)
        write(*pair)
        (own_version, is_own_earlier), (peer_version, is_peer_earlier) = peers(n1)
        assert own_version.startswith(VERSION)
        assert peer_version.startswith(PREVIOUS.version)
        assert not is_own_earlier
        assert is_peer_earlier == (PREVIOUS.group_minor < MINOR)
        types(n2, "install", "new")
        n2.until(HEALTHY)
        write(*pair)
    for node in pair:
        log = run(node, f"journalctl --sync; journalctl -q -o cat -u {OCFS2}")
        assert "life_lost" not in log
        assert "interlock_refused" not in log
    written = int(run(n2, f"wc -l </run/writes; sync {POINT}/shared"))
    n2.crash()
    n1.until("sleep 2; ocfs2_ctl status | grep 'n2 has failed'")
    run(n1, "ocfs2_ctl fence ack n2 --yes-i-am-sure")
    write(n1)
    assert int(run(n1, f"grep -ac n2 {POINT}/shared")) >= written


@pytest.fixture(scope="module")
def reserved():
    """Two machines that the previous release has set up with reservations. This release's package is in `new`."""
    old = previous_package(SUITE)
    with bare.with_the_package(SUITE, SUITE) as machines:
        for node in machines.nodes:
            mirror.mount(node, old.parent, "/run/old")
            run(node, "cd /root; mkdir new; mv ocfs2-controld_*.deb new; cp /run/old/*.deb .; umount /run/old")
            for path in ("/root/writer.py", "/etc/systemd/system/writer.service"):
                run(node, f"cat >{path} <<'END'\n{EQUIPMENT[path]}\nEND")
        for lines in ((*typed("corosync"), "systemctl enable writer", *typed("install")), typed("fencing")):
            both(machines.nodes, lambda node, lines=lines: machines.type(node, *lines).check())
        for node in machines.nodes:
            node.until(HEALTHY)
            run(node, f"ocfs2_ctl setup volume --without-safe-writes --yes --format {bare.LUN} {POINT}; sync")
        write(*machines.nodes)
        yield machines


def update(machines, node):
    return machines.type(node, "cd new", *typed("install"), "sync").check()


def is_fenced_and_returns(victim, survivor):
    written = int(run(victim, f"wc -l </run/writes; sync {POINT}/shared"))
    with stays_mounted(survivor):
        victim.crash()
        survivor.until(f"sleep 3; sg_persist -k {bare.LUN} | grep ' 1 registered'")
        write(survivor)
        assert int(run(survivor, f"grep -ac {victim.name} {POINT}/shared")) >= written
        victim.boot()
        write(victim, survivor)


def test_the_old_daemons_still_fence_if_the_new_ones_cannot_start(reserved):
    n1, n2 = reserved.nodes
    daemons = [ready(n1, unit=unit) for unit in (O2CB, OCFS2)]
    with stays_mounted(n1):
        run(n1, f"cp -p {CONFIG} /root/good.toml; echo '[mistake]' >>{CONFIG}")
        assert "the old ones run on" in update(reserved, n1)
        assert VERSION in run(n1, "ocfs2_ctl --version")

        # The children of the old daemon end, so that it has to start them again from the new package's files.
        for helper in ("sg_io_helper", "probe_helper"):
            find = f"pgrep -P {daemons[1]} -f {helper}"
            before = n1.until(find).split()
            run(n1, f"kill {' '.join(before)}")
            n1.until(f"sleep 1; {find} | grep -vx -e {' -e '.join(before)}")
        is_fenced_and_returns(n2, n1)
    assert [ready(n1, unit=unit) for unit in (O2CB, OCFS2)] == daemons

    run(n1, f"cp -p /root/good.toml {CONFIG}")
    n2.until(HEALTHY)
    # Each daemon starts the tests of its own node, so n1 runs those of this release.
    assert "of all other nodes answer n1" in reserved.type(n2, "ocfs2_ctl validate").out


def test_after_an_update_with_reservations_a_node_fences_and_reboots(reserved):
    n1, n2 = reserved.nodes
    with stays_mounted(n1), stays_mounted(n2):
        run(n1, "ocfs2_ctl replace; sync")
        n1.until(HEALTHY)
        update(reserved, n2)
        n2.until(HEALTHY)
        write(n1, n2)
    assert [version.startswith(VERSION) for version, _ in peers(n2)] == [True, True]
    is_fenced_and_returns(n1, n2)

    n1.until(HEALTHY)
    with stays_mounted(n1):
        n2.shut_down(how="reboot")  # its units were started by the previous release
        n2.boot()
        write(n1, n2)
    assert "life_lost" not in run(n1, f"journalctl --sync; journalctl -b -q -o cat -u {OCFS2}")
    both(reserved.nodes, lambda node: node.until(HEALTHY))
