"""Fences by reservations, one call at a time. test_reservation_paths.py has the disks with several paths."""

import re
import subprocess
import time
from itertools import chain, repeat
from types import SimpleNamespace

import pytest

from libo2cb.config import parse
from libo2cb.config.fencing import FenceDevice
from libo2cb.ctl.check.keys import check_keys
from libo2cb.fence.devices import reservations
from libo2cb.fence.metadata import parse_metadata
from libo2cb.fence.methods import method_for
from libo2cb.fence.proof import Proof
from libo2cb.fence.scsi import abort, record, validated
from libo2cb.fence.scsi.disk import agents_of, disks_of
from libo2cb.fence.scsi.keys import NOBODYS_KEY, Keys, hashed
from libo2cb.fence.scsi.tables import BUILT_IN, MULTIPATH, NVME, SCSI
from libo2cb.fence.secret_file import DeviceError
from protocol.frozen import replace
from tests.real.fence.agents import script
from tests.real.fence.pair import NODES, Machine, pair
from tests.real.fence.storage import Storage
from tests.support.fence_agents import HEAD

APART = pytest.mark.apart
every_agent = pytest.mark.parametrize("agent", [SCSI, MULTIPATH, NVME])


@pytest.fixture(autouse=True)
def short_wait(monkeypatch):
    monkeypatch.setattr(abort, "UNSEEN_ABORT_SECONDS", 0.2)


@every_agent
def test_a_fence_needs_a_reservation_and_its_victim_cannot_fence_back(tmp_path, agent):
    storage = Storage(tmp_path, agent)
    n1, n2 = pair(storage, reserved=False)
    assert (storage.luns[0]["keys"], storage.luns[0]["holder"]) == ({"n1": 1, "n2": 2}, None)
    assert "is not reserved" in n1.fence().text

    # n2 has read the disk and found its key. It loses it before it has sent anything.
    n2.disks[0].reserve(2)
    assert n1.fence().proved is Proof.STORAGE_LOST
    log = storage.luns[0]["log"]
    assert n2.disks[0].preempt(1)
    assert n2.fence().proved is Proof.SELF_FENCED
    assert (storage.writers(NODES), storage.luns[0]["log"]) == ([["n1"]], log)
    with pytest.raises(DeviceError, match="has been fenced"):
        method_for(n2.fencing, n2.context).unfence()


@pytest.mark.parametrize("agent", [SCSI, pytest.param(MULTIPATH, marks=APART)])
@pytest.mark.long
def test_the_node_that_wins_the_first_disk_wins_all(tmp_path, agent):
    storage = Storage(tmp_path, agent, luns=2)
    n1, n2 = pair(storage)
    first = storage.luns[0]
    first.before("n2", "preempt", f"{storage.tool('n1')} -o -A -K 1 -S 2 -d {first.path}")
    assert n2.fence().proved is Proof.SELF_FENCED
    assert storage.writers(NODES) == [["n1"], ["n1", "n2"]]
    assert n1.fence().proved is Proof.STORAGE_LOST
    assert storage.writers(NODES) == [["n1"], ["n1"]]


@pytest.mark.long
def test_the_proof_is_read_from_all_disks_after_the_last_key_has_gone(tmp_path):
    storage = Storage(tmp_path, luns=2)
    n1, _ = pair(storage)
    storage.luns[1].before("n1", "preempt", f"{storage.tool('other')} -o -I -S 2 -d {storage.luns[0].path}")
    assert "registered again" in n1.fence().text


def test_already_off_does_not_count_after_a_restart_of_the_target(tmp_path):
    storage = Storage(tmp_path)
    n1, _ = pair(storage)
    storage.luns[0].restart()
    result = n1.fence()
    assert (result.proved, storage.luns[0]["log"]) == (Proof.NOTHING, [])
    (n1.context.run_dir / record.FILE).unlink()
    assert "has not registered" in n1.fence().text


def test_a_disk_that_refuses_or_is_gone_fails_the_fence(tmp_path):
    storage = Storage(tmp_path)
    n1, _ = pair(storage)
    storage.luns[0].set(fails={"preempt": 5})
    assert re.search("key 0x2 is still on .*Illegal request", n1.fence().text)
    storage.luns[0].path.unlink()
    assert "no such device" in n1.fence().text


@every_agent
def test_a_new_boot_registers_its_own_connection_although_its_old_key_holds_the_disk(tmp_path, agent):
    storage = Storage(tmp_path, agent)
    storage.luns[0].set(keys={"old": 1, "n2": 2}, holder="old")
    Machine(storage, 1).register()
    assert storage.writers(NODES) == [["n1", "n2"]]


