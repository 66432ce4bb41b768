"""A command takes the configuration from the running daemon, but only if that accepted exactly the same text."""

import json
import os
import subprocess
import sys
from contextlib import ExitStack

import pytest

from libo2cb.config import ConfigError, load
from libo2cb.daemon import running_config
from libo2cb.daemon.pidfile import PidFile

DAEMON = "o2cb_controld"
TEXT = """\
engine = {{ kind = " O2CB", volume = "/srv/control" }}
kernel = {{ driver = "dlm", root = "/tmp" }}
sockets.run = "{run}"
fencing.kind = "agents"
[[fencing.device]]
agent = "fence_ipmilan"
options = {{ ip = "10.0.1.1", lanplus = true }}
secrets = "/etc/secret"
"""


@pytest.fixture
def daemon(tmp_path):
    """The configuration file of a running daemon, and the exit stack that stops the daemon."""
    path = tmp_path / "controld.toml"
    path.write_text(TEXT.format(run=tmp_path))
    with ExitStack() as running, running_config.published(load(path), DAEMON, text=path.read_text()):
        running.enter_context(PidFile.take(tmp_path / f"{DAEMON}.pid"))
        yield path, running


def is_validated(path, monkeypatch):
    parsed = []
    monkeypatch.setattr(running_config, "parse", lambda *_: parsed.append(load(path)) or parsed[0])
    assert repr(running_config.load(path)) == repr(load(path))
    return bool(parsed)


def test_an_accepted_file_gives_the_same_values_and_builds_no_validator(daemon, monkeypatch):
    path, _ = daemon
    assert not is_validated(path, monkeypatch)
    assert running_config.differences(running_config.load(path), DAEMON, os.getpid()) == []
    code = f"from libo2cb.tools import common; print(common.configuration({str(path)!r}).__pydantic_complete__)"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, check=True).stdout == b"False\n"


def test_the_note_has_the_values_that_older_commands_compare(daemon):
    path, _ = daemon
    tables = load(path).model_dump(mode="json")
    values = json.loads(path.with_name(f"{DAEMON}.config").read_text())["values"]
    assert values == {f"{table}.{key}": value for table, keys in tables.items() for key, value in keys.items()}


@pytest.mark.parametrize("case", ["edited", "ended", "other keys", "an older note", "cut", "foreign", "overridden"])
def test_any_other_file_is_validated(daemon, monkeypatch, case):
    path, running = daemon
    note = path.with_name(f"{DAEMON}.config")
    edits = {"other keys": ("log.level", "log.height"), "an older note": ('"text"', '"x"'), "cut": ("}", "")}
    with ExitStack() as stack:
        if case == "edited":
            path.write_text(f"{path.read_text()}level = 2\n")
        elif case == "ended":
            running.close()
        elif case == "foreign":
            monkeypatch.setattr(os, "geteuid", lambda: note.stat().st_uid + 1)
        elif case == "overridden":
            stack.enter_context(running_config.published(load(path), DAEMON, ["cluster.port"], path.read_text()))
        else:
            note.write_text(note.read_text().replace(*edits[case]))
        assert is_validated(path, monkeypatch)


@pytest.mark.parametrize("mistake", ["level = 0", "level = ", "[sockets]", "levle = 1"])
def test_an_invalid_file_gets_the_same_message(daemon, mistake):
    path, _ = daemon
    path.write_text(f"{path.read_text()}{mistake}\n")
    messages = []
    for read in (load, running_config.load):
        with pytest.raises(ConfigError) as error:
            read(path)
        messages.append(str(error.value))
    assert messages[0] == messages[1]
