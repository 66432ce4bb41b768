"""Fences that depend on the state of their target or of their caller. The agents are Debian's."""

from dataclasses import replace

import pytest

from libo2cb.fence import sbd
from libo2cb.fence.method import Target
from libo2cb.fence.methods import method_for
from libo2cb.fence.proof import Proof
from tests.process.lab import OCFS2, Lab, NodeSettings
from tests.real.fence.agents import agent, device, plug, script
from tests.support.fence_agents import UUID, configure, context, fencing, until_action
from tests.support.waiting import until

pytestmark = pytest.mark.slow


def method(directory, *tables, **known):
    return method_for(fencing(*tables), replace(context(directory, ["n1"]), **known))


@pytest.mark.parametrize(
    ("own", "known", "proof"),
    [
        ("off", {"mounted": True}, Proof.SELF_FENCED),
        ("off", {"two_node": True}, Proof.NOTHING),
        ("off", {}, Proof.OFF),
        ("on", {"mounted": True}, Proof.OFF),
    ],
)
def test_a_node_asks_its_own_switch_port_before_it_closes_another(tmp_path, own, known, proof):
    dummy, ports = agent("fence_dummy", tmp_path), {"n1": plug(tmp_path / "p1", own), "n2": plug(tmp_path / "p2")}
    tables = [device(name, dummy, "unfence = true", status_file=port) for name, port in ports.items()]
    assert method(tmp_path, *tables, **known).fence(Target("n2")).proved is proof
    assert ports["n2"].read_text() == ("off" if proof is Proof.OFF else "on")


@pytest.mark.parametrize(
    ("port", "known", "fenced"),
    [
        (True, {"two_node": True, "target_agents": ("fence_ipmilan",)}, False),
        (True, {"two_node": True, "target_agents": ()}, False),
        (True, {"two_node": True, "target_agents": ("fence_dummy",)}, True),
        (True, {"two_node": True}, True),
        (True, {"target_agents": ()}, True),
        (False, {"two_node": True, "target_agents": ()}, True),
    ],
)
def test_a_switch_port_stays_open_if_its_node_would_fence_back(tmp_path, port, known, fenced):
    outlet = plug(tmp_path / "p2")
    table = device("n2", agent("fence_dummy", tmp_path), "unfence = true" if port else "", status_file=outlet)
    result = method(tmp_path, table, **known).fence(Target("n2"))
    assert (result.ok, outlet.read_text()) == (fenced, "off" if fenced else "on")
    assert ("ocfs2_ctl fence ack n2" in result.text) is not fenced


@pytest.mark.process
@pytest.mark.long
def test_status_warns_of_a_peer_that_lacks_its_switch_port_and_the_fence_waits(tmp_path):
    dummy, ports = agent("fence_dummy", tmp_path), {name: plug(tmp_path / f"{name}.port") for name in ("n1", "n2")}
    tables = "".join(device(name, dummy, "unfence = true", status_file=port) for name, port in ports.items())
    with Lab.up(2, NodeSettings(driver="dlm"), daemons=False) as lab:
        configure(lab["n1"], f'kind = "agents"\n{tables}')
        configure(lab["n2"], 'kind = "command"\ncommand = ["/bin/false"]\n')
        for node in lab.nodes.values():
            node.start("o2cb_controld")
            node.start(OCFS2)
        lab["n1"].ready()
        until_action(lab["n1"], "fence_dummy is not used to fence n2")
        volume = lab.volume("vm")
        for node in lab.nodes.values():
            node.mount(volume, "/vm")
        lab.hub("cut", groups=[["n1"], ["n2"]])
        until("the fence is refused", lambda: "it would miss this fence" in lab["n1"].ocfs2().model_dump_json())
        assert ports["n2"].read_text() == "on"


@pytest.fixture
def table(tmp_path):
    """A stand-in for one sbd disk, whose watchdog needs no time. test_sbd_disk.py has the real program."""
    (tmp_path / "slots").write_text("0 n1 clear\n1 n2 clear\n")
    text = f"""case $3 in
        dump) printf 'UUID : {UUID}\\nTimeout (watchdog) : 0\\nTimeout (msgwait) : 0\\nTimeout (loop) : 0\\n' ;;
        list) cat {tmp_path}/slots ;;
        message) sed -i "/$4/s/clear/$5/" {tmp_path}/slots ;;
        esac"""
    return device("*", agent("fence_sbd", tmp_path), devices=tmp_path / "disk", sbd_path=script(tmp_path / "sbd", text))


@pytest.mark.parametrize(
    ("watches", "refusal"),
    [
        ((UUID,), ""),
        (None, ""),
        ((), "n2 has not said that it runs sbd"),
        (("another",), "watches other disks"),
        ((UUID, "second", "third"), "watches other disks"),
    ],
)
def test_sbd_counts_only_on_a_majority_of_the_disks_that_the_target_watches(
    table, tmp_path, monkeypatch, watches, refusal
):
    monkeypatch.setattr(sbd, "_STALE_SECONDS", 0)
    result = method(tmp_path, table, target_watches=watches).fence(Target("n2"))
    assert result.ok == (not refusal)
    assert refusal in result.summary
    assert result.ok or "ocfs2_ctl fence ack n2" in result.summary


def test_a_node_watches_a_failed_disk_until_its_sbd_ends(table, tmp_path, monkeypatch):
    monkeypatch.setattr(sbd, "PROC", tmp_path / "proc")
    for pid, title in ((7, "sbd: inquisitor"), (8, f"sbd: watcher: {tmp_path}/disk - slot: 0 - uuid: {UUID}")):
        (sbd.PROC / str(pid) / "fd").mkdir(parents=True)
        (sbd.PROC / str(pid) / "comm").write_text("sbd\n")
        (sbd.PROC / str(pid) / "cmdline").write_text(title)
    (watchdog := sbd.PROC / "7" / "fd" / "4").symlink_to("/dev/watchdog")
    watched = method(tmp_path, table).watched_disks
    assert watched(()) == (UUID,)
    (sbd.PROC / "8" / "comm").unlink()
    assert watched((UUID,)) == (UUID,)
    watchdog.unlink()
    assert watched((UUID,)) == ()


def test_other_processes_are_read_once_and_a_reused_pid_again(tmp_path, monkeypatch):
    def start(name):
        (process := tmp_path / "7").mkdir()
        (process / "comm").write_text(f"{name}\n")
        (process / "cmdline").write_text("sbd: watcher: /dev/sdc - slot: 0")
        return process

    monkeypatch.setattr(sbd, "PROC", tmp_path)
    other = start("qemu")
    assert sbd.watchers() == []
    (other / "comm").write_text("sbd\n")
    assert sbd.watchers() == []
    other.rename(tmp_path / "ended")
    start("sbd")
    assert sbd.watchers() == [sbd.Watcher(7, "/dev/sdc", 0)]
