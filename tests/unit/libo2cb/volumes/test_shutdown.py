"""Whom a shutdown ends, with real processes on a tmpfs. tests/real/vm/test_own_reboot.py has volumes and systemd."""

import os
import signal
import subprocess
import sys
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from libo2cb.kernel.disks import block
from libo2cb.kernel.tasks.processes import program_name
from libo2cb.programs import Finished
from libo2cb.volumes import shutdown
from tests.support.waiting import until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to mount")


class Volume:
    def __init__(self, home, stack):
        self._home = home
        self._stack = stack
        self.run("mkdir vm; mount -t tmpfs none vm; cp /bin/sleep vm; cp /bin/sleep corosync-qdevice")
        stack.callback(self.run, "! mountpoint -q vm || umount vm")
        self.devices = {(home / "vm").stat().st_dev}

    def run(self, script):
        subprocess.run(("sh", "-ec", script), cwd=self._home, check=True)

    def start(self, script):
        process = self._stack.enter_context(subprocess.Popen(("sh", "-ec", script), cwd=self._home))
        self._stack.callback(process.kill)
        until("it sleeps", lambda: program_name(process.pid) in {"sleep", "corosync-qdevic"})
        return process


@pytest.fixture
def volume(tmp_path):
    with ExitStack() as stack:
        yield Volume(tmp_path, stack)


@pytest.mark.parametrize("use", ["cd vm; exec sleep 1h", "exec sleep 1h >vm/file", "exec vm/sleep 1h"])
def test_the_user_of_a_file_is_ended_and_logged(volume, use, capsys):
    user = volume.start(use)
    other = volume.start("exec sleep 1h")
    assert shutdown.end_users(volume.devices)
    assert (user.wait(), other.poll()) == (-signal.SIGTERM, None)
    assert f"sending SIGTERM to sleep (pid {user.pid}), which uses /" in capsys.readouterr().err


def test_a_process_that_only_has_a_socket_there_is_ended(volume):
    bind = "import os, socket; s = socket.socket(socket.AF_UNIX); s.bind('{}'); s.set_inheritable(True)"
    script = f"exec {sys.executable} -c \"{bind}; os.execlp('sleep', 'sleep', '1h')\""
    user, other = (volume.start(script.format(path)) for path in ("vm/socket", "socket"))
    assert shutdown.end_users(volume.devices)
    assert (user.wait(), other.poll()) == (-signal.SIGTERM, None)


def test_one_that_ignores_sigterm_is_killed(volume):
    user = volume.start("trap '' TERM; cd vm; exec sleep 1h")
    assert shutdown.end_users(volume.devices, 0)
    assert user.wait() == -signal.SIGKILL


def test_a_daemon_is_spared(volume):
    volume.start("exec ./corosync-qdevice 1h >vm/log")
    assert not shutdown.end_users(volume.devices)


@pytest.mark.parametrize("state", ["running", "degraded", "starting", ""])
def test_nothing_is_ended_outside_a_shutdown(volume, monkeypatch, state):
    user = volume.start("cd vm; exec sleep 1h")
    monkeypatch.setattr(shutdown, "run_program", lambda _: Finished(1, f"{state}\n", ""))
    monkeypatch.setattr(shutdown, "cluster_volumes", lambda _: volume.devices)
    assert (shutdown.main(), user.poll()) == (1, None)


@pytest.mark.parametrize(("stack", "is_ours"), [("pcmk", True), ("o2cb", False)])
def test_a_volume_that_only_sysfs_shows_counts_if_it_has_our_stack(tmp_path, monkeypatch, stack, is_ours):
    for directory in ("ocfs2/sdzz", "ocfs2/cluster_stack", "block/sdzz"):
        (tmp_path / directory).mkdir(parents=True)
    (tmp_path / "block/sdzz/dev").write_text("8:16\n")
    monkeypatch.setattr(shutdown, "_OCFS2", tmp_path / "ocfs2")
    monkeypatch.setattr(block, "BY_NAME", tmp_path / "block")
    monkeypatch.setattr(shutdown, "read_superblock", {"/dev/sdzz": SimpleNamespace(stack=stack)}.get)
    assert (os.makedev(8, 16) in shutdown.cluster_volumes("")) == is_ours
