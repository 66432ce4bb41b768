"""From the dlm driver to classic on real kernels: what is refused under a mount, o2cb's time-outs, and its regions."""

import pytest

from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.corosync import CLASSIC, NAME, O2CB, OCFS2, TREE, controld
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import stock

pytestmark = pytest.mark.apart
DLM_VOLUME, CLASSIC_VOLUME = 0, 1
FILES = "heartbeat/dead_threshold idle_timeout_ms keepalive_delay_ms reconnect_delay_ms"


@pytest.fixture
def cluster():
    try:
        with stock(emulated("the classic driver reads debugfs", volumes=2)) as cluster:
            yield cluster
    except Unavailable as why:
        pytest.skip(str(why))


def write_classic(cluster, node, dead_threshold=11):
    others = "idle_timeout_ms = 15000\nkeepalive_delay_ms = 3000\nreconnect_delay_ms = 4000\n"
    text = f"{controld(CLASSIC)}[o2cb]\ndead_threshold = {dead_threshold}\n{others}"
    cluster.guests[node].run("cat >/etc/ocfs2/controld.toml", text=text).check()


def restart_as_classic(cluster, node, dead_threshold=11):
    for daemon in (OCFS2, O2CB):
        cluster.stop(node, daemon, "USR1")
    write_classic(cluster, node, dead_threshold)
    cluster.start(node, O2CB)


def in_kernel(cluster, node):
    return [int(word) for word in cluster.run(node, f"cd {TREE}/{NAME}; cat {FILES}").check().split()]


def await_status(cluster, node, text):
    def shown():
        status = cluster.run(node, "ours ocfs2_ctl status").out
        return text in " ".join(status.split()) and status

    print(cluster.until(f"the status of n{node} has {text}", shown, 60))


def assert_refused(cluster, daemon, way_back):
    with pytest.raises(AssertionError, match="differs from what runs in the kernel") as refusal:
        cluster.start(1, daemon)
    *_, last_line = (line for line in str(refusal.value).splitlines() if "differs from" in line)
    print(last_line)
    assert f"write kernel.driver = {way_back} into" in last_line.replace("\\", "").replace('"', "")


def test_the_driver_changes_only_without_mounts_and_classic_gets_its_time_outs(cluster):
    cluster.mount(1, DLM_VOLUME).check()
    for daemon in (OCFS2, O2CB):
        cluster.stop(1, daemon, "USR1")
    write_classic(cluster, 1)
    for daemon in (O2CB, OCFS2):
        assert_refused(cluster, daemon, way_back="dlm")
    cluster.configure(1)
    for daemon in (O2CB, OCFS2):
        cluster.start(1, daemon)
    cluster.umount(1, DLM_VOLUME).check()

    restart_as_classic(cluster, 1)
    restart_as_classic(cluster, 2, dead_threshold=13)
    assert in_kernel(cluster, 1) == [11, 15000, 3000, 4000]
    await_status(cluster, 1, "o2cb.dead_threshold is 13 on n2, but 11 on this node")
    restart_as_classic(cluster, 2)
    assert in_kernel(cluster, 2) == [11, 15000, 3000, 4000]

    cluster.format(CLASSIC_VOLUME, "o2cb")
    region = cluster.disks[CLASSIC_VOLUME].uuid
    for node in (1, 2):
        cluster.mount(node, CLASSIC_VOLUME).check()
        cluster.event(1, O2CB, "heartbeat_up", region=region, name=f"n{node}")
    await_status(cluster, 1, f"{region} vdb n1 n2")

    restart_as_classic(cluster, 1, dead_threshold=13)
    await_status(cluster, 1, "o2cb.dead_threshold is 13 in controld.toml, but 11 in the kernel")
    cluster.stop(1, O2CB, "USR1")
    cluster.configure(1)
    assert_refused(cluster, O2CB, way_back="classic")
    restart_as_classic(cluster, 1)

    cluster.umount(2, CLASSIC_VOLUME).check()
    cluster.event(1, O2CB, "heartbeat_down", region=region, name="n2")
    cluster.umount(1, CLASSIC_VOLUME).check()
    cluster.event(1, O2CB, "heartbeat_stopped", region=region)
