"""The harmless probe for heartbeat links, and its effect on a MOUNT."""

import errno
from pathlib import Path

import pytest

from libo2cb.errors import KernelRefusal, ModuleNotLoaded
from libo2cb.kernel.o2cb.configfs import RealFs
from libo2cb.kernel.o2cb.links import LINKS_REFUSED, PROBE, LinksProbe, supports_links
from libo2cb.kernel.tree import TreeKernel
from libo2cb.sandbox.kernel.tree import SandboxFs, boot, clear_fault, set_fault
from ocfs2_controld.drivers.links.kernel import RegionCalls
from protocol.frozen import FrozenMap
from tests.kernel.conftest import CLUSTER, Lab

NO_LINKS = "*/heartbeat/*/*"


def test_probe_gives_the_right_answer_and_leaves_nothing(cluster: Lab) -> None:
    assert supports_links(cluster.kernel, CLUSTER) is cluster.links
    assert cluster.kernel.regions(CLUSTER) == []


def test_next_probe_removes_the_leftovers_of_a_killed_one(cluster: Lab) -> None:
    cluster.kernel.create_region(CLUSTER, PROBE)
    assert supports_links(cluster.kernel, CLUSTER) is cluster.links
    assert cluster.kernel.regions(CLUSTER) == []


@pytest.fixture
def stock(tmp_path: Path) -> TreeKernel:
    """A kernel whose regions refuse links."""
    boot(tmp_path)
    set_fault(tmp_path, "symlink", NO_LINKS, errno.EPERM)
    kernel = TreeKernel(SandboxFs(tmp_path))
    kernel.create_cluster("prod")
    return kernel


def test_a_stock_kernel_refuses_and_is_left_as_it_was(stock: TreeKernel) -> None:
    assert supports_links(stock, "prod") is False
    assert stock.regions("prod") == []


def test_links_driver_refuses_mounts_until_the_kernel_supports_links(stock: TreeKernel, tmp_path: Path) -> None:
    probe = LinksProbe(stock)
    assert probe.refusal() == (errno.EPERM, LINKS_REFUSED)
    assert RegionCalls(stock).found().regions == FrozenMap({})
    clear_fault(tmp_path, "symlink", NO_LINKS)
    assert probe.refusal() is None


def test_probe_refuses_nothing_without_a_cluster_or_tree(stock: TreeKernel, tmp_path: Path) -> None:
    stock.remove_cluster("prod")
    assert LinksProbe(stock).refusal() is None
    assert LinksProbe(TreeKernel(RealFs(str(tmp_path / "no")))).refusal() is None


def test_other_errors_do_not_count_as_missing_link_support(stock: TreeKernel, tmp_path: Path) -> None:
    clear_fault(tmp_path, "symlink", NO_LINKS)
    set_fault(tmp_path, "symlink", NO_LINKS, errno.ENOMEM)
    with pytest.raises(KernelRefusal):
        supports_links(stock, "prod")
    assert stock.regions("prod") == []
    assert LinksProbe(stock).refusal() is None


def test_missing_module_error_advises_modprobe(tmp_path: Path) -> None:
    with pytest.raises(ModuleNotLoaded) as caught:
        RegionCalls(TreeKernel(RealFs(str(tmp_path / "no")))).found()
    assert "modprobe ocfs2_nodemanager" in caught.value.sentence()


def test_the_probe_removes_its_link_from_a_tree_that_accepts_any(tmp_path: Path) -> None:
    (tmp_path / "prod/heartbeat").mkdir(parents=True)
    assert supports_links(TreeKernel(RealFs(str(tmp_path))), "prod")
    assert list((tmp_path / "prod/heartbeat").iterdir()) == []
