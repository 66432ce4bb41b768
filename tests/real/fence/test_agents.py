"""Fencing and its test by Debian's agents: fence_dummy, fence_kdump, and fence_ipmilan over a script as ipmitool."""

import os

import pytest

from libo2cb.fence.agent import OUTPUT_BYTES, FenceAgent
from libo2cb.fence.levels import fence
from libo2cb.fence.method import FenceContext
from libo2cb.fence.tester import FenceTester
from tests.real.fence.agents import agent, device, plug, script
from tests.support.fence_agents import WORD, fencing, secrets

pytestmark = pytest.mark.slow


def trial(*tables, runs=True):
    (found,) = FenceTester(fencing(*tables)).test("n1", runs=runs)
    return found


@pytest.fixture(scope="module")
def dummy(tmp_path_factory):
    return agent("fence_dummy", tmp_path_factory.mktemp("agents"))


def test_all_devices_of_one_level_are_switched_and_verified_and_no_others(dummy, tmp_path):
    a, b, later, other = (plug(tmp_path / name) for name in "abcd")
    tables = [device("n1", dummy, "level = 2", status_file=later), device("n2", dummy, status_file=other)]
    result = fence(fencing(*tables, device("n1", dummy, status_file=a), device("N1", dummy, status_file=b)), "n1")
    assert result.ok
    assert [each.read_text() for each in (a, b, later, other)] == ["off", "off", "on", "on"]
    assert result.output.startswith("fence_dummy off: Success: Powered OFF\nfence_dummy status: Status: OFF\n")


def test_half_a_level_is_no_fence_and_the_next_level_is_tried(dummy, tmp_path):
    first = [device("n1", dummy, status_file=plug(tmp_path / state, state)) for state in ("on", "broken")]
    result = fence(fencing(*first), "n1")
    assert not result.ok
    assert result.text.startswith("not fenced: fence_dummy off: Failed: Unable to obtain correct plug status")
    storage = plug(tmp_path / "storage")
    assert fence(fencing(first[1], device("n1", dummy, "level = 2", status_file=storage)), "n1").ok
    assert storage.read_text() == "off"


def test_a_node_that_may_be_booting_gets_the_power_back_that_was_cut_but_only_once(dummy, tmp_path):
    outlets = plug(tmp_path / "a"), plug(tmp_path / "b")
    tables = fencing(*(device("n1", dummy, status_file=outlet) for outlet in outlets))
    context = FenceContext(run_dir=tmp_path, state_dir=tmp_path, target_may_be_booting=True)
    for after in ("on", "off"):
        result = fence(tables, "n1", context)
        assert (result.ok, result.output.count("Status: OFF")) == (True, 2)
        assert [outlet.read_text() for outlet in outlets] == [after, after]


@pytest.mark.parametrize("case", ["was off", "was seen", "is a port", "half a level"])
def test_any_other_node_stays_off(dummy, tmp_path, case):
    outlet = plug(tmp_path / "a")
    tables = [device("n1", dummy, "unfence = true" * (case == "is a port"), status_file=outlet)]
    context = FenceContext(run_dir=tmp_path, state_dir=tmp_path, target_may_be_booting=case != "was seen")
    if case == "was off":
        FenceTester(fencing(*tables), context).test("n1", runs=True)
        plug(outlet, "off")
    elif case == "half a level":
        tables.append(device("n1", dummy, status_file=plug(tmp_path / "b", "broken")))
    assert fence(fencing(*tables), "n1", context).ok == (case != "half a level")
    assert outlet.read_text() == "off"


def test_a_node_that_is_on_again_at_the_status_is_not_fenced(tmp_path):
    bouncing = agent("fence_dummy", tmp_path, f"printf on >{tmp_path}/plug")
    result = fence(fencing(device("n1", bouncing, status_file=plug(tmp_path / "plug"))), "n1")
    assert not result.ok
    assert "status reports that n1 is on" in result.text


@pytest.mark.parametrize(
    ("text", "timeout", "output"),
    [("exit 2", 60, "off: exit code 2"), ("kill -9 $$", 60, "signal 9"), ("sleep 600", 0.1, "within 0.1 s")],
)
def test_nothing_but_success_is_a_fence(tmp_path, text, timeout, output):
    table = fencing(f"timeout = {timeout}\n", device("n1", script(tmp_path / "own", text)))
    result = fence(table, "n1")
    assert not result.ok
    assert output in result.text
    assert not fence(table, "n2").ok


