"""The classic driver's kernel calls: which nodes o2hb lists as live, and which entries that pins."""

import socket
import subprocess
import sys
from pathlib import Path

import pytest

from libo2cb.kernel.locks import LockDirectory
from libo2cb.kernel.node_tree import O2cbTree
from libo2cb.kernel.o2cb.disk_heartbeat import DiskHeartbeat
from libo2cb.kernel.o2cb.nodes import o2cb_add_node, o2cb_create_cluster
from libo2cb.kernel.tree import TreeKernel
from libo2cb.sandbox.kernel.mounts import SandboxMounts
from libo2cb.sandbox.kernel.tree import SandboxFs, boot
from o2cb_controld import actions as do
from o2cb_controld import events as ev
from o2cb_controld.runtime.kernel import KernelExecutor
from protocol.identity import NodeIdentity

F, G = "F" * 32, "A" * 32
CLASSIC = '[engine]\nkind = "corosync"\n[kernel]\ndriver = "classic"\n[sockets]\nrun = "{run}"\n'


class Lab:
    """A tree with three nodes, and an o2hb whose lists the test writes."""

    def __init__(self, home: Path) -> None:
        boot(home)
        self.kernel = TreeKernel(SandboxFs(home))
        self.debugfs = home / "debug"
        tree = O2cbTree(self.kernel, DiskHeartbeat(self.debugfs))
        self.executor = KernelExecutor(tree, SandboxMounts(home / "mounts"), LockDirectory(home / "run"))
        o2cb_create_cluster(self.kernel, "prod")
        for number in (1, 2, 12):
            identity = NodeIdentity(number, f"10.0.0.{number}", 7777, f"n{number}")
            o2cb_add_node(self.kernel, "prod", identity, number == 1)
        assert isinstance(self.executor.carry_out(do.ReadKernel("prod")), ev.KernelRead)

    def live(self, region: str, text: str | None) -> None:
        file = self.debugfs / "o2hb" / region / "livenodes"
        file.parent.mkdir(parents=True, exist_ok=True)
        if text is None:
            file.unlink()
        else:
            file.write_text(text)

    def pins(self, number: int) -> ev.ControllerEvent | None:
        return self.executor.carry_out(do.ListLinks(number, f"n{number}"))


@pytest.fixture
def lab(tmp_path: Path) -> Lab:
    return Lab(tmp_path)


def test_nothing_is_pinned_without_a_region(lab: Lab) -> None:
    assert lab.pins(2) == ev.LinksListed(2, ())


def test_node_is_pinned_by_the_regions_in_which_it_heartbeats(lab: Lab) -> None:
    for region, text in ((F, "1 2 \n"), (G, "1 12 \n")):
        lab.kernel.create_region("prod", region)
        lab.live(region, text)
    assert lab.pins(1) == ev.LinksListed(1, (G, F))
    assert lab.pins(2) == ev.LinksListed(2, (F,))
    assert lab.pins(12) == ev.LinksListed(12, (G,))
    lab.live(F, "1 \n")
    assert lab.pins(2) == ev.LinksListed(2, ())


@pytest.mark.parametrize("text", [None, "garbage\n", "1 \xff\n"])
def test_unreadable_region_pins_every_node_until_it_is_removed(lab: Lab, text: str | None) -> None:
    lab.kernel.create_region("prod", F)
    lab.live(F, "1 \n")
    lab.live(F, text)
    assert lab.pins(2) == ev.LinksListed(2, (F,), blind=True)
    lab.kernel.create_region("prod", G)
    lab.live(G, "1 2 \n")
    assert lab.pins(2) == ev.LinksListed(2, (G,))
    lab.kernel.remove_region("prod", F)
    lab.kernel.remove_region("prod", G)
    assert lab.pins(2) == ev.LinksListed(2, ())


def test_ocfs2_controld_exits_with_3_as_not_needed(tmp_path: Path) -> None:
    config = tmp_path / "c.toml"
    config.write_text(CLASSIC.format(run=tmp_path / "run"))
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        manager.settimeout(60)
        command = [sys.executable, "-m", "ocfs2_controld", "--config", str(config)]
        environment = {"NOTIFY_SOCKET": str(tmp_path / "notify"), "PATH": "/usr/bin:/bin"}
        done = subprocess.run(command, capture_output=True, text=True, check=False, env=environment, timeout=60)
        assert done.returncode == 3
        assert "not needed: kernel.driver is classic" in done.stderr
        assert manager.recv(4096).startswith(b"READY=1\nSTATUS=not needed")
    assert not (tmp_path / "run").exists(), "it should create no files"
