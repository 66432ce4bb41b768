"""Status sees what the kernel sees. All tests share two guests and run in this order; the later ones ruin them.

With -s they print how long each cause took to be noticed.
"""

import json
import re
import tarfile
import time
from collections import Counter
from contextlib import contextmanager
from dataclasses import replace

import pytest

from tests.real.vm import health_scenarios
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.corosync import NAME, OCFS2
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import stock
from tests.support.stock_guests import NFT, program

pytestmark = pytest.mark.apart

MEGABYTES = 128
SECTORS = MEGABYTES << 11
DMSETUP = ("dmsetup", "libdevmapper1.02.1")


@pytest.fixture(scope="module")
def cluster():
    try:
        with stock(
            emulated("nftables and debugfs", volumes=2, blank=1, megabytes=MEGABYTES, slots=2, token=10_000)
        ) as cluster:
            # Volume 0 is used through the device mapper, which can stall it or make it fail.
            table = f"0 {SECTORS} linear /dev/vda 0"
            make = f"modprobe -a dm_mod nf_tables nft_reject_ipv4; {dmsetup()} create vol --table '{table}'"
            make += f"; {dmsetup()} mknodes"
            cluster.each(lambda node: cluster.run(node, make).check(), cluster.on)
            cluster.disks[0] = replace(cluster.disks[0], device="/dev/mapper/vol")
            yield cluster
    except Unavailable as why:
        pytest.skip(str(why))


def dmsetup():
    return f"{program('dmsetup', *DMSETUP)} --noudevsync"


def firewall(cluster, node, *rules):
    """Replace a node's rules for incoming packets."""
    chain = "; ".join(("type filter hook input priority 0", *rules))
    cluster.run(node, f"{program('nft', *NFT)} 'flush ruleset; table ip t {{ chain c {{ {chain}; }}; }}'").check()


def events(cluster, node, *names):
    lines = (cluster.guests[node].out / f"{OCFS2}.jsonl").read_text().split("\n")[:-1]
    return [entry for entry in map(json.loads, lines) if entry["event"] in names]


def problems(cluster, node):
    """The kinds of problem that a node's log shows as present. Reading it takes none of the guest's processor time."""
    kinds = Counter()
    for entry in events(cluster, node, "starting", "kernel_problem", "kernel_problem_ended"):
        if entry["event"] == "starting":
            kinds.clear()
        else:
            kinds[entry["kind"]] += 1 if entry["event"] == "kernel_problem" else -1
    return set(+kinds)


def notices(cluster, node, *kinds):
    begin = time.monotonic()
    for kind in kinds:
        cluster.until(f"n{node} notices {kind}", lambda kind=kind: kind in problems(cluster, node), 60)
        print(f"n{node} has noticed {kind} after {time.monotonic() - begin:.1f} s", flush=True)


def shows(cluster, node, code, *texts):
    def look():
        done = cluster.run(node, "ours ocfs2_hb_ctl -I")
        print(f"n{node}:\n{done.out}", flush=True)
        return done.code == code and all(text in done.out for text in texts)

    cluster.until(f"status on n{node} exits with {code} and shows {texts}", lambda: look() or time.sleep(2), 45)


def recovers(cluster):
    cluster.until("all problems have ended", lambda: not any(problems(cluster, node) for node in cluster.on))


@contextmanager
def ruined(cluster, node):
    """Within, the node's kernel may log call traces. Afterwards it is powered off."""
    cluster.check_kernel_log()
    try:
        yield
    finally:
        cluster.power_off(node)
        cluster.guests[node].kernel.clear()


def mounted(cluster):
    for node in cluster.on:
        cluster.run(node, "mountpoint -q /mnt/0 || mount -t ocfs2 /dev/mapper/vol /mnt/0").check()


def test_a_firewall_refuses_a_mount_with_its_reason_and_is_named_under_a_mounted_volume(cluster):
    cluster.mount(1).check()
    firewall(cluster, 2, "tcp dport 7777 drop")
    refused = cluster.mount(2, ours=True)
    assert refused.code not in {0, None}
    assert "the DLM on n1 cannot reach n2 at 10.9.0.2 port 7777" in refused.out
    firewall(cluster, 2)
    mounted(cluster)

    firewall(cluster, 2, "tcp dport 7777 reject with tcp reset")
    notices(cluster, 1, "port_blocked")
    shows(cluster, 2, 2, "vol0: the DLM on n1 cannot reach n2", "allow TCP port 7777")
    firewall(cluster, 2)
    recovers(cluster)
    shows(cluster, 2, 0)


