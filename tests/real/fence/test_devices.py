"""What the answers of each kind of device prove. The agents are Debian's; the hardware behind them is a script."""

import pytest

from libo2cb.ctl.check.fencing import check_kind, check_partition
from libo2cb.engine.port import EngineUp
from libo2cb.fence import sbd
from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.devices import device_for
from libo2cb.fence.secret_file import DeviceError
from libo2cb.status.check_line import Grade
from tests.real.fence.agents import agent, device, plug, script
from tests.support.fence_agents import NODES, UUID, context, fence, fencing, secrets, trial

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def agents(tmp_path_factory):
    directory = tmp_path_factory.mktemp("agents")
    names = ("dummy", "ipmilan", "apc_snmp", "sbd")
    return {name: agent(f"fence_{name}", directory) for name in names}


def test_already_off_counts_only_from_a_device_that_was_right_about_the_node(agents, tmp_path):
    file = plug(tmp_path / "plug", "off")
    table = device("n2", agents["dummy"], status_file=file)
    assert "never seen to report it on: make sure that n2 is off, then: ocfs2_ctl fence ack n2" in (
        fence(tmp_path, table).summary
    )
    plug(file, "on")
    assert trial(tmp_path, table).ok
    plug(file, "off")
    assert fence(tmp_path, table).ok
    assert not fence(tmp_path, device("n2", agents["dummy"], status_file=file, plug=7)).ok, "other options"

    assert not trial(tmp_path, table).ok
    plug(file, "on")
    assert trial(tmp_path, table).caveat
    assert "a power failure of n2 needs fence ack" in trial(tmp_path, table).text
    plug(file, "off")
    assert "also reported that while the node was running" in fence(tmp_path, table).summary


@pytest.mark.parametrize("spelling", ["network_fencing", "network-fencing"])
def test_azure_is_not_told_to_take_a_closed_network_for_off(tmp_path, spelling):
    table = device("n2", agent("fence_azure_arm", tmp_path), resourceGroup="group", **{spelling: 1})
    azure = FenceAgent(fencing(table).device[0], 60)
    assert "network_fencing" in azure.metadata.options
    assert azure.options == {"resourcegroup": "group", "plug": "n2"}


def test_that_is_remembered_even_if_it_cannot_be_written(agents, tmp_path):
    (tmp_path / "fence-evidence").touch()
    table = device("n2", agents["dummy"], status_file=plug(tmp_path / "plug"))
    assert "cannot be recorded" in trial(tmp_path, table).text
    plug(tmp_path / "plug", "off")
    assert fence(tmp_path, table).ok


def test_a_call_outlasts_the_agents_waits_and_a_retry_waits_too(agents, tmp_path):
    table = device("n2", agents["dummy"], status_file=plug(tmp_path / "plug"), delay=1, power_wait=1)
    limit = FenceAgent(fencing(table).device[0], 60).timing.limit
    assert limit("off", 60) == 62
    assert limit("off", 1) > 22, "power_timeout is 20 by default"
    table = device("n2", agents["dummy"], status_file=tmp_path / "plug", power_wait=2)
    assert trial(tmp_path, table).ok
    plug(tmp_path / "plug", "off")  # by a call that was cut short
    again = fence(tmp_path, table)
    assert again.ok
    assert again.seconds >= 2


@pytest.mark.parametrize("text", ["sleep 600", "kill -9 $$", "echo '<resource-agent'", "echo ImportError: x; exit 1"])
def test_an_agent_whose_metadata_fails_does_not_pass_for_a_plain_program(tmp_path, text):
    program = script(tmp_path / "own", f"grep -q action=metadata || exit 0\n{text}")
    assert "own metadata: " in fence(tmp_path, "timeout = 0.5\n", device("n2", program)).summary


def test_a_program_that_ignores_the_action_is_never_tested_and_can_fence(tmp_path):
    table = device("n2", script(tmp_path / "cut", f"grep -q ^node=2 && touch {tmp_path}/off"))
    table = table.replace("{  }", "{ node = 2 }")
    assert "cannot be tested" in trial(tmp_path, table).text
    assert not (tmp_path / "off").exists()
    assert fence(tmp_path, table).ok
    assert (tmp_path / "off").exists()


