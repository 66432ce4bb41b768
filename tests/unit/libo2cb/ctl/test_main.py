"""ocfs2_ctl: its subcommands, their help, and the flags of ocfs2_hb_ctl."""

import io
import json
import re
import shlex
import subprocess
import sys
from importlib import import_module
from importlib.metadata import version
from pathlib import Path

import pytest

from libo2cb.ctl import hb_ctl
from libo2cb.ctl.__main__ import main
from libo2cb.ctl.parser import SUBCOMMANDS, build
from libo2cb.status.facts import Facts
from protocol import client, group
from tests.unit import samples
from tests.unit.tool_daemons import UUID, node

__all__ = ["node"]

ROOT = Path(__file__).parents[4]
LEAVES = [name for name in SUBCOMMANDS if not any(other.startswith(f"{name} ") for other in SUBCOMMANDS)]


@pytest.mark.parametrize(
    ("subcommand", "flags"),
    [
        ("status", "-I"),
        ("status --json", "-I --json"),
        ("status --strict", "-I --strict"),
        ("status --count", "-I --count"),
        (f"status -u {samples.VM}", f"-I -u {samples.VM}"),
        ("fence test n2", "--fence-test n2"),
        ("fence unfence", "--unfence"),
        ("fence ack n3 --yes-i-am-sure", "--fenced n3 --yes-i-am-sure"),
        ("fence ack n3", "--fenced n3"),
        ("convert /dev/null", "--convert /dev/null"),
        ("replace ocfs2_controld", "--replace ocfs2_controld"),
    ],
)
def test_a_subcommand_does_what_its_flag_does_under_both_names(node, capsys, monkeypatch, subcommand, flags):
    monkeypatch.setattr(sys, "stdin", io.StringIO())
    node.will_report(samples.dead()).start()
    results = []
    for program, words in ((main, subcommand), (main, flags), (hb_ctl.main, flags)):
        node.seen.clear()
        code = program([*words.split(), "--config", str(node.config)])
        printed = [text.replace("ocfs2_hb_ctl", "ocfs2_ctl") for text in capsys.readouterr()]
        assert "usage:" not in printed[1]
        results.append((code, printed, node.words()))
    assert results[0] == results[1] == results[2]


def test_a_degraded_cluster_changes_the_exit_code_only_with_strict(node, capsys):
    facts, two = samples.healthy(), samples.engine(2, 3)
    node.will_report(
        Facts(facts.o2cb.model_copy(update={"engine": two}), facts.ocfs2.model_copy(update={"engine": two}))
    )
    node.start()
    for arguments, code in ((["status"], 0), (["status", "--strict"], 1), (["-I", "--strict"], 1)):
        assert main([*arguments, "--config", str(node.config)]) == code
        capsys.readouterr()
        assert main([*arguments, "--json", "--config", str(node.config)]) == code
        document = json.loads(capsys.readouterr().out)
        assert (document["verdict"], document["exit"], document["degraded"]) == ("OK", code, True)
        assert document["node_states"] == {"n1": "online", "n2": "online", "n3": "offline"}


def test_common_options_may_come_before_the_subcommand(node, capsys):
    node.will_report(samples.healthy()).start()
    assert main(["--config", str(node.config), "-v", "status", "--count"]) == 0
    printed = capsys.readouterr()
    assert printed.out == "2\n"
    assert "REPORT" in printed.err


@pytest.mark.parametrize("words", [f"-K -u {UUID} status", f"status -K -u {UUID}", f"-Ku {UUID} status"])
def test_a_service_may_have_the_name_of_a_subcommand(node, words):
    node.start()
    assert main([*words.split(), "--config", str(node.config)]) == 0
    assert node.seen == [client.Unmount("ocfs2", UUID, "status")]


@pytest.mark.parametrize(
    "arguments",
    [
        [],
        ["stat"],
        ["fence"],
        ["fence", "ack"],
        ["fence", "ack", ""],
        ["fence", "ack", "n3", "--y"],
        ["check", "\x1b[2J"],
    ],
)
def test_a_usage_error_exits_with_1_and_shows_the_usage(capsys, arguments):
    assert main(arguments) == 1
    printed = capsys.readouterr()
    assert printed.out == ""
    assert "\nusage: ocfs2_ctl" in printed.err
    assert "\x1b" not in printed.err


