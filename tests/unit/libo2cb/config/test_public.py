"""The copy of the configuration for other users. tests/process/test_private_log.py has such a user."""

import pytest

from libo2cb.config import parse, public

TEXT = """
[engine]
kind = "o2cb"
volume = "/srv/control"
[kernel]
driver = "dlm"
[cluster]
same_disks = [["naa.1", "naa.2"]]
[sockets]
clients = "@mine"
run = "/run/mine"
[fencing]
kind = "command"
command = ["/usr/local/sbin/power-off", "-P", "hush-7"]
"""


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.setattr(public, "DIRECTORY", tmp_path / "run")
    return public.DIRECTORY


def test_the_copy_has_all_but_the_fencing_and_belongs_to_one_file(tmp_path, directory):
    config = parse(TEXT)
    public.publish(config, tmp_path / "controld.toml")
    [copy] = directory.iterdir()
    assert (copy.stat().st_mode & 0o777, "hush" in copy.read_text()) == (0o644, False)
    found = public.load_public(tmp_path / "controld.toml")
    assert found.model_dump(exclude={"fencing"}) == config.model_dump(exclude={"fencing"})
    assert public.load_public(tmp_path / "other.toml").engine.kind == "corosync"


def test_the_copy_says_whether_the_write_cache_survives(tmp_path, monkeypatch):
    monkeypatch.setattr(public, "DIRECTORY", tmp_path)
    public.publish(parse('engine.kind = "corosync"\nkernel.driver = "dlm"\nfencing.cache_survives = true'), tmp_path)
    assert public.load_public(tmp_path).fencing.cache_survives
