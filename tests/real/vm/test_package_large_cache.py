"""On machines with the package, a node loses power after a backup, and boots long before the kernels have recovered.

The master has the files open, so the drop of its caches does not end the recovery.
"""

import time

import pytest

from tests.real.vm.lab import bare, many_files
from tests.real.vm.lab.maintained import maintained
from tests.real.vm.lab.pair import run
from tests.support.systemd_guests import POINT

pytestmark = pytest.mark.apart

FILES = 55_000
HOUR = 3600
IS_DONE = "dmesg | grep 'dlm_recover [0-9]' | tail -n 1 | grep done"


def test_the_others_go_on_and_its_volume_returns_without_an_operator(monkeypatch):
    monkeypatch.setattr(bare, "MEGABYTES", 1500)
    with maintained(3, 1) as cluster:
        master, other, victim = cluster.nodes
        master.run(many_files.create_command(f"{POINT}/tree", FILES, "/usr/bin/python3"), HOUR).check()
        master.run(many_files.keep_open_command(f"{POINT}/tree", "/usr/bin/python3"), HOUR).check()
        # The writers share their files. One that waits for a lock of the victim would wait until the kernel's search
        # reaches that lock, whatever any daemon does. limits.md says so.
        cluster.give_up(victim)
        run(victim, "systemctl stop writer")
        victim.run(many_files.walk_command(f"{POINT}/tree"), HOUR).check()
        for _ in range(2):  # so that they have taken all their directories back
            cluster.await_writes()
        cluster.switch_off(victim)
        master.until("sleep 1; dmesg | grep dlm_recover_purge")
        victim.boot()
        booted = time.monotonic()
        victim.until("sleep 2; journalctl -b | grep 'is still recovering the locks'")
        print(*(node.run("ocfs2_ctl status").out for node in cluster.nodes), sep="\n")

        waits = []

        def is_over():
            began = time.monotonic()
            cluster.await_writes()
            waits.append(time.monotonic() - began)
            return master.run(f"sleep 5; {IS_DONE}").code == 0

        cluster.until("the step has ended", is_over, HOUR)
        ended = time.monotonic()
        victim.until(f"sleep 1; mountpoint {POINT}")
        print(run(master, "dmesg | grep 'generation .* done' | tail -n 2"))
        print(f"The step outlasted the boot by {ended - booted:.0f} s")
        print(f"Three rounds of the writers took at most {max(waits):.0f} s")
        assert max(waits) < (ended - booted) / 4, "the writers have waited for the step"
        assert time.monotonic() - ended < 60, "the boot's pauses have grown"
        assert "expelled" not in run(other, "journalctl -b -u ocfs2_controld")
        cluster._start_writer(victim)
        cluster.verify()