@every_agent
def test_the_test_of_the_devices_writes_nothing(tmp_path, agent):
    storage = Storage(tmp_path, agent)
    n1, _ = pair(storage)
    log, result = storage.luns[0]["log"], n1.test()
    assert (result.ok, result.caveat, storage.luns[0]["log"]) == (True, False, log)


def test_the_test_of_the_devices_finds_a_target_without_preempt_and_abort(tmp_path):
    storage = Storage(tmp_path)
    n1, _ = pair(storage)
    storage.luns[0].set(fails={"preempt": 5})
    assert (n1.test().ok, "does not support PREEMPT AND ABORT" in n1.test().text) == (False, True)
    storage.luns[0].set(fails={"preempt": 35})  # as Hyper-V reports a conflict
    assert (n1.test().ok, n1.test().caveat) == (True, True)


@every_agent
def test_the_option_is_advised_for_a_disk_that_lacks_only_the_abort(tmp_path, agent):
    storage = Storage(tmp_path, agent)
    n1, _ = pair(storage)
    storage.luns[0].set(lacks_abort=True)
    assert "plain_preempt = true" in n1.test().do
    assert "plain_preempt = true" in n1.fence().text
    n1 = Machine(storage, 1, plain_preempt=True)
    assert (n1.test().ok, n1.fence().proved) == (True, Proof.STORAGE_LOST)


def test_the_option_is_not_advised_for_a_disk_without_any_preempt(tmp_path):
    storage = Storage(tmp_path)
    n1, _ = pair(storage)
    storage.luns[0].set(fails={"preempt": 5})
    assert "use other storage" in n1.test().do


def test_the_key_of_that_test_is_never_a_nodes(tmp_path):
    storage = Storage(tmp_path)
    n1, _ = pair(storage)
    storage.luns[0].set(keys={"n1": 1, "n2": 2, "other": NOBODYS_KEY})
    assert (n1.test().caveat, storage.writers(["other"])) == (True, [["other"]])
    tables = agents_of(parse(HEAD + storage.table("n1", key=f"{NOBODYS_KEY:x}")).fencing, "n1")
    with pytest.raises(DeviceError, match="kept for tests"):
        Keys(tables[0], "demo", 60).of(tables)


@pytest.mark.parametrize("first", ["confirmed", "failed", "another node"])
def test_a_fence_waits_unless_it_has_seen_the_abort_succeed(tmp_path, first):
    storage = Storage(tmp_path)
    n1, _ = pair(storage)
    if first == "failed":
        storage.luns[0].set(fails_after={"preempt": 33})
    elif first == "another node":
        storage.luns[0].set(keys={"n1": 1}, holder="n1")
    result = n1.fence()
    assert (result.proved, "waiting 0.2 s" in result.output) == (Proof.STORAGE_LOST, first != "confirmed")


@every_agent
def test_an_option_leaves_the_abort_out_and_the_fence_waits_once_for_all_disks(tmp_path, agent):
    storage = Storage(tmp_path, agent, luns=2)
    pair(storage)
    n1 = Machine(storage, 1, plain_preempt=True)
    assert n1.test().ok
    result = n1.fence()
    assert (result.proved, result.output.count("waiting 0.2 s")) == (Proof.STORAGE_LOST, 1)
    assert [(lun["keys"], lun["aborts"]) for lun in storage.luns] == [({"n1": 1}, 0)] * 2


def test_the_abort_of_a_missing_disk_is_not_trusted(tmp_path):
    assert "missing" in Machine(Storage(tmp_path), 1, devices=tmp_path / "late").disks[0].why_no_abort()


def test_that_option_holds_for_the_same_disks_in_every_table_and_for_no_others(tmp_path):
    scsi, nvme = Storage(tmp_path), Storage(tmp_path, NVME)
    tables = scsi.table("n1", "n1") + scsi.table("n1", "n2", plain_preempt=True) + nvme.table("n1")
    disks = disks_of(agents_of(parse(HEAD + tables).fencing, "n1"), 60)
    assert [disk.path for disk in disks if disk.why_no_abort()] == [str(scsi.luns[0].path)]


def test_a_preemption_that_has_failed_is_not_repeated_into_a_success(tmp_path):
    """The first has removed the key, and its abort may still run. A disk need not refuse the second."""
    storage = Storage(tmp_path)
    pair(storage)
    once = f'[ -e {tmp_path}/sent ] && exit; touch {tmp_path}/sent; {storage.tool("n1")} "$@"; exit 33'
    tool = script(tmp_path / "tool", f'case $* in *" -A "*) {once};; esac; {storage.tool("n1")} "$@"')
    assert "waiting" in Machine(storage, 1, sg_persist_path=tool).fence().output