@pytest.mark.parametrize("name", ["", *SUBCOMMANDS])
def test_every_help_has_an_example(capsys, name):
    assert main([*name.split(), "--help"]) == 0
    assert f"ocfs2_ctl {name}" in capsys.readouterr().out.partition("\nexamples:\n")[2]


@pytest.mark.parametrize("name", LEAVES)
def test_every_example_is_accepted(name):
    parser = build()
    module = f"libo2cb.ctl.usage.{name.replace(' ', '_').replace('-', '_')}"
    for example in import_module(module).EXAMPLES.splitlines():
        words = shlex.split(example.partition("ocfs2_ctl ")[2].partition(" >")[0].partition(" |")[0], comments=True)
        assert parser.parse_args(words).module.startswith("libo2cb.ctl."), example


@pytest.mark.parametrize(("arguments", "one"), [([], "status"), (["fence"], "fence ack")])
def test_a_missing_subcommand_lists_them(capsys, arguments, one):
    assert main(arguments) == 1
    assert SUBCOMMANDS[one] in " ".join(capsys.readouterr().err.split())


def test_the_manual_shows_every_subcommand_in_use():
    manual = " ".join(word for page in (ROOT / "docs").glob("*.md") for word in page.read_text().split())
    assert [name for name in LEAVES if f"ocfs2_ctl {name}" not in manual] == []


def test_version_names_the_release_and_the_protocols(capsys):
    release = version("ocfs2-controld")
    assert main(["--version"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[0] == f"ocfs2_ctl {release}"
    assert {"handshake protocol 1.0", f"group protocol {group.MAJOR}.{group.MINOR}"} < set(lines)


@pytest.mark.parametrize(
    ("arguments", "unneeded"),
    [([*name.split(), "--help"], {"pydantic", "asyncio"}) for name in ("", *LEAVES)],
)
def test_only_what_the_subcommand_needs_is_imported(arguments, unneeded):
    code = f"import sys; from libo2cb.ctl.__main__ import main; main({arguments}); print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, cwd=ROOT)
    assert unneeded.isdisjoint(done.stdout.splitlines()[-1].split())


def test_status_and_the_mount_helpers_import_no_sandbox_no_fencing_and_no_check():
    code = "import sys, libo2cb.ctl.status.command, libo2cb.tools.mount, libo2cb.tools.umount; print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, cwd=ROOT)
    assert {"libo2cb.sandbox", "libo2cb.fence", "libo2cb.ctl.check", "structlog"}.isdisjoint(done.stdout.split())
    assert {"asyncio", "psutil", "ssl", "subprocess", "libo2cb.engine.port"}.isdisjoint(done.stdout.split())


def test_no_message_advises_ocfs2_hb_ctl():
    """With the package, that name runs the program of ocfs2-tools."""
    packages = ("libo2cb", "o2cb_controld", "ocfs2_controld")
    files = [file for name in packages for file in (ROOT / name).rglob("*.py") if file.name != "hb_ctl.py"]
    assert [file.name for file in files if re.search(r"ocfs2_hb_ctl (--|-I(?! -u))", file.read_text())] == []


@pytest.mark.parametrize(("typed", "meant"), [("setup fence scsi", "fence setup"), ("volume setup", "setup volume")])
def test_words_in_the_wrong_order_get_the_right_command(capsys, typed, meant):
    assert main(typed.split()) == 1
    assert f"did you mean `ocfs2_ctl {meant}`" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("typed", "command"),
    [
        ("status --jsn", "ocfs2_ctl status"),
        ("-v fence ack --jsn n1", "ocfs2_ctl fence ack"),
        ("fence setup scsi --jsn /dev/sdzz", "ocfs2_ctl fence setup scsi"),
        ("fence --jsn test", "ocfs2_ctl fence"),
        ("--jsn status", "ocfs2_ctl"),
    ],
)
def test_a_mistyped_flag_shows_the_usage_of_the_subcommand_that_it_follows(typed, command, capsys):
    assert main(typed.split()) == 1
    printed = capsys.readouterr()
    assert printed.err.startswith(f"{command}: unrecognized arguments: --jsn\nusage: {command} [-h]")
    assert not printed.out
