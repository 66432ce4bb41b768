"""The real daemons, with Debian's agents, beside nodes that are fenced and alive, or that reboot during their fence."""

import signal
from contextlib import contextmanager

import pytest

from tests.cluster.simulated import O2CB, OCFS2
from tests.process.lab import Lab, NodeSettings, until
from tests.real.fence.agents import agent, device, plug, script
from tests.real.fence.storage import Storage
from tests.support.fence_agents import configure

pytestmark = pytest.mark.process
NAMES = ("n1", "n2", "n3")


@contextmanager
def cluster(tables):
    with Lab.up(3, NodeSettings(driver="dlm", join_delay=3.0), daemons=False) as lab:
        for node in lab.nodes.values():
            configure(node, f'kind = "agents"\n{tables(node.name)}')
            node.start(O2CB)
            node.start(OCFS2)
        for node in lab.nodes.values():
            node.ready()
        yield lab, lab.volume("vm")


def ports(directory):
    dummy = agent("fence_dummy", directory)
    each = (device(n, dummy, "unfence = true", status_file=plug(directory / f"{n}.{x}")) for n in NAMES for x in "ab")
    tables = "".join(each)
    return lambda _: tables


def hide_n3(lab):
    """n2 reboots, and meets n1 instead of n3."""
    lab.power_off("n2")
    lab.hub("cut", groups=[["n1", "n2"], ["n3"]])
    lab.power_on("n2")
    lab["n2"].ready()


@pytest.mark.apart
def test_an_idle_node_without_its_key_does_not_vouch_for_those_that_had_shut_down(tmp_path):
    storage = Storage(tmp_path, release=12)
    (lun,) = storage.luns
    with cluster(lambda name: storage.table(name, key_value="hash")) as (lab, volume):
        _, n2, n3 = lab.nodes.values()
        until("all have registered", lambda: all(node.lines(OCFS2, "reservation") for node in lab.nodes.values()))
        for node in (n3, n2):
            for daemon in (OCFS2, O2CB):
                node.signal(daemon, signal.SIGTERM)
                assert node.exit_code(daemon) == 0
            lab.hub("engine", node=node.name, do="stop")
            lab.power_off(node.name)
        lab.hub("cut", groups=[["n1"], ["n2", "n3"]])
        for node in (n2, n3):
            lab.power_on(node.name)
            node.ready()
        n3.mount(volume, "/vm")
        hide_n3(lab)
        n2.mount(volume, "/vm")
        assert list(lun.writers(lab.nodes)) == ["n2"]


@pytest.mark.long
def test_a_member_behind_closed_ports_resets_instead_of_starting(tmp_path):
    with cluster(ports(tmp_path)) as (lab, volume):
        n1, _, n3 = lab.nodes.values()
        n1.mount(volume, "/vm")
        lab.hub("cut", groups=[["n1"], ["n2", "n3"]])
        n3.mount(volume, "/vm")
        n1.mark()
        hide_n3(lab)
        until("n1 has reset itself", lambda: not lab.is_on("n1"))
        assert not n1.lines(OCFS2, "group_started")


@pytest.mark.apart
def test_a_node_with_one_closed_port_of_two_fences_its_peer(tmp_path):
    with cluster(ports(tmp_path)) as (lab, volume):
        n1, _, n3 = lab.nodes.values()
        for node in (n1, n3):
            node.mount(volume, "/vm")
        plug(tmp_path / "n1.a", "off")
        n1.mark()
        lab.power_off("n3")
        until("n1 has recovered", lambda: n1.lines(OCFS2, "group_started"))
        assert lab.is_on("n1")


@pytest.mark.parametrize("killed", [pytest.param(False, marks=pytest.mark.apart), True])
@pytest.mark.long
def test_a_new_boot_mounts_only_after_the_call_against_it_has_ended(tmp_path, killed):
    dummy, hanging = agent("fence_dummy", tmp_path), tmp_path / "hanging"
    hangs = script(
        tmp_path / "fence_unreachable",
        f"""options=$(cat)
case $options in *action=off*) touch {hanging}; while [ -e {hanging} ]; do sleep 0.1; done; exit 1; esac
echo "$options" | exec {dummy}""",
    )
    tables = "".join(
        device(n, hangs, status_file=plug(tmp_path / f"{n}.first"))
        + device(n, dummy, "level = 2", status_file=plug(tmp_path / n))
        for n in NAMES
    )
    with cluster(lambda _: tables) as (lab, volume):
        n1, _, n3 = lab.nodes.values()
        n3.mount(volume, "/vm")
        lab.power_off("n3")
        try:
            until("the first device is called", hanging.exists)
            lab.power_on("n3")
            n3.ready()
            if killed:
                n1.kill(OCFS2)
                n1.start(OCFS2)
                n1.ready()
            mount = n3.begin_mount(volume, "/vm")
            n3.until_ocfs2(
                "its mount waits",
                lambda report: any("MOUNT" in x.what and "may still act" in x.why for x in report.waits),
            )
        finally:
            hanging.unlink(missing_ok=True)
        assert mount.wait() == 0
        assert (tmp_path / "n3").read_text() == "on"
