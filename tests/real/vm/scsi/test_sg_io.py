"""SG_IO and the disks that go together, on a real kernel and target."""

import shlex
import sys

import pytest

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.scsi.lab import Storage, cluster_on
from tests.real.vm.validation.lab import settled

pytestmark = pytest.mark.apart

COMPARISON = """
from libo2cb.fence.scsi import sg, sg_io, tools
path = "/dev/sda"
reading = sg.read(path, "sg_persist", tools.SG_PERSIST, 60)
assert reading.reserved and sg_io.read(path, 60) == reading, reading
assert sg_io.is_scsi_device(path) and not sg_io.is_scsi_device("/dev/dm-0")
for aptpl in (False, True):
    assert sorted(sg_io.renew(path, key, 60, aptpl=aptpl) for key in reading.keys) == [False, True]
    assert sg_io.persistence(path, 60) == tools.Persistence(True, aptpl)
assert sg_io.read(path, 60) == reading
"""


def test_the_answers_are_those_of_sg_persist_and_four_disks_are_fenced_past_a_dead_path():
    with cluster_on(Storage(paths=2, unrecognised=True), luns=4) as cluster:
        settled(cluster)
        cluster.wait(1, "sg_persist -n -k /dev/sda | grep '4 registered'")
        cluster.run(1, f"{sys.executable} -c {shlex.quote(COMPARISON)}").check()
        cluster.run(1, "ours ocfs2_ctl check").check()  # multipathd has stored the key of each disk
        for number in cluster.on:
            cluster.mount(number).check()
        cluster.target.cut([1], 1)
        cluster.power_off(2)
        answer = cluster.event(1, OCFS2, "fence_answered")
        assert (answer["code"], answer["output"].count("preempted and aborted")) == (0, 4), answer