def test_fence_test_fences_nobody_and_names_what_is_wrong(dummy, tmp_path):
    on, off = plug(tmp_path / "on"), plug(tmp_path / "off", "off")
    assert trial(device("n1", dummy, status_file=on)).ok
    assert trial(device("n1", dummy, status_file=off), runs=False).ok
    for table, output in (
        (device("n1", dummy, status_file=off), "is off, but it is running"),
        (device("n1", dummy, status_file=plug(tmp_path / "x", "?")), "fence_dummy monitor: Failed"),
        (device("n1", dummy, status_file=on, power_wiat=1), "has no option power_wiat write power_wait"),
        (device("n1", dummy, secrets(tmp_path), status_file=on), "secret line 1 is not an option of fence_dummy"),
        (device("n1", "fence_nothing"), "apt-get install fence-agents"),
        (device("n2", dummy, status_file=on), "n1 has no fence device"),
    ):
        found = trial(table)
        assert not found.ok
        assert output in f"{found.text} {found.do}"
    assert (on.read_text(), off.read_text()) == ("on", "off")


def test_a_password_reaches_the_device_by_the_agents_input_alone(tmp_path):
    tool = f"""cd {tmp_path}; cat /proc/$PPID/cmdline /proc/$PPID/environ >>seen; echo "$*" >>asked
        case "$*" in *"power off"*) printf off >plug; esac; echo Chassis Power is $(cat plug)"""
    plug(tmp_path / "plug")
    options = {"ip": "127.0.0.1", "username": "u", "power_wait": 0, "ipmitool_path": script(tmp_path / "tool", tool)}
    program, file = agent("fence_ipmilan", tmp_path), secrets(tmp_path)
    table = fencing(*(device(node, program, file, lanplus=True, **options) for node in ("n1", "n2")))
    tester = FenceTester(table)
    assert tester.test("n1", runs=True)[0].ok
    assert "the same outlet for n2 as for n1" in tester.test("n2", runs=True)[0].text
    assert fence(table, "n1").ok
    assert all(f"-P {WORD}" in line and "lanplus" in line for line in (tmp_path / "asked").read_text().splitlines())
    seen = (tmp_path / "seen").read_bytes()
    assert b"fence_ipmilan" in seen
    assert WORD.encode() not in seen


@pytest.mark.parametrize("text", ["cat", f"grep password; head -c {OUTPUT_BYTES - 9} /dev/zero | tr '\\0' ' '"])
def test_a_password_that_an_agent_prints_is_not_passed_on(tmp_path, text):
    result = fence(fencing(device("n1", script(tmp_path / "own", f"{text}; exit 1"), secrets(tmp_path))), "n1")
    assert "cr=t" not in result.output
    assert text != "cat" or "password=***" in result.output


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_secrets_file_works_as_editors_save_it(tmp_path, encoding):
    file = secrets(tmp_path, f'# the switch\r\n\r\n Password = "{WORD}" \r\n', encoding)
    assert fence(fencing(device("n1", script(tmp_path / "own", f"cat >>{tmp_path}/input"), file)), "n1").ok
    assert f"password={WORD}\nplug=n1\naction=off\n" in (tmp_path / "input").read_text()


def test_secrets_that_cannot_be_used_are_named_and_not_quoted(tmp_path):
    assert "chmod 600" in trial(device("n1", "true", secrets(tmp_path, mode=0o640))).do
    table = device("n1", "true", secrets(tmp_path, WORD))
    assert trial(table).text == f"{tmp_path}/secret line 1 is not NAME=VALUE"
    if os.geteuid() == 0:
        os.chown(tmp_path / "secret", 1, 1)
        assert "chown root" in trial(table).do
    (tmp_path / "secret").unlink()
    assert "No such file" in trial(table).text


@pytest.mark.parametrize(
    ("name", "target", "status", "unfences"),
    [("fence_kdump", "nodename", False, False), ("fence_scsi", "plug", True, True), ("fence_pve", "plug", True, False)],
)
def test_each_agent_gets_the_node_as_its_metadata_requires(tmp_path, name, target, status, unfences):
    it = FenceAgent(fencing(device("n1", agent(name, tmp_path))).device[0], 60)
    assert (it.options, "status" in it.metadata.actions, it.unfences) == ({target: "n1"}, status, unfences)
