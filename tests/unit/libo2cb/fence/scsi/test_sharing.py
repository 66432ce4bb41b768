from libo2cb.fence.scsi.rules import Reading
from libo2cb.fence.scsi.sharing import differences, missing_keys
from tests.support.reservation_states import cluster, disks


def having(*identities):
    return {"disks": frozenset(identities)}


def test_different_disks_announced_by_a_running_daemon_are_named():
    view = cluster(having("naa.1"), having("naa.1", "naa.2"), having("naa.1"))
    (why,) = differences(view, {2, 3})
    assert "this node has naa.1, and n2 has naa.1 and naa.2" in why
    assert not list(differences(view, {3}))
    assert not list(differences(cluster(having("naa.1")), {2, 3})), "disks without an identifier"


def test_key_is_missing_only_if_its_node_believes_it_is_registered():
    (why,) = missing_keys(disks({1, 2, 3}, {1, 3}), cluster(), {2, 3})
    assert "n2 has registered its key, but b does not" in why
    assert not list(missing_keys(disks({1}), cluster(n2={"registering": True}), {2}))
    assert not list(missing_keys([Reading("a", error="gone")], cluster(), {2, 3}))
