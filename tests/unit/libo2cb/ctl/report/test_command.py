"""ocfs2_ctl report finishes even if programs hang, and its archive contains no secret."""

import argparse
import json
import shutil
import stat
import subprocess
import sys
import tarfile
from contextlib import suppress
from pathlib import Path
from urllib.parse import quote

import psutil
import pytest

from libo2cb.command.common import Failure
from libo2cb.ctl.__main__ import main
from libo2cb.ctl.report import collect, command, contents
from libo2cb.ctl.report.secrets import Censor
from libo2cb.daemon.logs import human
from tests.unit import samples
from tests.unit.tool_daemons import node

__all__ = ["node"]


def unpacked(archive):
    with tarfile.open(archive) as tar:
        return {member.name.partition("/")[2]: tar.extractfile(member).read().decode() for member in tar}


def logged(output):
    """A fence command's output as both log formats write it."""
    fields = {"time": "2026-03-01T02:00:00.000000Z", "level": "error", "node": "n1", "daemon": "ocfs2_controld"}
    fields |= {"event": "fence_answered", "output": output}
    return f"{human(fields).decode()}{json.dumps(fields)}\n"


def test_the_archive_has_the_state_of_a_stopped_volume_and_no_password(node, tmp_path, capsys):
    command = '["/bin/true", "-p", "s3cr3t-one"] # or s3cr3t-two'
    node.config.write_text(node.config.read_text().replace('["/bin/true"]', command))
    (node.home / "log" / "ocfs2_controld.jsonl").write_text(logged("login with s3cr3t-one refused"))
    node.will_report(samples.dead()).start()
    archive = tmp_path / "report.tar.gz"
    assert main(["report", "-o", str(archive), "--timeout", "600", "--config", str(node.config)]) == 0
    assert capsys.readouterr().out == f"{archive}\n"
    assert stat.S_IMODE(archive.stat().st_mode) == 0o600
    files = unpacked(archive)
    assert files["status.txt"].startswith("STOPPED")
    assert json.loads(files["status.json"])["verdict"] == "STOPPED"
    assert "config" in files["check.txt"]
    assert "group protocol" in files["versions.txt"]
    assert json.loads(files["config/controld.json"])["fencing"] == {"command": ["/bin/true", "REDACTED", "REDACTED"]}
    assert "login with REDACTED refused" in files["logs/ocfs2_controld.jsonl"]
    assert "DUMP" in node.words()
    assert [name for name, text in files.items() if "s3cr3t" in text] == []


@pytest.mark.long
def test_a_report_is_written_although_the_daemons_are_dead_and_a_program_hangs(tmp_path, monkeypatch):
    """The system's programs are scripts here: the real ones would report on the machine that runs the tests."""
    programs = {
        "journalctl": f"cat {tmp_path}/journal",
        "corosync-cmapctl": "echo 'totem.key (str) = s3cr3t-key'; echo 'totem.token (u32) = 3000'",
        "lvmlockctl": f"echo $$ >{tmp_path}/pid; printf 'begun\\ncut off: s3cr'; exec sleep 9999",
    }
    (tmp_path / "bin").mkdir()
    for name, script in programs.items():
        (tmp_path / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "bin" / name).chmod(0o755)
    for name in ("cat", "grep", "sleep"):
        (tmp_path / "bin" / name).symlink_to(shutil.which(name))
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.setattr(contents, "_ctl", lambda _: "true")  # check would ask this machine's corosync
    (tmp_path / "ipmi").write_text("password=s3cr3t-file\n")
    (tmp_path / "journal").write_text(logged("-P s3cr3t-file") + "Kernel command line: iscsi=s3cr3t-file\n")
    (tmp_path / "toml").write_text(
        f'[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n'
        f'[sockets]\nclients = "{tmp_path}/c"\nordering = "{tmp_path}/o"\nrun = "{tmp_path}"\n'
        '[fencing]\nkind = "agents"\n'
        f'[[fencing.device]]\nnode = "n2"\nagent = "fence_ipmilan"\nsecrets = "{tmp_path}/ipmi"\n'
    )
    assert main(["report", "-o", f"{tmp_path}/out", "--timeout", "6", "--config", f"{tmp_path}/toml"]) == 0
    files = unpacked(tmp_path / "out")
    assert files["storage/lvmlockd.txt"] == "begun\n"
    assert "storage/lvmlockd.txt: timed out" in files["index.txt"]
    assert "storage/multipath.txt: exit code 127" in files["index.txt"]
    assert "ocfs2_controld does not answer" in files["logs/buffer-ocfs2_controld.log"]
    assert "totem.token (u32) = 3000" in files["corosync/cmap.txt"]
    assert "-P REDACTED" in files["logs/cluster.log"]
    assert [name for name, text in files.items() if "s3cr" in text] == []
    with suppress(psutil.NoSuchProcess):
        assert psutil.Process(int((tmp_path / "pid").read_text())).status() != "sleeping", "it was not killed"


