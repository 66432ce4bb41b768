"""What all commands share: argument errors, output streams, and error messages."""

import argparse
import os
import subprocess
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from libo2cb.client.manager import node_down, node_up
from libo2cb.command import common, helper
from libo2cb.ctl import hb_ctl
from libo2cb.errors import RegionInUse
from libo2cb.status import screens
from libo2cb.status.schema import Holder
from libo2cb.tools import mount, umount
from tests.unit import samples
from tests.unit.tool_daemons import DEADLINE, UUID, Node, image, node

__all__ = ["node"]

MAINS = {"hb_ctl": hb_ctl.main, "mount": mount.main, "umount": umount.main}


def shell(node: Node, redirections: str, tool: str, *arguments: str) -> "subprocess.CompletedProcess[str]":
    """Run a command with other streams."""
    return subprocess.run(
        ["sh", "-c", f'exec "$@" {redirections}', "sh", sys.executable, "-m", MAINS[tool].__module__, *arguments],
        env={**os.environ, "OCFS2_CONTROLD_CONFIG": str(node.config)},
        capture_output=True,
        text=True,
        cwd=Path(__file__).parents[4],
        timeout=DEADLINE,
        check=False,
    )


@pytest.mark.parametrize(
    ("tool", "arguments", "says"),
    [
        ("hb_ctl", ("-I", "-d", ""), "the DEVICE is empty"),
        ("hb_ctl", ("-I", "-u", ""), "the UUID is empty"),
        ("hb_ctl", ("-S", "-d", "", "backup"), "the DEVICE is empty"),
        ("hb_ctl", ("-S", "-d", "/dev/x", ""), "the SERVICE is empty"),
        ("hb_ctl", ("-K", "-u", "", "backup"), "the UUID is empty"),
        ("hb_ctl", ("--fenced", ""), "the NODE is empty"),
        ("hb_ctl", ("--node-up", "", "-d", "/dev/x"), "the NODE is empty"),
        ("hb_ctl", ("--fenced", "n3", "--yes"), "unrecognized arguments: --yes"),
        ("hb_ctl", ("--fenced", "n3", "-d", "/dev/x"), "does not take -d or -u"),
        ("hb_ctl", ("-I", "--yes-i-am-sure"), "--yes-i-am-sure requires --fenced"),
        ("hb_ctl", ("-I", "-n", "3"), "-n requires -P"),
        ("hb_ctl", ("-I", "--watch", "0"), '"0" is not a number of seconds from 0.1 to 3600'),
        ("mount", ("", "/srv/vm"), "the DEVICE is empty"),
        ("mount", ("/dev/x", ""), "the DIRECTORY is empty"),
        ("mount", ("/dev/x", "/srv/vm", "-t", "xfs"), "argument -t: invalid choice: 'xfs'"),
        ("mount", ("/dev/x", "/srv/vm", "--conf", "/x"), "unrecognized arguments: --conf"),
        ("umount", ("",), "the DIRECTORY|DEVICE is empty"),
        ("umount", ("/srv/vm", "--config", ""), "the FILE of --config is empty"),
    ],
)
def test_invalid_arguments_are_refused_before_any_request(
    tool: str, arguments: tuple[str, ...], says: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """An empty name usually comes from an unset shell variable. It must not mean all, or the current directory."""
    assert MAINS[tool](arguments) == 1
    output = capsys.readouterr().err
    assert says in output
    assert "usage: " in output


def test_confirmation_flag_cannot_be_abbreviated(node: Node, capsys: pytest.CaptureFixture[str]) -> None:
    node.will_report(samples.dead()).start()
    assert hb_ctl.main(["--fenced", "n3", "--yes-i-am", "--config", str(node.config)]) == 1
    assert "--yes-i-am" in capsys.readouterr().err
    assert node.words() == []


@pytest.mark.parametrize("tool", MAINS)
def test_help_goes_to_stdout_with_exit_code_0(tool: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert MAINS[tool](["--help"]) == 0
    reported = capsys.readouterr()
    assert reported.out.startswith("usage: ")
    assert reported.err == ""


def test_commands_work_with_closed_standard_streams(node: Node) -> None:
    """The kernel calls helpers this way. A file that they open must not become stderr."""
    node.will_report(samples.dead()).start()
    closed = "<&- >&- 2>&-"
    assert shell(node, closed, "hb_ctl", "-I").returncode == 2
    assert shell(node, closed, "mount", image(node), "/srv/demo").returncode == 0
    assert [m.mount_point for m in node.mounts.mounts()] == ["/srv/demo"]
    assert shell(node, closed, "mount", image(node), "/srv/demo").returncode == 32
    assert shell(node, closed, "umount", "/srv/demo").returncode == 0
    assert shell(node, closed, "hb_ctl", "-K", "-u", UUID).returncode == 0


@pytest.mark.parametrize(
    ("tool", "arguments"),
    [("hb_ctl", "-I"), ("hb_ctl", "-I --json"), ("hb_ctl", "-I --count"), ("hb_ctl", "--replace"), ("mount", "-h")],
)
def test_write_error_on_stdout_is_reported(node: Node, tool: str, arguments: str) -> None:
    node.will_report(samples.healthy()).start()
    ran = shell(node, ">/dev/full", tool, *arguments.split())
    assert ran.returncode == (32 if tool == "mount" else 1)
    assert "cannot write to stdout: ENOSPC (No space left on device)" in ran.stderr
    assert len(ran.stderr.splitlines()) == 1, ran.stderr


@pytest.mark.parametrize(
    ("tool", "arguments", "code"),
    [
        ("hb_ctl", ("-S", "-d", "demo.img", "backup"), 1),
        ("hb_ctl", ("-K", "-u", UUID), 1),
        ("hb_ctl", ("--node-up", "n1", "-u", UUID), 1),
        ("mount", ("demo.img", "/srv/demo"), 32),
        ("umount", ("/srv/demo",), 32),
    ],
)
def test_inaccessible_node_directory_gives_a_one_line_error(
    node: Node, tool: str, arguments: tuple[str, ...], code: int
) -> None:
    (node.home / "power.lock").mkdir()  # not even root can write to that
    ran = shell(node, "", tool, *arguments)
    assert ran.returncode == code
    assert f"cannot enter the sandbox {node.home}: EISDIR (Is a directory)" in ran.stderr
    assert len(ran.stderr.splitlines()) == 1


def test_unexpected_os_error_gives_a_one_line_error(capsys: pytest.CaptureFixture[str]) -> None:
    def run(_options: argparse.Namespace) -> int:
        os.open("/proc/self/mem/nothing", os.O_RDONLY)
        return 0

    code = helper.main("it", "usage: it\n", lambda _: argparse.Namespace(verbose=False), run, [], interrupted=("", 1))
    assert code == helper.EXIT_FAILED
    assert (
        capsys.readouterr().err
        == "it: /proc/self/mem/nothing: ENOTDIR (Not a directory); check the name, and that it exists\n"
    )


def test_powered_off_node_is_reported_without_system_call_details(
    node: Node, capsys: pytest.CaptureFixture[str]
) -> None:
    config = str(node.config)
    assert hb_ctl.main(["-I", "-u", UUID, "--config", config]) == 3
    assert "no region" in capsys.readouterr().out
    (node.home / "kernel" / "tree").rmdir()
    view = common.kernel_view(common.configuration(str(node.config)))
    assert view.trouble == ("there is no kernel tree: node n1 is off",)
    assert screens.status(common.facts(common.configuration(str(node.config))))[-2:] == [
        "  not readable: there is no kernel tree: node n1 is off",
        "mount table: no OCFS2 mount",
    ]
    assert hb_ctl.main(["-I", "-u", UUID, "--config", config]) == 3
    reported = capsys.readouterr().out
    assert "not readable: there is no kernel tree" in reported
    assert "no region" not in reported, "the regions cannot be known"
    assert hb_ctl.main(["-I", "--count", "--config", config]) == 3
    assert capsys.readouterr().out == ""


def test_label_cannot_inject_terminal_escapes(node: Node, capsys: pytest.CaptureFixture[str]) -> None:
    facts = samples.dead()
    assert facts.ocfs2 is not None
    groups = [g.model_copy(update={"label": "\x1b[2Jvm"}) for g in facts.ocfs2.groups]
    node.will_report(replace(facts, ocfs2=facts.ocfs2.model_copy(update={"groups": tuple(groups)}))).start()
    config = str(node.config)
    assert hb_ctl.main(["--fenced", "n3", "--yes-i-am-sure", "--config", config]) == 0
    assert hb_ctl.main(["--node-up", "n2", "-u", samples.VM, "--config", config]) == 0
    reported = capsys.readouterr().out
    assert reported.count("\\x1b[2Jvm") == 2
    assert "\x1b" not in reported


def test_manager_can_take_a_failed_node_neither_up_nor_down(node: Node) -> None:
    """Its link stays until the START after its fence, so the link does not show whether it is alive."""
    config = common.configuration(str(node.config))
    facts = samples.dead()
    assert facts.ocfs2 is not None
    for fenced, why in ((False, "not yet fenced"), (True, "failed and is fenced")):
        groups = tuple(
            g.model_copy(update={"lost": tuple(x.model_copy(update={"fenced": fenced}) for x in g.lost)})
            for g in facts.ocfs2.groups
        )
        node.stop()
        node.will_report(replace(facts, ocfs2=facts.ocfs2.model_copy(update={"groups": groups}))).start()
        for call in (
            partial(node_up, config, samples.VM, "n3", str),
            partial(node_down, config, samples.VM, "n3"),
        ):
            with pytest.raises(RegionInUse, match=why):
                call()
    group = facts.ocfs2.groups[0]
    fenced_lost = tuple(x.model_copy(update={"fenced": True}) for x in group.lost)
    gone = group.model_copy(update={"lost": fenced_lost, "links": (1, 2)})
    node.stop()
    node.will_report(replace(facts, ocfs2=facts.ocfs2.model_copy(update={"groups": (gone,)}))).start()
    assert node_down(config, samples.VM, "n3") == f"n3 is not up in {samples.VM}"


def test_manual_holder_with_the_mount_service_name_is_shown() -> None:
    """Otherwise a filesystem that is held by hand under that name would appear unused."""
    facts = samples.healthy()
    assert facts.ocfs2 is not None
    by_hand = Holder(service="ocfs2", pid=4801, program="ocfs2_hb_ctl")
    groups = tuple(g.model_copy(update={"mount_points": (), "holders": (by_hand,)}) for g in facts.ocfs2.groups)
    lines = screens.status(replace(facts, ocfs2=facts.ocfs2.model_copy(update={"groups": groups})))
    assert sum(line.endswith("  ocfs2 (pid 4801 ocfs2_hb_ctl)") for line in lines) == len(groups)


def test_node_name_takes_precedence_over_a_number(node: Node) -> None:
    """Node 3 is named "2". Taking "2" down means that node, and not node 2."""
    facts = samples.dead()
    assert facts.ocfs2 is not None
    called = {1: "n1", 2: "n2", 3: "2"}
    peers = tuple(peer.model_copy(update={"name": called[peer.number]}) for peer in facts.ocfs2.nodes)
    node.will_report(replace(facts, ocfs2=facts.ocfs2.model_copy(update={"nodes": peers}))).start()
    config = common.configuration(str(node.config))
    with pytest.raises(RegionInUse, match="node 2 cannot be taken down in vm-images: it has failed"):
        node_down(config, samples.VM, "2")
    with pytest.raises(RegionInUse, match="node n2 cannot be taken down in vm-images: it is a live member"):
        node_down(config, samples.VM, "n2")
