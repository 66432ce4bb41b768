"""Which name the daemons serve when corosync's differs from that of the kernel's lockspaces."""

import pytest

from libo2cb.engine.corosync.nodelist import Configuration
from libo2cb.engine.corosync.renamed import name_to_keep, with_name
from libo2cb.engine.port import ConfiguredNode
from libo2cb.errors import O2cbError
from libo2cb.kernel.dlm.port import ClusterInUse, DlmNode

PAIR = ClusterInUse("prod", (DlmNode(1, ("10.0.0.1",), local=True), DlmNode(2, ("10.0.0.2",), local=False)))


def listing(name, *addresses):
    nodes = tuple(ConfiguredNode(number, f"n{number}", it) for number, it in enumerate(addresses, 1))
    return Configuration(name, nodes, two_node=False, notes=())


def test_corosyncs_name_counts_if_the_kernel_has_no_other():
    assert name_to_keep(listing("new", "10.0.0.1", "10.0.0.2"), 1, None) == ""


@pytest.mark.parametrize("name", ["new", "", "too long for the kernel"])
def test_the_same_nodes_keep_the_kernels_name_with_a_warning(name):
    found = listing(name, "10.0.0.1", "10.0.0.2", "10.0.0.3")
    served = with_name(found, name_to_keep(found, 1, PAIR))
    assert (served.cluster, served.nodes) == ("prod", found.nodes)
    assert f'is now "{name}"' in served.notes[0]


def test_a_node_that_is_alone_goes_by_its_own_address_in_any_spelling():
    alone = ClusterInUse("prod", (DlmNode(1, ("fd00::1",), local=True),))
    assert name_to_keep(listing("new", "FD00:0::1"), 1, alone) == "prod"


@pytest.mark.parametrize(
    ("local", "addresses"),
    [
        (1, ["127.0.0.1"]),
        (1, ["10.0.0.1"]),
        (1, ["10.0.0.1", "10.0.0.9"]),
        (1, ["10.0.0.1", "unresolved"]),
        (3, ["10.0.0.9", "10.0.0.2", "10.0.0.1"]),
    ],
)
def test_another_cluster_is_not_joined(local, addresses):
    with pytest.raises(O2cbError, match="which has other nodes"):
        name_to_keep(listing("new", *addresses), local, PAIR)