def test_plain_program_fails_the_fence_if_its_status_reports_on(tmp_path):
    program = script(tmp_path / "own", "grep -qE '^action=(off|status)$'")
    assert "status reports that n2 is on" in fence(tmp_path, device("n2", program)).summary


def test_the_output_of_a_plain_program_is_for_the_log_alone(tmp_path):
    result = fence(tmp_path, device("n2", script(tmp_path / "own", "echo hush; exit 1")))
    assert "hush" in result.output
    assert "hush" not in result.summary


@pytest.mark.parametrize(
    ("name", "ours", "theirs", "shared"),
    [
        ("ipmilan", {"ip": "bmc"}, {"ipaddr": "BMC", "username": "u", "delay": 3, "lanplus": 1, "ipport": 623}, True),
        ("ipmilan", {"ip": "bmc", "plug": 1}, {"port_as_ip": 1, "plug": "bmc"}, True),
        ("ipmilan", {"ip": "bmc"}, {"ip": "bmc", "ipport": 6230}, False),
        ("ipmilan", {"ip": "bmc", "target": "0x82"}, {"ip": "bmc", "target": "0x84"}, False),
        ("apc_snmp", {"ip": "pdu", "plug": "1,2"}, {"ip": "pdu", "port": "02", "snmp_version": 3}, True),
        ("apc_snmp", {"ip": "pdu", "plug": 1}, {"ip": "pdu2", "plug": 1}, False),
        ("apc_snmp", {"ip": "pdu"}, {"ip": "pdu"}, False),
    ],
)
def test_two_nodes_that_share_a_controller_or_a_plug_are_found(agents, name, ours, theirs, shared):
    tables = fencing(device("n1", agents[name], **ours), device("n2", agents[name], **theirs)).device
    one, other = (FenceAgent(table, 60).outlet for table in tables)
    assert one.overlaps(other) is shared


def test_an_agent_with_options_of_its_own_is_told_apart_by_them(tmp_path):
    names = "".join(f'<parameter name="{name}"/>' for name in ("ip", "outlet", "username"))
    program = script(tmp_path / "own", f"echo '<resource-agent>{names}</resource-agent>'")
    first = device("n1", program, ip="pdu", outlet=1)
    assert trial(tmp_path, first, device("n2", program, ip="pdu", outlet=2)).ok
    assert not trial(tmp_path, first, device("n2", program, ip="pdu", outlet=1, username="u")).ok


def test_a_device_that_would_switch_this_node_is_not_used(agents, tmp_path):
    tool = script(tmp_path / "tool", f"touch {tmp_path}/called")
    table = device("*", agents["ipmilan"], ip="127.0.0.1", ipmitool_path=tool)
    assert "the same outlet for n2 as for n1" in trial(tmp_path, table).text
    assert not fence(tmp_path, table).ok
    assert not (tmp_path / "called").exists()


def test_options_reach_the_agent_in_its_spelling_and_never_make_it_log_secrets(tmp_path):
    names = "".join(f'<parameter name="{name}"/>' for name in ("resourceGroup", "tenantId", "verbose", "plug"))
    text = f"cat >>{tmp_path}/input; echo '<resource-agent>{names}</resource-agent>'"
    file = secrets(tmp_path, "TENANTID=t\nverbose=1\n")
    table = device("n2", script(tmp_path / "own", text), file, resourceGroup="g")
    assert trial(tmp_path, table).ok
    assert "resourceGroup=g\ntenantId=t\nplug=n2\naction=status\n" in (tmp_path / "input").read_text()
    assert ["verbose is ignored" in line.what for line in check_kind(fencing(table))] == [True]


@pytest.mark.parametrize("name", ["community", "client_secret", "snmp_auth_passwd"])
def test_a_secret_in_options_is_accepted_and_masked(tmp_path, name):
    table = device("n2", script(tmp_path / "own", "cat; exit 1"), **{name: "hush"})
    assert list(check_kind(fencing(table))) == []
    assert f"{name}=***" in fence(tmp_path, table).output


