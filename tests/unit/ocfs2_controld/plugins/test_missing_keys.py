"""When a member without a key on our disk is said to have another one."""

import pytest

from libo2cb.fence.scsi.rules import Reading
from ocfs2_controld.plugins.reservations.missing_keys import MissingKeys
from tests.cluster.hosts import Method
from tests.support.stuck_scene import Scene

ALL = (1, 2, 3)
WITHOUT_N3 = [Reading("lun0", keys=frozenset({1, 2}))]


@pytest.fixture
def cluster():
    return Scene(3, Method.SCSI).cluster


def read(keys, cluster, node, readings=None, present=ALL):
    keys.follow(readings or cluster.san.disks, cluster._view(node), present, cluster.nodes[node].ocfs2, cluster.now)
    return list(keys.since)


def test_a_key_that_was_never_here_is_on_another_disk(cluster):
    [why] = read(MissingKeys(), cluster, 1, WITHOUT_N3)
    assert why.startswith("n3 has registered its key")


def test_nobody_says_so_during_the_fence_of_a_node_that_cannot_read_the_disks(cluster):
    of_n2 = MissingKeys()
    cluster.held |= {"n3 poll", "n3 ocfs2_controld"}
    cluster.harm(3, "stuck")
    cluster.fence_now(1, 3)
    while choices := cluster.choices():
        assert read(of_n2, cluster, 2) == []
        assert read(MissingKeys(), cluster, 1) == [], "the fencer needs no earlier reading"
        cluster.do(choices[0])
    assert not cluster.can_write(3)


def test_a_new_daemon_may_have_been_given_another_disk(cluster):
    keys = MissingKeys()
    read(keys, cluster, 1)
    assert not read(keys, cluster, 1, WITHOUT_N3)
    read(keys, cluster, 1, WITHOUT_N3, present=(1, 2))
    assert read(keys, cluster, 1, WITHOUT_N3)
