"""What the engine reads from configfs, debugfs and the regions, and what it requires of them (rules 9, 10 and 12)."""

from dataclasses import replace

import pytest

from libo2cb.engine.o2cb.host import read_slots
from libo2cb.engine.o2cb.requirements import Unusable, problems
from libo2cb.engine.o2cb.witness import Slot
from libo2cb.engine.port import ConfiguredNode
from tests.engine.o2cb import CLUSTER, REGION, FileHost, Kernels, put


@pytest.fixture
def kernels(tmp_path):
    return Kernels(tmp_path, size=2)


@pytest.fixture
def host(kernels):
    machine = FileHost(kernels.place, 2)
    yield machine
    machine.close()


def test_setup_is_read_with_nodes_numbered_from_one(host):
    setup = host.setup()
    assert (setup.cluster, setup.local, setup.dead_seconds, setup.idle_seconds) == ("demo", 2, 62, 30)
    assert setup.nodes == (ConfiguredNode(1, "n1", "10.99.0.1"), ConfiguredNode(2, "n2", "10.99.0.2"))
    assert host.live() == {1, 2}
    assert read_slots(host._regions[REGION]) == {1: Slot(1, 1, 62), 2: Slot(1, 2, 62)}
    assert problems(setup, 21064, 240) == ()


@pytest.mark.parametrize("name", ["a", "z"])
def test_a_node_that_is_being_added_does_not_displace_node_0(kernels, host, name):
    before = host.setup()
    put(kernels.root(2) / CLUSTER / "node" / name, num=0, ipv4_address="10.99.0.9", ipv4_port=7777, local=0)
    assert host.setup() == before


@pytest.mark.parametrize(("mode", "live"), [("local", {2}), ("global", {1, 2})])
def test_with_global_heartbeat_all_regions_count_and_otherwise_that_of_the_volume(kernels, host, mode, live):
    put(kernels.root(2) / CLUSTER / "heartbeat", mode=mode)
    kernels.add_region("B" * 32, "vdb")
    kernels.set_live([2])
    host.setup()
    assert host.live() == live
    assert len(host.witnesses()) == len(live)


@pytest.mark.parametrize("option", ["errors=remount-ro", "heartbeat=none"])
def test_unshared_volume_is_refused_as_control_volume(kernels, host, option):
    kernels.mount(2, option)
    with pytest.raises(Unusable, match="mount the control volume"):
        host.open()


@pytest.mark.parametrize(("lockspace", "refused"), [("lvm_my-vg", True), ("lvm_my", False)])
@pytest.mark.parametrize("device", ["vda", "vdb", "vdb/slaves/dm-1"])
def test_rule_9_no_needed_heartbeat_is_on_a_shared_logical_volume(kernels, host, device, lockspace, refused):
    put(kernels.root(2) / CLUSTER / "heartbeat", mode="global")
    kernels.add_region("B" * 32, "vdb")
    put(kernels.root(2) / "sys/class/block" / device / "dm", name="my--vg-control", uuid="LVM-abc")
    put(kernels.root(2) / "sys/kernel/dlm" / lockspace)
    found = problems(host.setup(), 21064, 240)
    assert [each.partition(",")[0] for each in found] == (
        [f"/dev/{device[:3]} is on a shared logical volume"] if refused else []
    )


def test_the_last_log_is_known_after_a_reboot_and_a_damaged_file_is_not_taken_for_none(kernels, host):
    assert host.last_log() is None
    host.remember_log("abc")
    assert FileHost(kernels.place, 2).last_log() == "abc"
    file = kernels.root(2) / "var/lib/ocfs2-controld/control-log"
    file.unlink()
    file.mkdir()
    assert host.last_log() == ""
    with pytest.raises(Unusable, match="control-log cannot be written"):
        host.remember_log("abc")


def test_rule_10_the_grace_time_follows_the_timeouts_of_o2cb(host):
    assert "raise timeouts.grace above 184" in problems(host.setup(), 21064, 184)[0]
    assert "raise timeouts.grace above 304" in problems(replace(host.setup(), dead_seconds=122), 21064, 240)[0]


def test_rule_12_the_port_of_o2net_is_refused(host):
    assert "port 7777 belongs to O2CB" in problems(host.setup(), 7777, 240)[0]


@pytest.mark.parametrize(
    ("path", "in_use"), [("dlm/web", True), *((f"config/dlm/cluster/comms/{n}", n == 2) for n in (1, 2))]
)
def test_the_dlm_is_in_use_while_a_lockspace_exists_or_can_be_created(kernels, host, path, in_use):
    host.setup()
    put(kernels.root(2) / "sys/kernel" / path)
    assert host.dlm_in_use() is in_use
