"""POSIX locks on a cluster's volume, beside the same program on tmpfs, on the oldest and the newest kernel."""

import sys
from statistics import median

import pytest

from tests.real.vm.lab import lock_programs
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST

pytestmark = [pytest.mark.apart]

RUN = f"{sys.executable} -IS {lock_programs.__file__}"
STATUS = "ours ocfs2_ctl status"
STRESS_NG = (
    *("stress-ng", "libapparmor1", "libbsd0", "libmd0", "libipsec-mb1", "libjudydebian1", "libsctp1", "libxxhash0"),
    *("libjpeg62-turbo", "libegl1", "libgles2", "libglvnd0", "libgbm1", "libdrm2", "libwayland-server0"),
)
OLD = ""
"""The suite with Linux 6.1, which cannot cancel a wait."""


@pytest.fixture(scope="module", params=[OLD, FASTEST], ids=["6.1", "newest"])
def cluster(request):
    with stock(
        Rig(
            kind="uml",
            suite=request.param,
            token=15_000,
            why_patient="stress-ng starves the one processor",
            packages=STRESS_NG,
        )
    ) as it:
        it.mount_all()
        yield it


def on_both(cluster, program):
    shared, local = (
        cluster.run(1, f"{RUN} {program} {place}/{program}").check().split() for place in ("/mnt/0", "/run")
    )
    return shared, local


def test_only_a_handler_without_sa_restart_ends_a_wait(cluster):
    assert on_both(cluster, "signals") == (["locked", "locked", "EINTR"],) * 2


def test_a_close_by_another_thread_ends_a_wait_only_on_an_old_kernel(cluster):
    assert on_both(cluster, "close_beside_a_wait") == (["EINTR" if cluster.rig.suite == OLD else "locked"], ["locked"])


def test_a_deadlock_within_a_node_is_reported_except_for_open_files(cluster):
    for outcomes in on_both(cluster, "upgrades"):
        assert sorted(outcomes[:2]) == ["EDEADLK", "locked"]
        assert "EDEADLK" not in outcomes[2:]


def test_a_killed_child_leaves_its_parents_lock(cluster):
    assert on_both(cluster, "killed_child") == (["EAGAIN", "locked"],) * 2


def test_no_lock_outlives_a_reader_that_overtakes_a_downgrade(cluster):
    daemon = "$(cut -d' ' -f1 /run/ocfs2/ocfs2_controld.pid)"
    assert cluster.run(1, f"{RUN} reader_beside_a_downgrade /mnt/0/downgraded {daemon}").check().split() == ["locked"]
    assert "vfs lock error" not in cluster.run(1, "dmesg").check()


def test_waiters_are_served_in_order(cluster):
    cluster.run(1, "touch /run/hold").check()
    queue = [(1, "holder"), (1, "first"), (1, "second"), (2, "third"), (1, "last")]
    for place, (number, name) in enumerate(queue, start=1):
        cluster.begin(number, f"{RUN} take_a_turn /mnt/0/queue {name}", name)
        cluster.until(f"{name} has asked", lambda count=place: locks_and_waiters(cluster) == count)
    cluster.run(1, "rm /run/hold").check()
    cluster.until("all have been served", lambda: locks_and_waiters(cluster) == 0)
    assert cluster.run(1, "cat /mnt/0/queue").check().split() == [name for _, name in queue]


def locks_and_waiters(cluster):
    lines = (line for n in cluster.on for line in cluster.run(n, "ours ocfs2_ctl metrics").check().splitlines())
    return sum(float(line.split()[-1]) for line in lines if line.startswith("ocfs2_posix_locks{"))


def test_a_waiter_with_a_timer_does_not_starve(cluster):
    cluster.begin(1, f"{RUN} keep_locking /mnt/0/busy", "busy")
    try:
        interruptions = [*map(int, cluster.run(2, f"{RUN} wait_with_a_timer /mnt/0/busy").check().split())]
    finally:
        cluster.run(1, "pkill -f '[k]eep_locking'")
    assert median(interruptions) < 20, interruptions


def test_a_deadlock_between_nodes_is_shown_and_ends_no_wait(cluster):
    outputs = [
        cluster.begin(number, f"{RUN} hold_and_wait /mnt/0/{held} /mnt/0/{wanted}", "deadlock")
        for number, (held, wanted) in enumerate(("ab", "ba"), start=1)
    ]

    def shown():
        return next((out for n in cluster.on if "[lock_deadlock]" in (out := cluster.run(n, STATUS).out)), None)

    status = " ".join(cluster.until("status shows the deadlock", shown).split())
    pids = [output.read_text().split() for output in outputs]
    assert [len(words) for words in pids] == [1, 1]
    inode = cluster.run(1, "stat -c %i /mnt/0/b").check().strip()
    assert f"pid {pids[0][0]} on n1 waits for inode {inode} of " in status
    assert f"locked by pid {pids[1][0]} on n2" in status
    cluster.run(1, f"kill {pids[0][0]}").check()
    cluster.until("the other process has its lock", lambda: "locked" in outputs[1].read_text() and not shown())


def test_stress_ng_ends(cluster):
    """Its processes deadlock and rely on EDEADLK. At the end, one waits for the other until it gets SIGALRM."""
    # It maps a buffer as large as the host's last cache, which can exceed the guest's memory.
    cluster.run(1, "stress-ng --cache-level 1 --lockf 2 --timeout 10 --verify --temp-path /mnt/0", 120).check()
