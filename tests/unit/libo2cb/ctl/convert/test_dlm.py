"""Converting dlm.conf to controld.toml: the output is a valid configuration and accounts for each input line."""

import re
from pathlib import Path

import pytest

from libo2cb.config import ConfigError, parse
from libo2cb.ctl.__main__ import main
from libo2cb.ctl.convert.dlm import translate
from libo2cb.ctl.convert.dlm_conf import parse_dlm_conf
from tests.support.old_configuration import DLM_CONF

DOCUMENTED = """daemon_debug log_debug protocol bind_all mark debug_logfile enable_plock plock_debug plock_rate_limit
plock_ownership drop_resources_time drop_resources_count drop_resources_age post_join_delay enable_fencing
enable_concurrent_fencing enable_startup_fencing enable_quorum_fencing enable_quorum_lockspace repeat_failed_fencing
enable_helper"""


def converted(text, names=None):
    return translate(parse_dlm_conf(text, Path("dlm.conf")), names or {})


def test_settings_and_devices_are_carried_over():
    config = parse(converted(DLM_CONF, {1: "n1", 2: "n2"}))
    assert (config.timeouts.join_delay, config.cluster.port, config.log.level) == (10, 21064, "debug")
    assert [(d.agent, d.level, dict(d.options), d.unfence) for d in config.fencing.devices_of("n2")] == [
        ("fence_apc", 1, {"ip": "1.1.1.1", "username": "x", "plug": "2"}, False),
        ("fence_apc", 1, {"ip": "5.5.5.5", "plug": "2"}, False),
        ("fence_brocade", 2, {"ip": "2.2.2.2", "plug": "12"}, True),
    ]


def test_settings_without_an_equivalent_are_reported():
    assert re.findall(r"(\w+): NO EQUIVALENT", converted(DLM_CONF)) == [
        "protocol",
        "colour",
        "lockspace",
        "master",
        "san",
    ]


@pytest.mark.parametrize("value", ["0", "1"])
def test_each_option_of_the_manual_is_known(value):
    printed = converted("".join(f"{name}={value}\n" for name in DOCUMENTED.split()))
    assert re.findall(r"^# line \d+: (\w+)", printed, re.MULTILINE) == DOCUMENTED.split()
    assert "not in dlm.conf" not in printed
    assert parse(printed).fencing.kind == ("manual" if value == "0" else "pacemaker"), (
        "fencing must never become none, which risks data loss"
    )


def test_passwords_are_not_printed():
    printed = converted(DLM_CONF)
    assert "s3cret" not in printed
    files = [device.secrets for device in parse(printed).fencing.devices_of("NAME-OF-NODE-1")]
    assert f"line 8: copy password=... into {files[0]}" in printed
    assert f"line 13: copy password=... into {files[1]}" in printed


def test_fence_all_applies_to_every_node():
    [device] = parse(converted("fence_all /usr/sbin/fence_mpath key=1\nunfence_all\n")).fencing.devices_of("any")
    assert (device.agent, device.unfence) == ("/usr/sbin/fence_mpath", True)


@pytest.mark.parametrize(
    "text",
    [
        "fence_all /usr/local/bin/cut-power",
        "device a:1 fence_apc\nconnect a:1 node=1\ndevice a:2 /root/cut\nconnect a:2 node=1",
    ],
)
def test_a_program_that_is_not_a_standard_agent_does_not_become_a_device(text):
    printed = converted(text)
    assert "NO EQUIVALENT" in printed
    assert parse(printed).fencing.kind == "manual"


def test_a_value_beyond_the_limits_is_reported():
    assert "Correct this below: cluster.port" in converted("port=99999")


@pytest.mark.parametrize(
    ("text", "output"),
    [
        ("\nconnect pdu node=1", 'line 2: no line "device pdu AGENT"'),
        ("device a fence_x\nconnect a port=1", "line 2: connect needs node=NODEID"),
        ("device a fence_x password=my s3cret", "line 1: agent arguments"),
        ("device fence_x password=s3cret", "line 1: is neither NAME=VALUE"),
        ("device a fence_x\nfence_all fence_y", "line 2: fence_all and device lines are mutually exclusive"),
    ],
)
def test_an_error_is_reported_with_its_line(text, output):
    with pytest.raises(ConfigError, match=output) as error:
        converted(text)
    assert "s3cret" not in str(error.value)