def test_that_wait_ends_without_a_proof_when_the_node_is_back(tmp_path, monkeypatch):
    monkeypatch.setattr(abort, "UNSEEN_ABORT_SECONDS", 3600)
    storage = Storage(tmp_path)
    n1, _ = pair(storage)
    storage.luns[0].set(keys={"n1": 1}, holder="n1")
    n1.context = replace(n1.context, is_wanted=chain([True], repeat(False)).__next__)
    assert n1.fence().proved is Proof.NOTHING


def test_a_success_that_leaves_the_key_is_no_fence(tmp_path):
    storage = Storage(tmp_path, NVME)
    n1, _ = pair(storage)
    storage.luns[0].set(ignores=True)
    assert "has ignored the command" in n1.fence().text


def test_disks_of_both_kinds_are_fenced_in_one_pass(tmp_path):
    scsi, nvme = Storage(tmp_path), Storage(tmp_path, NVME)
    n1, _ = pair(scsi, nvme)
    result = n1.fence()
    assert (result.proved, "waiting" in result.output) == (Proof.STORAGE_LOST, False)
    assert scsi.writers(NODES) + nvme.writers(NODES) == [["n1"], ["n1"]]


def test_nvme_disks_take_the_key_that_a_node_has_on_scsi(tmp_path):
    def key(*tables):
        agents = agents_of(parse(HEAD + "".join(tables)).fencing, "n1")
        return Keys(agents[0], "demo", 60).of(agents)

    nvme = Storage(tmp_path, NVME).table("n1")
    assert (key(nvme), key(nvme, Storage(tmp_path).table("n1", key="a1"))) == (hashed("demo", "n1"), 0xA1)


@every_agent
def test_each_disk_decides_whether_its_keys_persist(tmp_path, agent):
    storage = Storage(tmp_path, agent, luns=2)
    storage.luns[1].set(capable=False)
    n1 = Machine(storage, 1)
    n1.register()
    assert [disk.test_connection(1).confirms(disk.read()) for disk in n1.disks] == [True, True]
    assert [(lun["keys"], lun["aptpl"]) for lun in storage.luns] == [({"n1": 1}, True), ({"n1": 1}, False)]


def test_a_disk_that_hides_its_capabilities_is_registered_without_the_flag_that_it_refuses(tmp_path):
    storage = Storage(tmp_path)
    storage.luns[0].set(capable=False, fails={"capabilities": 5})
    Machine(storage, 1).register()
    assert storage.luns[0]["keys"] == {"n1": 1}


def test_the_sg_persist_of_debian_13_has_another_exit_code_for_that_refusal(tmp_path):
    storage = Storage(tmp_path)
    tool = f'case " $* " in *" -Z "*) exit 19;; esac; exec {storage.tool("n1")} "$@"'
    Machine(storage, 1, sg_persist_path=script(tmp_path / "sg_persist", tool)).register()
    assert storage.luns[0]["keys"] == {"n1": 1}


@every_agent
def test_an_explicit_no_to_aptpl_is_obeyed(tmp_path, agent):
    storage = Storage(tmp_path, agent)
    n1 = Machine(storage, 1, aptpl=False)
    n1.register()
    assert (storage.luns[0]["aptpl"], n1.test().ok) == (False, True)


@pytest.mark.parametrize(
    ("agent", "options", "seconds"),
    [
        (MULTIPATH, {}, 5),
        (MULTIPATH, {"power_wait": 0}, 0),
        (MULTIPATH, {"plain_preempt": True}, 0),
        (MULTIPATH, {"plain_preempt": True, "power_wait": 7}, 7),
        (SCSI, {}, 0),
    ],
)
def test_a_fence_leaves_multipathd_time_for_a_late_registration(tmp_path, monkeypatch, agent, options, seconds):
    storage, pauses = Storage(tmp_path, agent), []
    pair(storage)
    monkeypatch.setattr(reservations, "time", SimpleNamespace(sleep=pauses.append, monotonic=time.monotonic))
    assert Machine(storage, 1, **options).fence().proved is Proof.STORAGE_LOST
    assert pauses[0] == seconds


@pytest.mark.parametrize("writer", ["n1", "a node that has left"])
def test_a_disk_that_has_failed_its_validation_loses_the_key_but_proves_nothing(tmp_path, writer):
    storage = Storage(tmp_path)
    n1, _ = pair(storage)
    n1.context = replace(n1.context, state_dir=tmp_path)
    validated.note(tmp_path, writer, SimpleNamespace(passed=(), failed=(n1.disks[0].name,), untestable=()))
    result = n1.fence()
    assert (result.proved, storage.writers(NODES)) == (Proof.NOTHING, [["n1"]])
    assert "ocfs2_ctl fence ack n2" in result.output
    validated.note(tmp_path, "n1", SimpleNamespace(passed=(n1.disks[0].name,), failed=(), untestable=()))
    assert n1.fence().proved is Proof.STORAGE_LOST


