"""The real o2cb_controld on the sandbox's fs/dlm. The test plays ocfs2_controld, and a program with a lockspace."""

import errno
import os
import signal
import socket
import threading
from collections.abc import Iterator

import pytest

from libo2cb.config import load
from libo2cb.errors import KernelRefusal
from libo2cb.kernel.dlm.lockspaces import DlmLockspaces
from libo2cb.kernel.dlm.nodes import DlmNodes
from libo2cb.kernel.dlm.port import Running, Waits
from libo2cb.kernel.locks import LockDirectory
from libo2cb.sandbox.homes import NodeSettings
from libo2cb.sandbox.kernel.dlm import programs
from libo2cb.sandbox.kernel.dlm.fs import SandboxDlm
from protocol import framing, ordering
from protocol.identity import Life, NodeIdentity, Ring
from protocol.ordering import Forget, Forgotten, Locked, LockIn, Queued, Unlocked
from tests.process.lab import O2CB, Lab, Node, until
from tests.support.kernel_journal import read_journal
from tests.support.records import Received, RecordReceiver

pytestmark = pytest.mark.process
F = "F" * 32
NOBODY_THERE = os.strerror(errno.EUNATCH)


class Ocfs2:
    """The client end of the ordering socket."""

    def __init__(self, node: Node) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(load(node.home.config).sockets.ordering)
        self.sock.setblocking(False)
        self.receiver = RecordReceiver(self.sock)

    def send(self, message: ordering.OrderingMessage) -> None:
        self.sock.sendall(ordering.encode(message))

    def receive(self) -> tuple[ordering.OrderingMessage, Received]:
        got = until("an answer", self.receiver.next)
        (text,) = framing.Decoder().feed(got.record)
        return ordering.parse(text), got

    def receive_one_of(self, *kinds: type) -> tuple[ordering.OrderingMessage, Received]:
        """The next message of one of these types."""
        while not isinstance((received := self.receive())[0], kinds):
            pass
        return received

    def close(self) -> None:
        self.receiver.close()
        self.sock.close()


class Dlm:
    """Node n1 of a two-node cluster, with fs/dlm. On n2 only the engine runs."""

    def __init__(self, lab: Lab) -> None:
        self.lab, self.n1 = lab, lab["n1"]
        self.fs = SandboxDlm(self.n1.home.root)
        self.nodes = DlmNodes(self.fs)
        self.start()
        self.spaces = DlmLockspaces(self.fs)

    def start(self) -> None:
        self.n1.start(O2CB)
        until("o2cb_controld is ready", lambda: (report := self.n1.o2cb()) is not None and report.ready)

    def entries(self) -> dict[int, str]:
        return {node.number: node.addresses[0] for node in self.nodes.nodes() if node.complete}

    def join(self, lockspace: str, *numbers: int) -> None:
        """A program on n1 creates a lockspace, and the test starts it with these nodes."""
        program = threading.Thread(target=programs.join, args=(self.n1.home.root, lockspace), daemon=True)
        program.start()
        until("a join", lambda: any(s.waits is Waits.JOIN for s in self.spaces.lockspaces()))
        self.spaces.identify(lockspace)
        for number in numbers:
            self.spaces.link(lockspace, number)
        self.spaces.start(lockspace)
        self.spaces.answer(lockspace)
        program.join()

    def leave(self, lockspace: str) -> None:
        program = threading.Thread(target=programs.leave, args=(self.n1.home.root, lockspace), daemon=True)
        program.start()
        until("a leave", lambda: any(s.waits is Waits.LEAVE for s in self.spaces.lockspaces()))
        self.spaces.stop(lockspace)
        for number in next(s.links for s in self.spaces.lockspaces() if s.name == lockspace):
            self.spaces.unlink(lockspace, number)
        self.spaces.answer(lockspace)
        program.join()

    def calls(self) -> list[str]:
        """The changes to comms, in order."""
        entries = read_journal(self.n1.home.root / "log" / "dlm.jsonl")
        return [
            f"{e['call']} {e['path'].rpartition('/')[2]}"
            for e in entries
            if "/comms/" in e["path"] and e["call"] in {"mkdir", "rmdir"} and not e["errno"]
        ]

    def broken(self) -> list[str]:
        """The calls that a real kernel would have accepted, but that would have broken the cluster."""
        return [e["breaks"] for e in read_journal(self.n1.home.root / "log" / "dlm.jsonl") if "breaks" in e]


@pytest.fixture
def dlm() -> Iterator[Dlm]:
    with Lab.up(2, NodeSettings(driver="dlm"), daemons=False) as lab:
        it = Dlm(lab)
        try:
            yield it
        finally:
            it.spaces.close()
        assert it.broken() == []


