"""`ocfs2_ctl validate --crash` with each fence method, with fences that fail, and when it is killed."""

import re
import shlex
import sys

import pytest

from tests.failures.plan import LIAR, Plan
from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.uml import FASTEST, STABLE
from tests.real.vm.scsi.lab import Storage, cluster_on
from tests.real.vm.validation.lab import (
    CRASH,
    POINT,
    VALIDATE,
    come_back,
    empty_cluster,
    mount,
    refusal,
    settled,
    unmount,
    validate,
)
from tests.support.manual import DOCS

UNBUFFERED = CRASH.replace("ours ocfs2_ctl", f"{sys.executable} -m libo2cb.ctl")
"""`ours` prints the output only at the end, which a drill does not reach."""
JOURNAL = "/var/lib/ocfs2-controld/drill.jsonl"


def begin(cluster, number):
    """Returns the file with its output, once the node is silent."""
    output = cluster.begin(number, UNBUFFERED, "drill")
    cluster.until("it has been started", output.exists)
    cluster.until(
        "the drill has begun", lambda: "is silent" in output.read_text() or "ocfs2_ctl:" in output.read_text()
    )
    assert "guests and programs will end" in output.read_text()
    assert "is silent" in output.read_text()
    return output


def passes(cluster, number, method):
    victim = cluster.node(number)
    begin(cluster, number)
    come_back(cluster, number)
    result = validate(cluster, number)
    assert result.passed
    fence, pause, records = result.having("fine", "drill")
    assert f"fenced n{number} " in fence
    assert method in fence
    assert "was frozen on" in pause
    assert "has all of" in records
    assert b"fence_begun" not in (victim.guest.out / f"{OCFS2}.jsonl").read_bytes()
    assert cluster.run(number, f"ls -A {POINT} | grep -v lost+found; ls {JOURNAL} 2>/dev/null").out == ""
    assert len(cluster.boots) == cluster.plan.nodes + 1
    return records


@pytest.mark.long
def test_two_nodes_with_reservations_are_validated_and_then_pass_the_drill():
    why = "CI shares its processors, and this test is not about the time-outs"
    patient = "grace = 600\njoin_delay = 600\njoin = 280"
    with empty_cluster(
        Plan(
            0,
            STABLE,
            2,
            "scsi",
            ("ocfs2",),
            paths=1,
            token=6000,
            timeouts=patient,
            why_patient=why,
            waives_modules=True,  # their first build would take CI two minutes
        )
    ) as cluster:
        assert "has not been shown to refuse this node" in refusal(cluster, 1)
        unmount(cluster)
        result = validate(cluster, 2)
        assert (result.exit, len(result.having("fine", "storage")), len(result.having("fine", "network"))) == (0, 2, 2)
        mount(cluster)
        passes(cluster, 1, "cut off from the storage")


@pytest.mark.apart
def test_two_nodes_on_tgt_fail_the_validation_although_their_fence_passes_the_drill():
    """Tgt has no COMPARE AND WRITE, so the drill is the only test of its fence."""
    with empty_cluster(Plan(0, FASTEST, 2, "scsi", ("ocfs2",), paths=1, tgt=True)) as cluster:
        unmount(cluster)
        result = validate(cluster, 2)
        assert result.exit == 2
        assert ["tgt refuses a node's writes" in line for line in result.having("wrong")] == [True, True]
        assert ["lacks the command" in line for line in result.having("skipped", "storage")] == [True, True]
        mount(cluster)
        passes(cluster, 1, "cut off from the storage")


@pytest.mark.apart
def test_a_power_agent_passes_after_all_that_is_refused():
    with empty_cluster(Plan(0, FASTEST, 3, "power", ("ocfs2", "ocfs2"))) as cluster:
        assert "would also damage /mnt/1" in refusal(cluster, 1)
        cluster.run(1, "umount /mnt/1").check()
        assert "not the mount point" in refusal(cluster, 1, CRASH.replace(POINT, "/mnt/1"))
        assert "stdin is not a terminal" in refusal(cluster, 1, f"{VALIDATE} --crash {POINT}")
        cluster.run(2, f"touch {POINT}/.image").check()
        assert f"holds {POINT}/.image" in refusal(cluster, 1)
        cluster.run(1, f"mkdir {POINT}/empty; mount --bind {POINT}/empty /mnt/1; umount {POINT}").check()
        assert "only one directory" in refusal(cluster, 1, CRASH.replace(POINT, "/mnt/1"))
        cluster.run(1, "umount /mnt/1").check()
        cluster.run(2, f"rm -r {POINT}/.image {POINT}/empty").check()
        unmount(cluster)
        cluster.run(1, cluster.volumes.all[0].mount).check()
        assert "mount /mnt/0 there too" in refusal(cluster, 1)
        cluster.run(3, cluster.volumes.all[0].mount).check()
        cluster.begin(1, "strace -e trace=none -p $(pidof corosync)", "strace")
        cluster.run(1, "while grep -q 'TracerPid:.0$' /proc/$(pidof corosync)/status; do sleep 0.1; done").check()
        assert "cannot be stopped through ptrace" in refusal(cluster, 1)
        cluster.run(1, "pkill -x strace; while pgrep -x -r R,S strace; do sleep 0.1; done").check()
        assert re.search(r"among them [1-9]\d+ direct and [1-9]\d+ forced", passes(cluster, 1, "off by"))