@pytest.mark.parametrize(
    ("name", "level", "proof"),
    [("power", 1, Proof.OFF), ("power", 2, Proof.OFF), ("fence_heuristics_x", 1, Proof.NOTHING)],
)
def test_a_power_device_makes_up_for_such_a_disk(tmp_path, name, level, proof):
    storage = Storage(tmp_path)
    n1, _ = pair(storage)
    n1.context = replace(n1.context, state_dir=tmp_path)
    validated.note(tmp_path, "n2", SimpleNamespace(passed=(), failed=(n1.disks[0].name,), untestable=()))
    power = FenceDevice(node="n2", agent=str(script(tmp_path / name, "true")), level=level)
    n1.fencing = n1.fencing.model_copy(update={"device": (*n1.fencing.device, power)})
    assert (n1.fence().proved, storage.writers(NODES)) == (proof, [["n1"]])


def test_the_check_counts_old_registrations(tmp_path):
    storage = Storage(tmp_path)
    n1, _ = pair(storage)
    assert not list(check_keys(n1.fencing, "n1", n1.context.run_dir))
    storage.luns[0].log_in_again("n1")
    storage.luns[0].set(keys=storage.luns[0]["keys"] | {"n1": 1})
    (line,) = check_keys(n1.fencing, "n1", n1.context.run_dir)
    assert "has 2 registrations of this node, which has 1 path " in line.what


@pytest.mark.parametrize("release", [pytest.param(12, marks=APART), 13])
@pytest.mark.parametrize(
    ("agent", "options"),
    [(SCSI, {}), (SCSI, {"key_value": "hash"}), (SCSI, {"key": "00A1"}), (MULTIPATH, {"plug": "a1"})],
    ids=["position", "hash", "given", "plug"],
)
def test_an_existing_table_keeps_the_key_that_its_agent_registers(tmp_path, release, agent, options):
    storage = Storage(tmp_path, agent, release)
    lines = ("totem.cluster_name (str) = demo", "nodelist.node.1.name (str) = n10", "nodelist.node.12.name (str) = n1")
    cmapctl = script(tmp_path / "cmapctl", f"printf '%s\\n' {subprocess.list2cmdline(lines)} | grep ^$1")
    options = options | ({"corosync_cmap_path": cmapctl} if agent == SCSI else {})
    (table,) = agents_of(parse(HEAD + storage.table("n1", power_timeout=1, **options)).fencing, "n1")
    given = "".join(f"{name}={value}\n" for name, value in {**table.options, "action": "on"}.items())
    # The agent compares keys as text, and reports a failure for one in capitals.
    subprocess.run([storage.program("n1")], input=given, text=True, check="key" not in options)
    assert storage.luns[0]["keys"] == {"n1": Keys(table, "", 60).of([table])}


@pytest.mark.parametrize("release", [pytest.param(12, marks=APART), 13])
@pytest.mark.parametrize("agent", [SCSI, MULTIPATH])
def test_every_option_of_the_agent_is_still_accepted(tmp_path, release, agent):
    command = [Storage(tmp_path, agent, release).program("n1"), "-o", "metadata"]
    theirs = parse_metadata(subprocess.run(command, capture_output=True, text=True, check=True).stdout)
    assert (theirs.given, theirs.options - BUILT_IN[agent].options) == (True, set())


def test_the_test_of_a_connection_keeps_aptpl_and_never_lets_a_fenced_node_back_in(tmp_path):
    storage = Storage(tmp_path)
    (lun,) = storage.luns
    lun.set(keys={"n1": 1}, holder="n1", aptpl=True)
    assert not Machine(storage, 1).disks[0].test_connection(1).refused
    assert Machine(storage, 2).disks[0].test_connection(2).refused
    assert (lun["keys"], lun["aptpl"]) == ({"n1": 1}, True)


def test_a_refused_registration_does_not_pass_because_an_old_connection_has_the_key(tmp_path):
    storage = Storage(tmp_path)
    storage.luns[0].set(keys={"old": 1})
    disk = Machine(storage, 1).disks[0]
    refusing = script(
        tmp_path / "tool", f'case $* in *-I*) echo Illegal request; exit 5;; esac; {storage.tool("n1")} "$@"'
    )
    disk.agent.options["sg_persist_path"] = str(refusing)
    with pytest.raises(DeviceError, match="Illegal request"):
        disk.register(1, present=True)