def test_dead_members_entry_is_removed_before_the_start(dlm: Dlm) -> None:
    address = {n: f"127.0.0.{n}" for n in (1, 2)}
    assert set(dlm.entries()) == set(address)
    assert dlm.nodes.stack() == "cman"
    assert dlm.calls() == ["mkdir 1", "mkdir 2"]
    dlm.spaces.hold_monitor()
    dlm.join(F, 1, 2)
    ocfs2 = Ocfs2(dlm.n1)

    dlm.lab.power_off("n2")
    until("n2 has left", lambda: (r := dlm.n1.o2cb()) and any("removal of n2" in (n.queue or "") for n in r.nodes))
    life = Life(2, "its-first-boot")
    ocfs2.send(Forget(life, F))
    assert 2 in dlm.entries(), "F still runs with this node"

    dlm.spaces.stop(F)
    dlm.spaces.unlink(F, 2)
    ocfs2.send(Unlocked(2))
    assert ocfs2.receive_one_of(Forgotten)[0] == Forgotten(life, F)
    assert 2 not in dlm.entries()
    dlm.spaces.start(F)

    # It returns at the same address, and is requested by a client that has seen a newer ring.
    dlm.lab.power_on("n2", daemons=False)
    until("n2's entry is created", lambda: 2 in dlm.entries())
    until("the daemon knows that", lambda: (r := dlm.n1.o2cb()) and all(n.tree == "ok" for n in r.nodes))
    report = dlm.n1.o2cb()
    assert report is not None
    n2 = next(n for n in report.nodes if n.number == 2)
    assert n2.name == "n2"
    identity = NodeIdentity(2, n2.address, n2.port, "n2")
    assert report.engine.ring is not None
    representative, sequence = map(int, report.engine.ring.split("."))
    ocfs2.send(LockIn(1, identity, Ring(sequence + 1, representative)))
    queued = ocfs2.receive_one_of(Queued, Locked)[0]
    assert isinstance(queued, Queued)
    assert f"ring {representative}.{sequence + 1}" in queued.reason
    ocfs2.send(LockIn(2, identity, Ring(sequence, representative)))
    output, got = ocfs2.receive_one_of(Queued, Locked)
    assert output == Locked(2)
    assert got.descriptor is not None
    got.descriptor.close()
    ocfs2.close()


def test_restart_recreates_all_entries_except_linked_ones(dlm: Dlm) -> None:
    dlm.spaces.hold_monitor()
    dlm.join(F, 1, 2)
    dlm.n1.kill(O2CB)
    before = dlm.calls()
    dlm.start()
    report = dlm.n1.o2cb()
    assert report is not None
    assert [(n.name, n.tree, n.queue, n.links) for n in report.nodes] == [
        ("n1", "ok", None, (F,)),
        ("n2", "ok", None, (F,)),
    ]
    assert dlm.calls() == before, "F still runs with this node"

    # n2 wants another lockspace, too: its entry is good, since it is linked.
    ocfs2 = Ocfs2(dlm.n1)
    identity = NodeIdentity(2, report.nodes[1].address, report.nodes[1].port, "n2")
    ocfs2.send(LockIn(1, identity, Ring(0, 0)))
    output, got = ocfs2.receive_one_of(Locked)
    assert output == Locked(1)
    dlm.spaces.stop(F)
    dlm.spaces.unlink(F, 2)
    dlm.spaces.start(F)
    assert dlm.calls() == before, "its lock is held"
    assert got.descriptor is not None
    got.descriptor.close()
    ocfs2.send(Unlocked(2))
    until("n2's entry is recreated", lambda: dlm.calls() == [*before, "rmdir 2", "mkdir 2"])
    ocfs2.close()


def test_the_local_entry_goes_last_and_never_under_a_lockspace(dlm: Dlm) -> None:
    dlm.spaces.hold_monitor()
    dlm.join(F, 1)
    dlm.n1.signal(O2CB, signal.SIGTERM)
    refused = until("the daemon refuses the signal", lambda: dlm.n1.lines(O2CB, "signal_refused") or None)
    assert f"lockspace {F} has member node 1" in refused[0]["cause"]
    dlm.leave(F)
    dlm.spaces.close_monitor()
    process = dlm.n1.process(O2CB)
    dlm.n1.signal(O2CB, signal.SIGTERM)
    until("the daemon exits", lambda: not process.alive())
    assert dlm.calls()[-2:] == ["rmdir 2", "rmdir 1"]


def test_a_successor_renews_an_outdated_local_entry_only_if_no_lockspace_can_use_it(dlm: Dlm) -> None:
    def address_after_a_restart() -> str:
        dlm.n1.kill(O2CB)
        dlm.n1.start(O2CB)
        dlm.n1.until_o2cb("it has read the kernel", lambda it: it.ready or any(node.queue for node in it.nodes))
        return until("there is a local entry", lambda: dlm.entries().get(1))

    old = dlm.entries()[1]
    dlm.spaces.hold_monitor()
    dlm.join(F, 1)
    dlm.lab.hub("readdress", node="n1", address="10.0.0.21")
    assert address_after_a_restart() == old
    dlm.leave(F)
    with LockDirectory(dlm.n1.home.run).hold_service():
        assert address_after_a_restart() == old
    dlm.spaces.close_monitor()
    assert address_after_a_restart() == "10.0.0.21"


def test_without_ocfs2_controld_a_mount_fails_at_once(dlm: Dlm) -> None:
    """Otherwise the kernel would take this node's entry as a sign of a daemon, and wait forever."""
    with pytest.raises(OSError, match=NOBODY_THERE):
        programs.join(dlm.n1.home.root, F)
    with pytest.raises(KernelRefusal):
        dlm.spaces.stop(F)
    assert all(s.running is Running.GONE for s in dlm.spaces.lockspaces())