@pytest.mark.parametrize(
    ("option", "ours"),
    [("pcmk_host_map", "plug"), ("pcmk_delay_max", "fencing.delay"), ("pcmk_off_timeout", "fencing.timeout")],
)
def test_pacemaker_option_is_refused_with_the_name_of_ours(agents, tmp_path, option, ours):
    assert ours in trial(tmp_path, device("n2", agents["dummy"], **{option: 1})).do


@pytest.mark.parametrize(
    ("keys", "of_n1", "of_n2", "grade", "output"),
    [
        ("", {}, {}, Grade.FINE, "n1 survives"),
        ("", {}, {"delay": 15}, Grade.WRONG, "with the delay of 15 s"),
        ("", {}, {"power_wait": 30}, Grade.WRONG, "set fencing.delay = 40"),
        ("", {}, {"power_timeout": 90}, Grade.NOTE, "can need 95 s"),
        ("", {"delay": 15}, {"delay": 15}, Grade.FINE, "waits 35 s"),
        ('survivor = "n2"\n', {"delay": 15}, {}, Grade.WRONG, "too short for n2"),
        ("delay = 0\n", {}, {}, Grade.WRONG, "each powers the other off"),
        ("delay = 0\n", {}, {"delay": 15}, Grade.FINE, "n2 survives"),
        ("delay = 0\n", {"delay": 15}, {"delay": 15}, Grade.WRONG, "too short"),
    ],
)
def test_the_check_verifies_that_one_of_two_nodes_survives(agents, *, keys, of_n1, of_n2, grade, output):
    table = fencing(keys, device("n1", agents["dummy"], **of_n1), device("n2", agents["dummy"], **of_n2))
    (line,) = check_partition(table, EngineUp("demo", 1, NODES, two_node=True))
    assert line.grade is grade
    assert output in str(line)


@pytest.fixture
def sbd_table(agents, tmp_path):
    """One table for all nodes. test_sbd_disk.py has the fences, with the real sbd."""
    text = """case $3 in
        dump) echo "Timeout (watchdog) : 10"; echo "Timeout (msgwait)  : 12" ;;
        list) echo "0 n1 clear"; echo "1 n2 clear" ;;
        esac"""
    return device("*", agents["sbd"], devices=tmp_path / "disk", sbd_path=script(tmp_path / "sbd", text))


def test_a_msgwait_that_is_too_short_is_lengthened_and_counts_in_the_race(sbd_table, tmp_path):
    assert "msgwait 12 s is too short for the watchdog, so a fence waits 20 s" in trial(tmp_path, sbd_table).text
    table = fencing(sbd_table)
    assert device_for(table.devices_of("n2")[0], table, context(tmp_path)).fence_seconds() == 20


def test_a_node_is_ready_only_while_sbd_reads_its_slot_and_feeds_a_watchdog(sbd_table, tmp_path, monkeypatch):
    monkeypatch.setattr(sbd, "PROC", tmp_path / "proc")
    table = fencing(sbd_table)
    ours = device_for(table.devices_of("n1")[0], table, context(tmp_path))

    def process(pid, title):
        (sbd.PROC / str(pid) / "fd").mkdir(parents=True, exist_ok=True)
        (sbd.PROC / str(pid) / "comm").write_text("sbd\n")
        (sbd.PROC / str(pid) / "cmdline").write_text(title)

    def refused(output):
        with pytest.raises(DeviceError, match=output):
            ours.check_ready()

    sbd.PROC.mkdir()
    assert not sbd.watched_identities()
    process(7, "sbd: inquisitor")
    process(8, "sbd: watcher: /dev/other - slot: 0")
    refused("sbd is not watching")
    process(8, f"sbd: watcher: {tmp_path}/disk - slot: 1 - uuid: 1")
    refused("without a watchdog")
    (sbd.PROC / "7" / "fd" / "4").symlink_to("/dev/watchdog")
    refused("the slot of n2, not of n1")
    process(8, f"sbd: watcher: {tmp_path}/disk - slot: 0 - uuid: {UUID}")
    ours.check_ready()
    assert sbd.watched_identities() == {UUID}
