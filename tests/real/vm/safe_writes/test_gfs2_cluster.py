"""GFS2's module on two nodes: under stress, and through a power loss.

In QEMU each node has two processors and the real kprobes. `-k uml`, `-k 6.1-` and the like choose a kernel.
The tests of one kernel share a cluster, and the last one cuts its power.
"""

import re
from pathlib import Path

import pytest

from libo2cb.ctl.check.barriers import TURN_OFF
from tests.failures.volumes import DAMAGED, Volume
from tests.real.vm.images.failover import Failover, entries
from tests.real.vm.images.image import SECONDS
from tests.real.vm.lab import cache, safe_writes, uml
from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.rig import Rig, emulated
from tests.real.vm.lab.stock import stock

pytestmark = pytest.mark.apart

KERNELS = {"uml": uml.FASTEST, "6.1-qemu": "", "6.12-qemu": "trixie"}
"""test_loading.py has the real kprobes of the newest kernel."""
MEGABYTES = 400
DELETED = "the text of a deleted file"
VOLUME = Volume("gfs2", "/dev/vda", "/srv/web", ("noatime", TURN_OFF))
PROMISING = ("appended", "direct", "punched", "mapped", "replace")
"""The kinds of gfs2_load.c whose records have to last."""
MARK = "gfs2_safe_writes:\t1"


def program(name):
    return cache.program(Path(__file__).with_name(f"{name}.c"), "-pthread")


def lines_kept(cluster):
    """Both nodes append 180 lines each, a third of them directly. How many are there afterwards."""
    append = f"{program('stress')} append /srv/web/log n{{}} 9 20"
    cluster.shell(": >/srv/web/log")
    cluster.each(lambda node: cluster.run(node, append.format(node), SECONDS).check(), (1, 2))
    lines = cluster.shell("cat /srv/web/log").split()
    assert len(re.findall(r"1+|2+", "".join(line[1] for line in lines))) > 1, "the nodes did not overlap"
    return len(set(lines))


@pytest.fixture(scope="module", params=KERNELS)
def cluster(request):
    """The volume is full of deleted text. The module is loaded after the mounts, as in an update."""
    fields = {"volumes": 0, "blank": 1, "megabytes": MEGABYTES, "packages": ("gfs2-utils",)}
    fields["suite"] = KERNELS[request.param]
    why = "kprobes and two processors"
    rig = Rig(**fields) if request.param == "uml" else emulated(why, token=60_000, processors=2, **fields)
    safe_writes.module(rig.kind, rig.suite)
    with stock(rig, Failover) as made:
        made.disks[0].image.write_bytes(f"{DELETED:.<31}\n".encode() * (MEGABYTES << 15))
        made.shell(f"{mkfs_gfs2('web', journals=2)} -K -r 32 {VOLUME.device}")
        for node in (1, 2):
            made.run(node, f"modprobe gfs2; {VOLUME.mount}", SECONDS).check()
        print(made.shell("uname -r; nproc; sleep infinity >/srv/web/older-file 2>&1 & echo $! >/run/older-pid"))
        print(f"without the module, {lines_kept(made)} of 360 appended lines are kept")
        for node in (1, 2):
            made.run(node, safe_writes.load_command(rig.kind, rig.suite, "gfs2"), SECONDS).check()
        yield made


def test_only_files_that_were_opened_after_the_load_have_the_mark(cluster):
    assert MARK in cluster.shell("cat /proc/self/fdinfo/0 </srv/web/older-file")
    assert MARK not in cluster.shell("cat /proc/$(cat /run/older-pid)/fdinfo/1; kill $(cat /run/older-pid)")
    assert "on this kernel" not in cluster.shell("dmesg | grep safe_writes"), "a cure is left out"


def test_two_nodes_append_to_one_file(cluster):
    assert lines_kept(cluster) == 360


def begin_load(cluster, node, folder):
    """The ledger of each kind."""
    cluster.run(node, f"mkdir /srv/web/{folder}; sync /srv/web").check()
    ledgers = {}
    for kind in (*PROMISING, "upload"):
        command = f"sh -c 'cd /srv/web/{folder}; {program('gfs2_load')} {kind} {kind}; echo FAILED'"
        ledgers[kind] = cluster.begin(node, command, f"{folder}-{kind}")
    return ledgers


def await_more(cluster, ledgers, count):
    wanted = {ledger: len(entries(ledger, "SAVED")) + count for ledger in ledgers.values()}
    for ledger, total in wanted.items():
        cluster.await_lines(ledger, "SAVED", total)


def test_nothing_hangs_with_quotas_a_freeze_journaled_data_and_a_reader_on_another_node(cluster):
    cluster.shell("mount -o remount,quota=on /srv/web; mkdir /srv/web/journaled; chattr +j /srv/web/journaled")
    survives_a_thaw = not cluster.shell("uname -r").startswith("6.1.")  # see kernel_faults/test_gfs2_thaw.py
    ledgers = begin_load(cluster, 1, "busy")
    journaled = f"sh -c '{program('gfs2_load')} appended /srv/web/journaled/file; echo FAILED'"
    ledgers["journaled"] = cluster.begin(1, journaled, "journaled")
    for _ in range(3):
        await_more(cluster, ledgers, 10)
        cluster.run(2, "cd /srv/web; cat busy/{appended,punched,mapped} journaled/file >/dev/null", SECONDS).check()
        cluster.shell("sync")
        if survives_a_thaw:
            cluster.shell("fsfreeze -f /srv/web; sync /srv/web /srv/web/older-file; fsfreeze -u /srv/web")
    await_more(cluster, ledgers, 10)
    cluster.shell("pkill -x gfs2_load; while pgrep -x -r R,S,D gfs2_load; do sleep 0.1; done")
    cluster.shell("rm -r /srv/web/{busy,journaled}; mount -o remount,quota=off /srv/web")


def test_every_acknowledged_record_outlasts_a_power_loss_and_no_upload_shows_a_deleted_file(cluster):
    ledgers = begin_load(cluster, 1, "victim")
    await_more(cluster, ledgers, 100)
    cluster.power_off(1)
    cluster.active = 2
    cluster.wait(2, "dmesg | sed -n '/remove member 1/,$p' | grep 'jid=0: Done'")

    for kind in PROMISING:
        count = len(entries(ledgers[kind], "SAVED"))
        print(cluster.shell(f"{program('gfs2_load')} check-{kind} /srv/web/victim/{kind} {count}"), end="")
    # A hole's new block can still show it, so the files with holes are left out.
    assert cluster.run(2, f"cd /srv/web/victim; grep -l '{DELETED}' upload* appended replace*", SECONDS).out == ""
    print(f"{len(entries(ledgers['upload'], 'SAVED'))} uploads show no deleted file")

    cluster.wait(2, "umount /srv/web")
    checked = cluster.run(2, VOLUME.fsck, SECONDS)
    assert VOLUME.damage(checked.code, checked.out) != DAMAGED, checked.out
