"""ocfs2_hb_ctl with real records on real sockets in a sandbox directory, and how it queries a daemon."""

import errno
import io
import json
import os
import pty
import subprocess
import sys
from pathlib import Path

import pytest

from libo2cb.client.report import Unanswered, ask_report, server_uids
from libo2cb.command import common
from libo2cb.ctl import hb_ctl, operands
from libo2cb.ctl.__main__ import main
from libo2cb.sandbox.kernel.refs import SandboxRefs
from libo2cb.status import screens
from libo2cb.status.facts import Facts
from libo2cb.status.schema import Lost, O2cbReport, Ocfs2Report
from protocol import client
from tests.unit import samples
from tests.unit.tool_daemons import DEADLINE, UUID, Node, image, node

__all__ = ["node"]


def run(node: Node, *arguments: str) -> int:
    return hb_ctl.main([*arguments, "--config", str(node.config)])


def test_status_prints_the_merged_screen_and_returns_its_exit_code(
    node: Node, capsys: pytest.CaptureFixture[str]
) -> None:
    node.will_report(samples.healthy()).start()
    assert run(node, "-I") == 0
    assert capsys.readouterr().out.splitlines() == screens.status(samples.healthy())
    node.will_report(samples.dead())
    assert run(node, "-I") == 2
    assert capsys.readouterr().out.startswith("STOPPED 42 s  vm-images on n1 n2")


def test_verbose_mode_prints_the_exchanged_records_to_stderr(node: Node, capsys: pytest.CaptureFixture[str]) -> None:
    node.will_report(samples.healthy()).start()
    assert run(node, "-I", "--count", "-v") == 0
    reported = capsys.readouterr()
    assert reported.out == "2\n"
    assert f"o2cb: -> {node.home}/c 256 bytes: REPORT" in reported.err.splitlines()


def test_json_output_has_the_same_verdict(node: Node, capsys: pytest.CaptureFixture[str]) -> None:
    node.will_report(samples.dead()).start()
    assert run(node, "-I", "--json") == 2
    document = json.loads(capsys.readouterr().out)
    released = {"schema", "verdict", "exit", "findings", "silent", "o2cb", "ocfs2", "kernel"}
    assert set(document) == released | {
        "degraded",
        "degraded_reasons",
        "node_states",
        "changed_keys",
        "unmounted",
        "kept_volumes",
        "masked",
        "mount_notes",
        "lock_waits",
        "unread_lock_tables",
        "pending_mounts",
        "pending_services",
        "services_left_alone",
    }
    assert (document["verdict"], document["exit"], document["kernel"]) == ("STOPPED", 2, None)
    assert document["findings"][0]["group"] == samples.VM
    assert document["ocfs2"]["groups"][0]["lost"][0]["attempts"] == 3


def test_count_prints_only_a_number(node: Node, capsys: pytest.CaptureFixture[str]) -> None:
    node.will_report(samples.healthy()).start()
    assert run(node, "-I", "--count") == 0
    assert capsys.readouterr().out == "2\n"


def stand(node: Node) -> None:
    node.kernel.create_cluster("demo")
    node.kernel.make_node("demo", "n1")
    for attribute, value in (("ipv4_port", "7777"), ("ipv4_address", "10.0.0.1"), ("num", "1"), ("local", "1")):
        node.kernel.set_node("demo", "n1", attribute, value)
    node.kernel.create_region("demo", UUID)
    node.kernel.link("demo", UUID, "n1")
    node.mounts.enter(image(node), "/srv/demo", UUID)


def test_without_daemons_status_shows_the_kernel_and_the_mount_table(
    node: Node, capsys: pytest.CaptureFixture[str]
) -> None:
    stand(node)
    assert run(node, "-I") == 3
    text = capsys.readouterr().out
    assert text.startswith("NO ANSWER  o2cb_controld does not answer  [no_answer]\n")
    assert f"  do   start it: o2cb_sandbox --home {node.home} start n1; if this node uses a volume" in text
    assert "kernel tree: cluster demo" in text
    assert "n1*   1   10.0.0.1:7777" in text
    assert f"{UUID}  n1" in text
    assert f"{image(node)}  /srv/demo" in text
    assert run(node, "-I", "--count") == 3
    assert capsys.readouterr().out == "1\n"
    assert run(node, "-I", "-u", UUID) == 3
    assert capsys.readouterr().out.startswith(f"{UUID}: 0 refs\n")