@pytest.mark.parametrize(("name", "text"), [("dlm.conf", "# nothing\n"), ("saved", "post_join_delay=7\r\n")])
def test_the_command_distinguishes_dlm_conf_from_cluster_conf(tmp_path, capsys, name, text):
    (tmp_path / name).write_text(text, "utf-16")
    assert main(["convert", str(tmp_path / name)]) == 0
    assert parse(capsys.readouterr().out).timeouts.join_delay == (7 if "7" in text else 30)


@pytest.mark.parametrize(
    "text",
    [
        "log_debug=1\nfence_all dlm_stonith",
        "fence_all /usr/sbin/dlm_stonith",
        "post_join_delay=10\nprotocol=tcp",
        "enable_fencing=0\nenable_fencing=1",
        "device a fence_apc\nconnect a node=1\n\ndevice b dlm_stonith\nconnect b node=1",
    ],
)
def test_fencing_through_pacemaker_stays_with_pacemaker(text):
    assert parse(converted(text)).fencing.kind == "pacemaker"


@pytest.mark.parametrize(
    "text",
    [
        "fence_all /bin/true",
        "fence_all /bin/false",
        "device a true\nconnect a node=1",
        "enable_fencing=0\ndevice a fence_apc\nconnect a node=1",
    ],
)
def test_a_configuration_that_fenced_nothing_becomes_manual_fencing(text):
    printed = converted(text)
    assert parse(printed).fencing.kind == "manual"
    assert "fencing.command" not in printed


def plugs(text):
    return [(d.level, dict(d.options)["plug"]) for d in parse(converted(text, {1: "n1"})).fencing.devices_of("n1")]


def test_duplicate_lines_are_interpreted_as_dlm_controld_does():
    twice = "device p fence_apc\nconnect p node=1 port=1\nconnect p node=1 port=2\n"
    assert plugs(twice) == [(1, "1")]
    assert "line 3: left out: dlm_controld uses line 2 instead" in converted(twice)
    assert plugs(f"{twice}\ndevice p fence_apc\nconnect p node=1 port=3") == [(1, "1"), (2, "3")]
    assert plugs(f"fence_all fence_apc port=7\nfence_all fence_apc port=8\n{twice}") == [(1, "7")]
    assert parse(converted("daemon_debug=1\ndaemon_debug=0")).log.level == "info"


def test_only_adjacent_devices_with_a_colon_share_a_level():
    names = ("a", "a:1", "a:2", "b", "a:3")
    text = "".join(f"device {name} fence_apc\nconnect {name} node=1 port={n}\n\n" for n, name in enumerate(names))
    assert [level for level, _ in plugs(text)] == [1, 2, 2, 3, 4]


def test_the_result_follows_the_manual_and_dropped_settings_are_reported():
    text = "device p fence_apc\nconnect p node=1 port=1\nconnect p node=2 port=2 delay=15\nunfence p"
    printed = converted(text, {1: "n1", 2: "n2"})
    fencing = parse(printed).fencing
    assert (fencing.survivor, fencing.delay, fencing.devices_of("n2")[0].options) == ("n2", 20, (("plug", "2"),))
    assert "fence unfence` after each boot" in printed
    assert "Add a device for n3" in converted(text, {1: "n1", 2: "n2", 3: "n3"})
    assert "key_value" in dict(parse(converted("fence_all fence_scsi")).fencing.device[0].options)
    assert "key_value =" not in converted("device s fence_scsi\nconnect s node=1 port=n1"), (
        "key_value would change the node's key"
    )
    assert "DLM_CONTROLD_OPTS" in translate(parse_dlm_conf("", Path("dlm.conf")), {}, "-f0")
