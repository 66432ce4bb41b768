"""The update from the previous release's real package, on two machines that keep writing to their volume."""

import json

import pytest

from libo2cb.daemon.cli import VERSION
from tests.package.chroot import built
from tests.real.vm.lab import cache
from tests.real.vm.lab.pair import DISK_BYTES, PACKAGES, both, files, run, types
from tests.real.vm.lab.system import System
from tests.releases import PREVIOUS
from tests.simulation.older import unpack
from tests.support.systemd_guests import OCFS2, POINT, set_up_volume, stays_mounted, write

pytestmark = pytest.mark.apart
SUITE = "bookworm"


@pytest.fixture
def pair(fast_vms):
    """Both have the previous release's package in root's home, and this one's in `new`."""
    source = cache.entry(f"whole-release-{PREVIOUS.commit}", lambda new: unpack(new, whole=True))
    old, new = built(SUITE, source), built(SUITE)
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
        n1.until("sleep 2; ocfs2_ctl status --strict")
        write(*pair)
        assert [(version.startswith(VERSION), is_earlier) for version, is_earlier in peers(n1)] == [
            (True, False),
            (False, True),
        ]
        types(n2, "install", "new")
        n2.until("sleep 2; ocfs2_ctl status --strict")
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
