"""Applications that depend on POSIX locks: CTDB's ping_pong, and QEMU. The tests share two guests."""

import json
import re
import shlex
from itertools import count

import pytest

from tests.real.vm.lab import ping_pong
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.qemu import QEMU
from tests.real.vm.lab.stock import Rig, stock

pytestmark = pytest.mark.apart

IMAGE = "/mnt/0/vm.qcow2"
LOCKED = re.compile(r'Failed to get .*"write" lock')
_NAMES = count()


@pytest.fixture(scope="module")
def cluster():
    try:
        with stock(Rig(megabytes=128, slots=2)) as cluster:
            cluster.mount_all()
            yield cluster
    except Unavailable as why:
        pytest.skip(str(why))


def test_ping_pong_loses_no_update_through_mmap(cluster):
    """test_plocks.py runs it with read and write."""
    ping_pong.check_coherence(cluster, "-rwm")


class Vm:
    """A QEMU in a guest, with IMAGE as its disk. Its processor only halts, since it would be emulated twice."""

    def __init__(self, cluster, node, *options):
        name = f"qemu{next(_NAMES)}"
        self.cluster, self.node, self.pipe, self.answers = cluster, node, f"/run/{name}", 0
        command = (
            *(QEMU, "-accel", "tcg,tb-size=8", "-m", "2", "-nodefaults", "-display", "none", "-bios", "/run/halt"),
            *("-drive", f"file={IMAGE},if=none,id=disk,cache=none", "-device", "virtio-blk-pci,drive=disk"),
            *("-qmp", "stdio", *options),
        )
        cluster.run(node, f"mkfifo {self.pipe}; head -c 65536 /dev/zero | tr '\\0' '\\364' >/run/halt").check()
        self.output = cluster.begin(node, shlex.join(("sh", "-c", f"exec {shlex.join(command)} <>{self.pipe}")), name)

    def ask(self, command, **arguments):
        requests = [{"execute": command, "arguments": arguments}]
        if not self.answers:
            requests.insert(0, {"execute": "qmp_capabilities"})
        self.answers += len(requests)
        self.cluster.run(self.node, f"echo {shlex.quote(' '.join(map(json.dumps, requests)))} >{self.pipe}").check()

        def replies():
            lines = self.output.read_text().split("\n")[:-1]
            assert not any(line.startswith(QEMU) for line in lines), lines
            return [json.loads(line) for line in lines if line.startswith(('{"return"', '{"error"'))][
                self.answers - 1 :
            ]

        (reply,) = self.cluster.until(f"QEMU on n{self.node} answers {command}", replies)
        return reply["return"]

    def write(self, pattern, offset):
        for command in (f"write -P {pattern} {offset} 64k", "flush"):
            self.ask("human-monitor-command", **{"command-line": f'qemu-io disk "{command}"'})


def qemu_io(cluster, node, image, *commands):
    return cluster.run(node, shlex.join(("qemu-io", "-t", "none", *(f"-c{each}" for each in commands), image)))


def test_a_reflink_clone_of_an_image_is_changed_on_another_node(cluster):
    base, clone = "/mnt/0/base.qcow2", "/mnt/0/clone.qcow2"
    cluster.run(1, f"qemu-img create -f qcow2 {base} 16M").check()
    qemu_io(cluster, 1, base, "write -P 1 0 128k").check()
    cluster.run(1, f"cp --reflink=always {base} {clone}").check()
    qemu_io(cluster, 2, clone, "write -P 2 0 64k", "read -P 2 0 64k", "read -P 1 64k 64k").check()
    qemu_io(cluster, 1, base, "read -P 1 0 128k").check()


def test_an_image_stays_locked_through_a_live_migration_until_its_holder_is_fenced(cluster):
    cluster.run(1, f"qemu-img create -f qcow2 {IMAGE} 16M").check()
    source = Vm(cluster, 1)
    source.write(1, "0")
    assert LOCKED.search(qemu_io(cluster, 2, IMAGE, "write 0 64k").out)

    target = Vm(cluster, 2, "-incoming", "tcp:10.9.0.2:4444")
    assert target.ask("query-status")["status"] == "inmigrate"
    source.ask("migrate", uri="tcp:10.9.0.2:4444")
    cluster.until("the VM runs on n2", lambda: target.ask("query-status")["running"])
    source.ask("quit")
    target.write(2, "64k")
    assert LOCKED.search(qemu_io(cluster, 1, IMAGE, "write 0 64k").out)

    cluster.power_off(2)
    cluster.replayed(2)
    qemu_io(cluster, 1, IMAGE, "read -P 1 0 64k", "read -P 2 64k 64k", "write -P 3 128k 64k").check()
    cluster.run(1, f"qemu-img check {IMAGE}").check()
