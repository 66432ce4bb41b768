"""A command can tell whether the running daemon has read the same configuration."""

import json
import os
from contextlib import ExitStack

import pytest

from libo2cb.config import load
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
    with ExitStack() as running, running_config.published(load(path), DAEMON):
        running.enter_context(PidFile.take(tmp_path / f"{DAEMON}.pid"))
        yield path, running


def test_the_same_file_has_no_differences(daemon):
    assert running_config.differences(load(daemon[0]), DAEMON, os.getpid()) == []


def test_the_note_has_the_values_that_older_commands_compare(daemon):
    path, _ = daemon
    tables = load(path).model_dump(mode="json")
    values = json.loads(path.with_name(f"{DAEMON}.config").read_text())["values"]
    assert values == {f"{table}.{key}": value for table, keys in tables.items() for key, value in keys.items()}
