"""One look at the units of a boot. tests/real/vm/test_mount_retry.py has the real systemd."""

import pytest

from libo2cb.status.schema import CrashLoop
from libo2cb.volumes import boot, fstab, pending, table
from libo2cb.volumes.retry import Attempt, Role, Watch
from tests.support.safe_writes import Kernels
from tests.unit import samples

MOUNT, SERVICE = "srv-vm.mount", "guests.service"
WATCHED = {MOUNT: Watch(), SERVICE: Watch(Role.DEPENDENT, frozenset({MOUNT}))}
OPTIONS = f"x-systemd.requires={fstab.CLUSTER_UNIT}"


class Boot:
    """Stands for systemd and the daemon, in a boot whose mount has failed, and with it a service."""

    def __init__(self):
        self.options = OPTIONS
        self.report = samples.ocfs2()
        self.states = dict.fromkeys(WATCHED, Attempt.FAILED)
        self.barred = {}
        self.started = []

    def attempts(self, units):
        return {unit: self.states[unit] for unit in units}

    def obstacles(self, units, _unusable):
        return {unit: why for unit, why in self.barred.items() if unit in units}

    def start(self, units):
        self.started += units


@pytest.fixture
def node(monkeypatch, tmp_path):
    node = Boot()
    for name in ("FILE", "WAITING", "LEFT_ALONE"):
        monkeypatch.setattr(pending, name, tmp_path / name)
    monkeypatch.delenv("NOTIFY_SOCKET", raising=False)
    monkeypatch.setattr(boot, "ask_daemon", lambda: node.report)
    monkeypatch.setattr(table, "read_table", lambda: fstab.parse(f"/dev/sdb /srv/vm ocfs2 {node.options}"))
    monkeypatch.setattr(table, "mounted", dict)
    monkeypatch.setattr(table, "device_of", str)
    return node


def test_a_failed_mount_is_started_again_and_then_its_service(node, capsys):
    watched = boot.look(node, WATCHED)
    assert node.started == [MOUNT]
    assert "trying again: /srv/vm\n" in capsys.readouterr().err
    assert [mount.mount_point for mount in pending.load()] == ["/srv/vm"]
    assert [service.unit for service in pending.load_services(pending.WAITING)] == [SERVICE]

    node.states[MOUNT] = Attempt.ACTIVE
    assert boot.look(node, watched) == {}
    assert node.started == [MOUNT, SERVICE]
    assert pending.load() == pending.load_services(pending.WAITING) == []


def test_a_mount_that_is_stopped_during_a_look_is_not_started(node):
    def stop_meanwhile(*_):
        node.states[MOUNT] = Attempt.ENDED
        return {}

    node.obstacles = stop_meanwhile
    boot.look(node, WATCHED)
    assert node.started == []


@pytest.mark.parametrize(
    ("report", "why"),
    [
        (None, "ocfs2_controld does not answer"),
        (
            samples.ocfs2(crash_loops=(CrashLoop(lockspace="F", device="/dev/sdb", crashes=3, ends_in=60),)),
            "it may have crashed the last boots",
        ),
        (samples.ocfs2(), "it is left alone for now, because it has been masked"),
    ],
)
def test_a_mount_that_is_held_shows_its_foremost_reason(node, report, why):
    node.report = report
    node.barred[MOUNT] = "it has been masked"
    assert boot.look(node, WATCHED).keys() == WATCHED.keys()
    assert not node.started
    (mount,) = pending.load()
    assert mount.why.startswith(why)


def test_a_mount_that_fstab_no_longer_wants_is_given_up_with_its_service(node):
    node.options += ",noauto"
    assert boot.look(node, WATCHED) == {}
    assert not node.started


def test_a_mount_that_keeps_crashing_the_node_is_given_up(node, capsys):
    node.options += ",errors=panic"
    node.report = samples.ocfs2(crash_loops=(CrashLoop(lockspace="F", device="/dev/sdb", crashes=3, ends_in=None),))
    assert boot.look(node, WATCHED) == {}
    assert not node.started
    assert "/srv/vm has crashed the last boots" in capsys.readouterr().err


def test_a_service_with_an_obstacle_is_left_alone(node):
    node.states[MOUNT] = Attempt.ACTIVE
    node.barred[SERVICE] = "it has been disabled"
    assert boot.look(node, WATCHED) == {}
    assert not node.started
    (service,) = pending.load_services(pending.LEFT_ALONE)
    assert (service.unit, service.obstacle) == (SERVICE, "it has been disabled")


def test_a_mount_that_needs_the_module_is_started_as_soon_as_that_works(node, tmp_path, monkeypatch):
    machine = Kernels(tmp_path, monkeypatch)
    machine.file("config", 'engine.kind = "corosync"\nkernel = { driver = "dlm", safe_writes = true }')
    monkeypatch.setenv("OCFS2_CONTROLD_CONFIG", str(tmp_path / "config"))
    watched = boot.look(node, WATCHED)
    assert (node.started, [it.why for it in pending.load()]) == ([], ["the module ocfs2_safe_writes does not work"])
    machine.load()
    boot.look(node, watched)
    assert node.started == [MOUNT]