@pytest.mark.apart
def test_sbd_passes():
    with empty_cluster(Plan(0, FASTEST, 2, "sbd", ("ocfs2",))) as cluster:
        assert "sbd's watchdog 15 s" in validate(cluster, 1).having("fine", "latency")[0]
        passes(cluster, 2, "fence_sbd")


@pytest.mark.apart
def test_gfs2_on_multipath_passes_with_errors_panic():
    with empty_cluster(Plan(0, FASTEST, 2, "mpath", ("gfs2",), paths=2, panics=True)) as cluster:
        unmount(cluster)
        assert validate(cluster, 1).passed
        cluster.run(2, cluster.volumes.mount()).check()
        cluster.run(1, cluster.volumes.mount().replace(",errors=panic", "")).check()
        assert "no errors=panic" in refusal(cluster, 1)
        unmount(cluster)
        mount(cluster)
        records = passes(cluster, 1, "cut off from the storage")
        assert re.search(r"among them [1-9]\d+ forced and [1-9]\d+ mapped", records)


@pytest.mark.apart
def test_a_fence_that_only_pretends_fails():
    with empty_cluster(Plan(0, FASTEST, 2, LIAR, ("ocfs2",), fencing="timeout = 10\ndelay = 5")) as cluster:
        output = begin(cluster, 2)
        cluster.begin_work = lambda _: None  # two nodes have written, so the volume may not mount any more
        come_back(cluster, 2)
        assert "no fence has stopped n2" in output.read_text()
        result = validate(cluster, 2)
        assert "n1 has reported n2 as fenced" in result.having("wrong", "drill")[0]
        assert "but n2 wrote" in result.having("wrong", "drill")[0]
        assert "the records are not checked" in result.having("skipped", "drill")[0]


@pytest.mark.apart
def test_a_killed_drill_ends_the_silence_and_without_a_fence_the_node_returns():
    with empty_cluster(Plan(0, FASTEST, 2, "power", ("ocfs2",), fencing="timeout = 10\ndelay = 5")) as cluster:
        kill = f"until grep -qs silent {JOURNAL}; do sleep 0.05; done; pkill -9 -f 'libo2cb[.]ctl validate'"
        cluster.begin(1, UNBUFFERED, "killed")
        cluster.run(1, kill).check()
        cluster.run(2, f"touch {POINT}/x && rm {POINT}/x").check()
        assert "has not been concluded" in refusal(cluster, 1)
        result = validate(cluster, 1)
        assert (result.passed, len(result.having("fine"))) == (False, 1)
        assert "before any fence was confirmed" in result.having("skipped")[0]

        # n1 is the survivor of the two, and would fence n2 at once.
        cluster.strip.acts.clear()
        output = begin(cluster, 1)
        cluster.until("n1 gives up", lambda: "FAILED" in output.read_text() or 1 not in cluster.on)
        assert "no fence has stopped n1" in output.read_text()
        cluster.run(2, "rm -f /out/fence/*.ask; sleep 5; rm -f /out/fence/*.ask").check()
        if 1 not in cluster.on:
            come_back(cluster, 1)
        cluster.run(1, f"touch {POINT}/x && rm {POINT}/x").check()
        assert "n2 could not fence n1" in validate(cluster, 1).having("wrong")[0]
        assert b"fence_begun" not in (cluster.boots[0].guest.out / f"{OCFS2}.jsonl").read_bytes()


@pytest.mark.apart
@pytest.mark.parametrize("plain", [False, True], ids=["exposes it", "passes with the option"])
def test_the_manual_s_drill_under_load_on_a_target_that_hides_lio(plain):
    (load,) = re.findall(r"(?s)```text load\n(.*?)```", (DOCS / "validation.md").read_text())
    with cluster_on(Storage(unrecognised=True)) as cluster:
        for number in cluster.on if plain else ():
            cluster.run(number, "sed -i 's/^options = {/&plain_preempt = true, /' /etc/ocfs2/controld.toml").check()
            cluster.stop(number, OCFS2, "USR1")
            cluster.start(number, OCFS2)
        settled(cluster)
        assert validate(cluster, 1).passed
        cluster.mount_all()
        victim = cluster.target.holder()
        cluster.target.slow_down(10)
        output = cluster.begin(3 - victim, f"sh -c {shlex.quote(load.replace('/srv/vm', POINT))}", "load")
        cluster.until("it writes", lambda: output.exists() and output.read_text().count("writing") == 4)
        cluster.check_kernel_log = lambda: None  # a node that loses the disk may panic
        begin(cluster, victim)
        if plain:
            cluster.event(3 - victim, OCFS2, "life_fenced")
            cluster.until("the load survives", lambda: output.read_text().count("survived") == 4)
        else:
            cluster.until("the load fails", lambda: "dd:" in output.read_text() or 3 - victim not in cluster.on)