def test_a_lock_that_is_held_for_long_raises_no_alarm_but_a_stalled_disk_does(cluster):
    mounted(cluster)
    before = [events(cluster, node, "kernel_problem") for node in cluster.on]
    held = cluster.begin(2, "flock /mnt/0/lock sh -c 'echo held; until [ -e /run/enough ]; do sleep 1; done'", "h")
    cluster.until("n2 holds the lock", lambda: held.exists() and held.read_text())
    assert cluster.run(1, "flock --timeout 16 -E 99 /mnt/0/lock true").code == 99
    cluster.run(2, "touch /run/enough").check()
    assert [events(cluster, node, "kernel_problem") for node in cluster.on] == before

    cluster.run(2, f"date >>/mnt/0/file; {dmsetup()} suspend --nolockfs vol").check()
    writer = cluster.begin(1, "sh -c 'date >>/mnt/0/file; echo written'", "writer")
    notices(cluster, 2, "disk_stalled")
    shows(cluster, 1, 2, "vol0: disk I/O has stalled on n2", "/dev/mapper/vol")
    assert not writer.read_text()
    # The test read that hangs does not keep the daemon from ending.
    cluster.stop(2, OCFS2, "USR1")
    cluster.run(2, f"{dmsetup()} resume vol").check()
    cluster.start(2, OCFS2)
    cluster.until("n1 has written", writer.read_text)


def test_status_names_a_dead_connection_and_the_recovery_that_it_blocks(cluster):
    mounted(cluster)
    cluster.mount(1, 1).check()
    # As a firewall that has lost its state: new connections pass, the existing one does not.
    firewall(cluster, 2, *(f"tcp {end} 7777 tcp flags & (syn | rst) == 0 drop" for end in ("sport", "dport")))
    mount = cluster.begin(2, "sh -c 'mount -t ocfs2 /dev/vdb /mnt/1; echo $?'", "mount")
    notices(cluster, 1, "recovery_stuck", "connection_dead")
    shows(cluster, 1, 2, "lock recovery does not finish on n1, which waits for n2", "connection from n1 to n2 is dead")
    firewall(cluster, 2)
    assert cluster.until("n2 has mounted", mount.read_text) == "0\n"
    recovers(cluster)


def test_status_names_a_lost_disk_and_the_node_is_fenced_after_losing_power(cluster):
    mounted(cluster)
    mkfs = program("mkfs.gfs2", "gfs2-utils")
    cluster.run(1, f"{mkfs} -O -q -p lock_dlm -t {NAME}:web -j 2 -J 8 -r 32 /dev/vdc").check()
    for node in cluster.on:
        cluster.run(node, "modprobe gfs2 && mount -t gfs2 /dev/vdc /mnt/2 && date >>/mnt/2/file").check()
    with ruined(cluster, 2):
        failing = f"{dmsetup()} load vol --table '0 {SECTORS} error'; {dmsetup()} resume --nolockfs vol"
        cluster.run(2, f"set -e; date >>/mnt/0/file; sync /mnt/0/file; {failing}; date >>/mnt/0/file")
        notices(cluster, 2, "disk_failed", "journal_aborted")
        shows(cluster, 1, 2, "n2 has lost its disk", "Input/output error", "the journal is aborted on n2")
        health_scenarios.start_syslog(cluster, 1)
        cluster.fences.clear()
    cluster.event(1, OCFS2, "fence_begun")


def test_a_report_is_written_while_the_volumes_are_frozen(cluster):
    frozen = cluster.begin(1, "sh -c 'date >>/mnt/0/file; echo written'", "frozen")
    command = "mount -t debugfs none /sys/kernel/debug; ours ocfs2_ctl report --timeout 280 -o /out/report.tar.gz"
    print(f"the report took {(done := cluster.run(1, command)).seconds:.0f} s", flush=True)
    done.check()
    assert not frozen.read_text()
    with tarfile.open(cluster.guests[1].out / "report.tar.gz") as archive:
        files = {it.name.partition("/")[2]: archive.extractfile(it).read().decode() for it in archive}
    uuid = cluster.disks[0].uuid
    assert "timed out" not in files["index.txt"]
    assert f"/sys/kernel/dlm/{uuid}/recover_status:0\n" in files["kernel/dlm.txt"]
    assert f"/spaces/{uuid}/nodes/2/nodeid:2\n" in files["kernel/configfs.txt"]
    assert "/dlm/comms/2/state:" in files["kernel/dlm-waiters.txt"]
    assert f"{NAME}:web/lock_module/block:1\n" in files["kernel/gfs2.txt"]
    assert re.search(r"ocfs2_\w+.*\[ocfs2\]", files["kernel/blocked-tasks.txt"])
    assert re.search(r"fenc.* n2|n2 .*fenc", files["status.txt"])


def test_after_the_fence_status_names_the_replays_and_history_has_every_phase(cluster):
    cluster.fences.set()
    shows(cluster, 1, 0, ": the journal of n2 was replayed", "DEGRADED")
    replayed = {entry["fs"]: (entry["name"], entry.get("journal")) for entry in events(cluster, 1, "journal_replayed")}
    assert replayed["web"] == replayed[cluster.disks[0].uuid] == ("n2", 1)
    health_scenarios.check_history(cluster, 1)


def test_status_names_a_gfs2_withdraw(cluster):
    with ruined(cluster, 1):
        cluster.begin(1, f"sh -c 'echo 1 >/sys/fs/gfs2/{NAME}:web/withdraw'", "withdraw")
        notices(cluster, 1, "withdrawn")
        shows(cluster, 1, 2, "web: GFS2 has withdrawn on n1")
