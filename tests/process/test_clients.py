"""Clients that exit at a bad moment: between MOUNT and MRESULT, or while they wait."""

import errno
import os
import signal
import subprocess
import sys
from typing import Final

import pytest

from libo2cb.client.join import GroupJoin
from libo2cb.sandbox.homes import NodeSettings
from libo2cb.tools.mount import EXIT_INTERRUPTED, PAUSE
from tests.process.conftest import Up
from tests.process.lab import OCFS2, TRUSTED, Lab, Node, Tool, Volume

pytestmark = pytest.mark.process

PAUSED: Final = {PAUSE: "after-status"}


def left(node: Node, volume: Volume) -> None:
    """Wait until the group has been left, and nothing remains of it."""
    node.until_ocfs2("the group is left", lambda r: not r.groups and r.live_regions == 0)
    assert node.links(volume) == []
    assert not node.mounts.mounts()


def paused_mount(lab: Lab) -> tuple[Node, Volume, Tool]:
    """A mount that has its answer and has not called mount(2)."""
    node, volume = lab["n1"], lab.volume("vm")
    mount = node.begin_mount(volume, "/vm", PAUSED)
    mount.stopped()
    node.event(OCFS2, "mount_answered", fs=volume.uuid, code=0)
    return node, volume, mount


def test_group_is_left_when_the_client_dies_before_mounting(up: Up) -> None:
    lab = up(1)
    n1, vm, mount = paused_mount(lab)
    assert n1.links(vm) == ["n1"]
    os.killpg(mount.process.pid, signal.SIGKILL)
    n1.event(OCFS2, "client_lost", fs=vm.uuid)
    left(n1, vm)


def test_group_is_kept_when_the_client_dies_between_mount_and_result(up: Up) -> None:
    lab = up(1)
    n1, vm, mount = paused_mount(lab)
    # Enter the mount in its place: a test cannot catch the client between mount(2) and MRESULT from outside.
    n1.mounts.enter(str(vm.path), "/vm", vm.uuid)
    os.killpg(mount.process.pid, signal.SIGKILL)
    n1.event(OCFS2, "client_lost", fs=vm.uuid)
    group = n1.group(vm, mount_points=["/vm"], links=[1])
    assert [h.service for h in group.holders] in ([], ["ocfs2"])
    n1.umount("/vm")
    left(n1, vm)


def test_interrupt_after_the_reply_is_reported_to_the_daemon(up: Up) -> None:
    lab = up(1)
    n1, vm, mount = paused_mount(lab)
    os.killpg(mount.process.pid, signal.SIGINT)
    os.killpg(mount.process.pid, signal.SIGCONT)
    assert mount.wait() == EXIT_INTERRUPTED
    n1.event(OCFS2, "mount_result", fs=vm.uuid)
    assert not n1.lines(OCFS2, "client_lost")
    left(n1, vm)


@pytest.mark.long
def test_an_interrupt_of_a_waiting_mount_leaves_nothing(up: Up) -> None:
    """n2 is dead and not acknowledged, so a mount of its volume on n1 waits, and is interrupted."""
    lab = up(2, NodeSettings(fencing="manual"))
    n1, n2, vm = lab["n1"], lab["n2"], lab.volume("vm")
    n2.mount(vm, "/vm")
    lab.power_off("n2")
    mount = n1.begin_mount(vm, "/vm")
    n1.until_ocfs2("it waits", lambda r: any(j.number == 1 for g in r.groups for j in g.queue))
    assert not mount.ended()
    os.killpg(mount.process.pid, signal.SIGINT)
    assert mount.wait() == EXIT_INTERRUPTED
    assert "nothing is left behind" in mount.printed()
    n1.until_ocfs2("nobody waits", lambda r: not any(g.here or g.queue for g in r.groups))
    assert n1.links(vm) == []
    assert not n1.lines(OCFS2, "mount_answered", code=0)

    n1.fenced("n2")
    n1.mount(vm, "/vm")
    n1.group(vm, members=["n1"], links=[1])


INTERRUPTED: Final = """
import os, signal, socket, sys
from protocol.client import Mount, encode
name, uuid, device, number = sys.argv[1:]
signal.pthread_sigmask(signal.SIG_BLOCK, [int(number)])
os.kill(os.getpid(), int(number))
with socket.socket(socket.AF_UNIX) as daemon:
    daemon.connect(name)
    daemon.sendall(encode(Mount("ocfs2", uuid, "demo", device, "ocfs2")))
    print(daemon.recv(4096).decode())
"""


@pytest.mark.parametrize("driver", ["dlm", "links"])
def test_a_client_that_blocks_its_interrupt_is_refused(up: Up, driver: str) -> None:
    """Debian's mount.ocfs2 blocks signals while it waits. It would mount long after systemd had stopped its unit."""
    lab = up(1, NodeSettings(driver=driver))
    n1, vm = lab["n1"], lab.volume("vm")
    for number, code in ((signal.SIGTERM, errno.EINTR), (signal.SIGINT, errno.EINTR), (signal.SIGCHLD, 0)):
        command = (sys.executable, "-c", INTERRUPTED, n1.home.clients, vm.uuid, vm.path, str(number.value))
        assert subprocess.check_output(command, text=True, timeout=60).startswith(f"STATUS {code} ")
        n1.until_ocfs2("nothing is left", lambda r: not r.groups)
    n1.mount(vm, "/vm")


def test_direct_clients_can_join_after_a_failed_mount_and_beside_a_mount(up: Up) -> None:
    lab = up(1)
    n1, vm = lab["n1"], lab.volume("vm")

    def join(service: str) -> GroupJoin:
        return GroupJoin(vm.uuid, "demo", str(vm.path), service, socket_name=str(n1.home.clients), trusted_uids=TRUSTED)

    with join("ocfs2") as first:
        first.wait(timeout=60.0)
        assert not first.already
        first.complete(5)  # mount(2) has failed
    left(n1, vm)
    with join("ocfs2") as first:
        first.wait(timeout=60.0)
        n1.mounts.enter(str(vm.path), "/vm", vm.uuid)
        first.complete(0)
    with join("fsck.ocfs2") as second:
        second.wait(timeout=60.0)
        second.complete(0)
    n1.group(vm, mount_points=["/vm"], links=[1])
