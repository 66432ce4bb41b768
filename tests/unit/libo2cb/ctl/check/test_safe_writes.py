"""What check, status and ok-to-stop say of the module. tests/real/vm/test_safe_writes_gate.py has a real one."""

from dataclasses import replace

import pytest

from libo2cb import peer_check as messages
from libo2cb.config import parse
from libo2cb.ctl.check.safe_writes import check_safe_writes
from libo2cb.kernel import safe_writes
from libo2cb.status.verdict import exit_code, findings
from libo2cb.volumes import fstab, mount_wrapper
from tests.support.safe_writes import Kernels
from tests.unit import samples

OCFS2, GFS2, READ_ONLY = "/dev/a /srv/vm ocfs2 rw", "/dev/a /srv/vm gfs2 rw", "/dev/a /srv/vm ocfs2 ro"


@pytest.fixture
def machine(tmp_path, monkeypatch):
    monkeypatch.setattr(mount_wrapper, "is_installed", lambda: True)
    return Kernels(tmp_path, monkeypatch)


def config(key):
    line = key and f"kernel.safe_writes = {key}"
    return parse(f'engine.kind = "corosync"\nkernel.driver = "dlm"\n{line}')


def grades(key, line):
    return " ".join(it.grade for it in check_safe_writes(config(key), fstab.parse(line), ()))


@pytest.mark.parametrize(
    ("key", "line", "not_loaded", "before_a_reboot"),
    [
        ("true", OCFS2, "wrong", "fine wrong"),
        ("true", "", "wrong", "fine wrong"),
        ("", OCFS2, "wrong", "fine wrong"),
        ("", GFS2, "note", "fine note"),
        ("", READ_ONLY, "note", "fine note"),
        ("false", OCFS2, "note", "fine note"),
        ("false", GFS2, "", "fine note"),
    ],
)
def test_the_check_fails_where_the_module_is_needed(machine, key, line, not_loaded, before_a_reboot):
    assert grades(key, line) == not_loaded
    machine.load()
    assert (grades(key, line), messages.reboot_obstacles(config(key))) == ("fine", "")
    machine.install("6.1.0-10-amd64", built=False)
    assert grades(key, line) == before_a_reboot
    assert ("linux-headers-6.1.0-10-amd64" in messages.reboot_obstacles(config(key))) == (key == "true")


def test_status_asks_for_action_with_the_cause_and_the_remedy(machine):
    machine.load("N")
    found = findings(replace(samples.healthy(), module_obstacle=safe_writes.obstacle()))
    assert ([it.code for it in found], exit_code(found)) == (["safe_writes_missing"], 2)
    assert found[0].mentions("probes are switched off")
    assert found[0].mentions("safe_writes = false")