@pytest.mark.parametrize("secret", ["hunter2", "correct horse battery", 'q"uo\\te=Zk9', "pässwört€", "918273"])
@pytest.mark.parametrize(
    "configuration",
    [
        '[fencing]\ncommand = ["fence", "--pw", {toml}]',
        '[fencing]\ncommand = ["fence", {option}]',
        '[fencing]\ncommand = ["sh", "-c", {script}]',
        "[fencing]\ncommand = {script}",
        "[fencing]\npassword = {toml}",
        "[[fencing.device]]\noptions = {{ ip = '10.0.0.1', community = {toml} }}",
        "[[fencing.device]]\npasswd = {toml}",
        "[[fencing.device]]\nsecrets = '{file}'",
        "[[fencing.device]]\nsecrets = '{file}'\nthis is not TOML",
        "[fencing]\ncommand = ['fence', '-p', '{raw}'",
        "[unknown]\nanything = [{{ deep = {toml} }}]",
    ],
)
def test_a_secret_is_masked_in_every_place_and_encoding(tmp_path, configuration, secret):
    (tmp_path / "secrets").write_text(f'# BMC\r\npassword = "{secret}"\r\n')
    spelled = {"toml": secret, "option": f"-p{secret}", "script": f"ipmitool -P '{secret}' power off"}
    spelled = {name: json.dumps(text) for name, text in spelled.items()}
    (tmp_path / "toml").write_text(configuration.format(**spelled, raw=secret, file=tmp_path / "secrets"))
    censor = Censor(tmp_path / "toml")
    assert json.dumps(secret)[1:-1] not in censor.configuration
    echoed = logged(f"bad login\n{secret} via {quote(secret, safe='')}")
    assert censor.apply(echoed) == logged("bad login\nREDACTED via REDACTED")


@pytest.mark.parametrize(
    ("text", "censored"),
    [
        ("fence_x password=123456 ip=a", "fence_x password=REDACTED ip=a"),
        ('{"api_key": "two words", "n": 1}', '{"api_key": "REDACTED", "n": 1}'),
        ("https://admin:p@ss@bmc/redfish", "https://admin:REDACTED@bmc/redfish"),
        ("totem {\n\tkey: abc def\n\ttoken: 3000\n}", "totem {\n\tkey: REDACTED\n\ttoken: 3000\n}"),
    ],
)
def test_what_is_labelled_as_a_secret_is_masked_without_a_configuration(text, censored):
    assert Censor(Path("/nonexistent")).apply(text) == censored


def test_the_last_whole_lines_of_long_output_are_kept(monkeypatch):
    monkeypatch.setattr(collect, "MAX_OUTPUT_BYTES", 13)
    assert collect.run_all({"log": "seq 1000 2000"}, 600)["log"].text == "1999\n2000\n"


def test_an_existing_file_is_not_overwritten(tmp_path, capsys):
    (tmp_path / "mine").write_text("precious")
    assert main(["report", "-o", str(tmp_path / "mine")]) == 1
    assert "already exists" in capsys.readouterr().err
    assert (tmp_path / "mine").read_text() == "precious"


def test_an_archive_that_does_not_fit_is_named_with_the_way_out(node, tmp_path):
    archive = tmp_path / "report.tar.gz"
    command = ("prlimit", "--fsize=100", sys.executable, "-B", "-m", "libo2cb.ctl", "report", "--timeout", "1")
    done = subprocess.run(
        (*command, "-o", archive, "--config", node.config), check=False, capture_output=True, text=True
    )
    assert done.returncode == 1
    assert f"cannot write {archive}: File too large; name a file in another place with -o" in done.stderr
    assert not archive.exists()


def test_an_interrupted_report_deletes_its_own_file_and_never_another(tmp_path, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr(command, "_gather", interrupt)
    path = tmp_path / "report.tar.gz"
    options = argparse.Namespace(output=path, config=__file__, days=1, timeout=1)
    with pytest.raises(KeyboardInterrupt):
        command.run(options)
    assert not path.exists()
    path.write_text("kept")
    with pytest.raises(Failure, match="already exists"):
        command.run(options)
    assert path.read_text() == "kept"
