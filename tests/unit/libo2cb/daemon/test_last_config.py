"""A mistake in controld.toml keeps no daemon away while a volume needs it."""

import pytest

from libo2cb.config import ConfigError, public
from libo2cb.daemon import cli, running_stack
from libo2cb.errors import ConfigurationError

GOOD = '[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n[cluster]\nport = 7001\n'


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setattr(public, "DIRECTORY", tmp_path / "run")
    monkeypatch.setattr(running_stack, "users_of", lambda _: ["lockspace vm"])
    monkeypatch.setattr(running_stack, "conflict", lambda _: None)
    made = tmp_path / "controld.toml"
    made.write_text(GOOD)
    assert start(made) == 7001
    return made


def start(file):
    return cli.configure(cli.Options(file, None, debug=False)).cluster.port


@pytest.mark.parametrize("mistake", ["waiting = 3s", "[kernel]", "prot = 7002", None])
def test_under_a_mount_a_daemon_starts_with_the_last_good_text(file, capsys, mistake):
    if mistake is None:
        file.unlink()
    else:
        file.write_text(f"{GOOD}{mistake}\n")
    assert start(file) == 7001
    assert capsys.readouterr().err.startswith(str(file))
    file.write_text(GOOD.replace("7001", "7003"))
    assert start(file) == 7003


def test_without_a_mount_the_mistake_is_refused(file, monkeypatch):
    monkeypatch.setattr(running_stack, "users_of", lambda _: [])
    file.write_text("mistake")
    with pytest.raises(ConfigError):
        start(file)


def test_a_text_that_the_daemon_refuses_for_its_driver_is_not_kept(file, monkeypatch):
    monkeypatch.setattr(running_stack, "conflict", lambda _: ConfigurationError("kernel.driver"))
    file.write_text(GOOD.replace("7001", "7002"))
    start(file)
    file.write_text("mistake")
    assert start(file) == 7001


def test_the_copy_is_closed_to_other_users(file):
    [copy] = public.DIRECTORY.glob("*.toml")
    assert (copy.read_text(), copy.stat().st_mode & 0o777) == (file.read_text(), 0o600)