def test_one_filesystem_is_shown_by_device_and_by_uuid(node: Node, capsys: pytest.CaptureFixture[str]) -> None:
    group = samples.vm(fs=UUID, label="demo")
    node.will_report(Facts(samples.o2cb(), samples.ocfs2(groups=(group,)))).start()
    refs = SandboxRefs(node.home)
    refs.keep(UUID, 2)
    for arguments in (("-d", image(node)), ("-u", UUID), ("-u", "88f01f12-debf-421b-ad72-06a702a50bb2")):
        assert run(node, "-I", *arguments) == 0
        assert capsys.readouterr().out.startswith(f"{UUID}: 2 refs\n")
    (node.home / "kernel" / "refs.json").write_text("nonsense")
    assert run(node, "-I", "-u", UUID) == 0
    assert capsys.readouterr().out.startswith(f"{UUID}: ? refs\n")


@pytest.mark.parametrize(
    "arguments",
    [
        "",
        "-S",
        "-S -d /dev/x",
        "-S -u U -d /dev/x svc",
        "-K -d /dev/x",
        "-K",
        "-I -d /dev/x -u U",
        "-I one two",
        "-I word",
        "-S -K -d /dev/x svc",
        "-I --json --count",
        "-K -u U --json",
        "-Z",
        "-P -n many",
    ],
)
def test_a_usage_error_exits_with_1_like_the_original(arguments: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert hb_ctl.main(arguments.split()) == 1
    assert "usage: ocfs2_hb_ctl" in capsys.readouterr().err


def test_priority_is_refused_with_its_reason(node: Node, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(node, "-P", "-d", "/dev/x", "-n", "0") == 1
    assert "no disk heartbeat thread" in capsys.readouterr().err


def test_a_manually_started_region_is_registered_without_mounting(node: Node) -> None:
    node.start()
    assert run(node, "-S", "-d", image(node), "my own service") == 0
    assert node.seen == [
        client.Mount("ocfs2", UUID, "demo", image(node), "my own service"),
        client.MountResult("ocfs2", UUID, 0, "my own service"),
    ]
    assert node.mounts.mounts() == []


def test_a_refused_region_prints_the_daemons_message(node: Node, capsys: pytest.CaptureFixture[str]) -> None:
    node.script.mount = (16, "Another mount is in progress")
    node.start()
    assert run(node, "-S", "-d", image(node), "svc") == 1
    assert "Another mount is in progress" in capsys.readouterr().err
    assert node.words() == ["MOUNT"]


def test_a_uuid_finds_the_device_that_the_daemon_knows(node: Node, capsys: pytest.CaptureFixture[str]) -> None:
    group = samples.vm(fs=UUID, label="demo", device=image(node))
    node.will_report(Facts(samples.o2cb(), samples.ocfs2(groups=(group,)))).start()
    assert run(node, "-S", "-u", UUID, "svc") == 0
    assert client.Mount("ocfs2", UUID, "demo", image(node), "svc") in node.seen
    assert run(node, "-S", "-u", samples.BK, "svc") == 1
    assert f"no device on this node has the UUID {samples.BK}" in capsys.readouterr().err


def test_the_kernels_call_at_umount_needs_no_service_name(node: Node, capsys: pytest.CaptureFixture[str]) -> None:
    node.start()
    assert run(node, "-K", "-u", UUID) == 0
    assert run(node, "-K", "-d", image(node), "svc") == 0
    assert node.seen == [client.Unmount("ocfs2", UUID, "ocfs2"), client.Unmount("ocfs2", UUID, "svc")]
    node.script.others["UNMOUNT"] = (2, "Filesystem is unknown or not mounted anywhere")
    assert run(node, "-K", "-u", UUID) == 1
    assert "unknown or not mounted anywhere" in capsys.readouterr().err


@pytest.mark.parametrize("text", ["short", UUID[:-1] + "g", UUID + "0"])
def test_an_invalid_uuid_is_reported(node: Node, text: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(node, "-K", "-u", text) == 1
    assert "is not a UUID" in capsys.readouterr().err


def test_a_fence_acknowledgement_without_a_terminal_needs_the_confirmation_option(
    node: Node, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "stdin", io.StringIO("n3\noff\n"))  # a pipe is not a terminal
    node.will_report(samples.dead()).start()
    assert run(node, "--fenced", "n3") == 1
    assert "--yes-i-am-sure" in capsys.readouterr().err
    assert node.words() == []
    assert run(node, "--fenced", "n3", "--yes-i-am-sure") == 0
    assert node.seen[-1] == client.Fenced("n3", samples.BOOT)


def test_a_node_that_has_not_failed_cannot_be_acknowledged(node: Node, capsys: pytest.CaptureFixture[str]) -> None:
    node.will_report(samples.dead()).start()
    assert run(node, "--fenced", "n2", "--yes-i-am-sure") == 1
    assert "n2 does not await fencing" in capsys.readouterr().err
    assert node.words() == []


def test_an_unseen_boot_is_acknowledged_without_a_boot_id(node: Node) -> None:
    lost = Lost(name="n 3", number=3, life="3/unknown")
    node.will_report(Facts(samples.o2cb(), samples.ocfs2(groups=(), unfenced=(lost,)))).start()
    assert run(node, "--fenced", "n 3", "--yes-i-am-sure") == 0
    assert node.seen[-1] == client.Fenced("n 3", "")


@pytest.mark.parametrize("settled", [True, False])
def test_one_acknowledgement_covers_two_boots_of_a_node(
    node: Node, capsys: pytest.CaptureFixture[str], *, settled: bool
) -> None:
    """Acknowledging the first boot settles the second too, as the next report shows; the second request is refused."""
    lives = Lost(name="n3", number=3, life="3/unknown"), Lost(name="n3", number=3, life=f"3/{samples.BOOT}")
    node.will_report(Facts(samples.o2cb(), samples.ocfs2(groups=(), unfenced=lives))).start()

    def received() -> None:
        if len(node.words()) == 1:
            left = tuple(lost.model_copy(update={"fenced": True}) for lost in lives) if settled else lives
            node.will_report(Facts(samples.o2cb(), samples.ocfs2(groups=(), unfenced=left)))
        else:
            node.script.others["FENCED"] = (errno.ENOENT, "No group waits for a fence of n3")

    node.script.on["FENCED"] = received
    assert run(node, "--fenced", "n3", "--yes-i-am-sure") == (0 if settled else 1)
    assert node.words() == ["FENCED", "FENCED"]
    output = capsys.readouterr()
    assert "n3 counts as fenced" in output.out if settled else "No group waits" in output.err


@pytest.mark.parametrize(("typed", "sent"), [("n3\noff\n", True), ("n3\ny\n", False), ("yes\noff\n", False)])
def test_on_a_terminal_a_fence_acknowledgement_is_confirmed_twice(node: Node, typed: str, sent: bool) -> None:
    node.will_report(samples.dead()).start()
    ours, theirs = pty.openpty()
    os.write(ours, typed.encode())
    arguments = [sys.executable, "-m", "libo2cb.ctl.hb_ctl", "--fenced", "n3", "--config", str(node.config)]
    with os.fdopen(theirs) as terminal, os.fdopen(ours):
        done = subprocess.run(arguments, stdin=terminal, capture_output=True, text=True, timeout=DEADLINE, check=False)
    assert (done.returncode == 0) is sent
    assert "will corrupt vm-images" in done.stderr
    assert node.words() == (["FENCED"] if sent else [])


@pytest.mark.parametrize(("typed", "sent"), [("n3\noff\nnone\n", True), ("n3\noff\noff\n", False)])
@pytest.mark.parametrize("lowered", [True, False])
def test_without_a_majority_a_fence_acknowledgement_needs_a_further_confirmation(
    node, monkeypatch, capsys, *, typed, sent, lowered
):
    report = samples.dead().ocfs2
    engine = report.engine.model_copy(update={"quorate": lowered})
    node.will_report(
        Facts(samples.o2cb(), report.model_copy(update={"engine": engine, "votes_lowered": lowered}))
    ).start()
    monkeypatch.setattr(sys, "stdin", io.StringIO(typed))
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True, raising=False)
    assert (run(node, "--fenced", "n3") == 0) is sent
    assert node.words() == (["FENCED"] if sent else [])
    output = capsys.readouterr()
    assert "n3 and the other absent nodes may be running with it" in output.err
    assert ("recovery still waits for quorum" in output.out) == (sent and not lowered)


def test_replace_asks_both_daemons_or_the_one_named(node: Node, capsys: pytest.CaptureFixture[str]) -> None:
    node.start()
    assert run(node, "--replace", "o2cb_controld") == 0
    assert node.words() == ["REPLACE"]
    assert hb_ctl.main(["--config", str(node.config), "--replace"]) == 0
    assert node.words() == ["REPLACE"] * 3
    node.script.others["REPLACE"] = (1, "only root may")
    assert hb_ctl.main(["--config", str(node.config), "--replace"]) == 1
    assert "ocfs2_controld will not be replaced: only root may" in capsys.readouterr().err


def test_a_missing_configuration_names_both_ways_to_continue(capsys: pytest.CaptureFixture[str]) -> None:
    assert hb_ctl.main(["-I", "--config", "/nowhere/controld.toml"]) == 1
    assert "o2cb_sandbox up" in capsys.readouterr().err


def test_a_configuration_error_is_reported_and_hides_no_daemon(node: Node, capsys: pytest.CaptureFixture[str]) -> None:
    node.will_report(samples.healthy()).start()
    node.config.write_text(f"{node.config.read_text()}[cluster]\nprot = 7777\n[log]\nlevel = 3\n")
    assert run(node, "-I") == 2
    output = capsys.readouterr().out.splitlines()
    assert output[0] == "ACTION  no daemon can start with this configuration  [config_invalid]"
    assert 'cluster.prot: unknown key (did you mean "port"?)' in output[1]
    assert "log.level" in output[2]
    assert output[3].startswith("  do   correct it")
    assert output[4] == screens.status(samples.healthy())[0].removeprefix("OK  ")
    assert run(node, "-I", "--json") == 2
    assert json.loads(capsys.readouterr().out)["verdict"] == "ACTION"
    assert run(node, "-I", "--count") == 1
    assert "cluster.prot" in capsys.readouterr().err
    node.stop()
    assert run(node, "-I") == 3
    assert "  do   correct the configuration, then start it: " in capsys.readouterr().out


@pytest.mark.parametrize("text", ["[engine\n", '[engine]\nkind = "heartbeat"\n'])
def test_a_configuration_too_incomplete_to_find_the_daemons_is_reported(
    node: Node, text: str, capsys: pytest.CaptureFixture[str]
) -> None:
    node.config.write_text(text)
    assert run(node, "-I") == 2
    output = capsys.readouterr().out
    assert output.startswith(
        f"ACTION  no daemon can start with this configuration  [config_invalid]\n  why  {node.config} line "
    )


def test_with_the_classic_driver_ocfs2_controld_is_not_queried(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "cluster/prod/heartbeat/F").mkdir(parents=True)
    (tmp_path / "cluster/prod/node").mkdir()
    config = tmp_path / "controld.toml"
    config.write_text(
        f'[engine]\nkind = "corosync"\n[kernel]\ndriver = "classic"\nroot = "{tmp_path}"\n'
        f'[sockets]\nclients = "{tmp_path}/c"\nordering = "{tmp_path}/o"\nrun = "{tmp_path}/run"\n'
    )

    def output(*arguments: str) -> tuple[int, str]:
        code = hb_ctl.main([*arguments, "--config", str(config)])
        return code, "".join(capsys.readouterr())

    assert output("-I", "--count") == (0, "1\n")
    code, text = output("--fenced", "n2")
    assert code == 1
    assert "needs no acknowledgement" in text
    code, text = output("--replace")
    assert code == 1
    assert "o2cb_controld does not answer" in text
    assert "ocfs2_controld" not in text
    code, text = output("-I")
    assert code == 3
    assert "ocfs2_controld" not in text
    assert "systemctl start o2cb_controld; until then mounts keep working" in text


# Querying a daemon.


def test_a_socket_owned_by_another_user_is_not_trusted(node: Node) -> None:
    node.will_report(samples.healthy()).start()
    with pytest.raises(Unanswered, match="not trusted"):
        ask_report(Ocfs2Report, str(node.home / "c"), frozenset({os.geteuid() + 1}))
    assert node.seen == []


def test_only_the_sandbox_trusts_our_own_user(node: Node) -> None:
    sandbox = common.configuration(str(node.config))
    assert server_uids(sandbox) == frozenset({0, os.geteuid()})
    links = sandbox.model_copy(update={"kernel": sandbox.kernel.model_copy(update={"driver": "links"})})
    assert server_uids(links) == frozenset({0})


@pytest.mark.parametrize(
    ("report", "says"),
    [("{}", "has schema None"), ("nonsense", "not valid JSON"), (None, "sent nothing for 0.2 s")],
)
def test_an_unreadable_report_counts_as_no_answer(node: Node, report: str | None, says: str) -> None:
    node.script.o2cb = report
    node.start()
    with pytest.raises(Unanswered, match=says):
        ask_report(O2cbReport, str(node.home / "o"), server_uids(common.configuration(str(node.config))), 0.2)


def test_an_endless_report_is_abandoned(node: Node) -> None:
    node.script.o2cb = "x" * 100_000
    node.start()
    with pytest.raises(Unanswered, match="too long"):
        ask_report(O2cbReport, str(node.home / "o"), frozenset({os.geteuid()}), DEADLINE, max_bytes=10_000)


def test_the_error_names_the_daemon_that_was_queried(node: Node) -> None:
    with pytest.raises(Unanswered) as silence:
        ask_report(O2cbReport, str(node.home / "o"), frozenset({0}))
    assert (silence.value.daemon, silence.value.do) == ("o2cb_controld", "start it")
    assert "ocfs2" not in silence.value.why


@pytest.mark.parametrize("name", ["vm-images", "7B61593D", "7b61593d-5e2f", "/srv/vm/", "/dev/vg/vm", samples.VM])
def test_status_takes_a_volume_by_any_name_that_it_prints(node, capsys, name):
    node.will_report(samples.dead()).start()
    for arguments in ([name], ["-u", name]):
        assert main(["status", *arguments, "--config", str(node.config)]) == 2
        assert capsys.readouterr().out.startswith(f"{samples.VM}: 0 refs\nSTOPPED")


def test_a_label_of_two_volumes_is_refused_but_not_the_form_that_status_prints(node, capsys):
    twins = samples.ocfs2(groups=(samples.vm(), samples.backup(label="vm-images")))
    node.will_report(Facts(samples.o2cb(), twins)).start()
    assert run(node, "-I", "-u", "vm-images") == 1
    assert f"give one of {samples.VM} (vm-images) {samples.BK}" in capsys.readouterr().err
    assert run(node, "-I", "-u", "vm-images/94A94C12") == 0
    assert capsys.readouterr().out.startswith(samples.BK)
    assert run(node, "-I", "-u", "web") == 1
    assert "in use: vm-images/7B61593D vm-images/94A94C12" in capsys.readouterr().err


@pytest.mark.parametrize("name", ["3", "N3", "n3!"])
def test_a_fence_is_acknowledged_by_the_node_id_or_as_status_marks_the_name(node, name):
    node.will_report(samples.dead()).start()
    assert run(node, "--fenced", name, "--yes-i-am-sure") == 0
    assert client.Fenced("n3", samples.BOOT) in node.seen


def test_an_id_that_two_machines_have_had_is_refused(node, capsys):
    facts = samples.dead()
    peers = (samples.peer(1), samples.peer(2), samples.peer(3, name="new"))
    node.will_report(Facts(facts.o2cb, facts.ocfs2.model_copy(update={"nodes": peers}))).start()
    assert run(node, "--fenced", "3", "--yes-i-am-sure") == 1
    assert "the id 3 has belonged to n3 new" in capsys.readouterr().err
    assert run(node, "--fenced", "n9", "--yes-i-am-sure") == 1
    assert "there is no node named n9" in capsys.readouterr().err
    assert not [message for message in node.seen if isinstance(message, client.Fenced)]


@pytest.mark.parametrize(("typed", "meant"), [("backup", "/srv/bk"), ("94A94C12", "/srv/bk"), ("vg/lv", "vg/lv")])
def test_a_command_that_needs_a_mount_point_takes_a_label(node, typed, meant):
    node.will_report(samples.healthy()).start()
    assert operands.mount_point(common.configuration(str(node.config)), typed) == meant
