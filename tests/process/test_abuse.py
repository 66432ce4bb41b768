"""Many concurrent clients and misbehaving clients against the real daemon. They delay nobody else."""

import errno
import resource
import socket
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

import pytest

from protocol import client, lists
from protocol.framing import RECORD
from tests.process.conftest import Up
from tests.process.lab import CLUSTER, OCFS2, Lab, Node, Volume, until
from tests.support.waiting import DEADLINE

pytestmark = pytest.mark.process

CROWD: Final = 500
MOST: Final = 1000
"""The default limit on connections of one uid."""
MEGABYTES: Final = 48
"""How much the daemon may grow in these tests, which is far less than a leak for each record would cause."""


class Peer:
    """A client on a raw socket."""

    def __init__(self, node: Node) -> None:
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.settimeout(DEADLINE)
        self.socket.connect(str(node.home.clients))

    def send(self, *words: client.ClientMessage) -> None:
        """Send messages."""
        self.socket.sendall(b"".join(map(client.encode, words)))

    def receive(self) -> client.ClientMessage | None:
        """The next message; None at the end."""
        data = b""
        while len(data) < RECORD:
            part = self.socket.recv(RECORD - len(data))
            if not part:
                assert not data, "half a record"
                return None
            data += part
        return client.parse(data.partition(b"\0")[0])

    def code(self) -> int:
        """The code of the STATUS that comes next."""
        answer = self.receive()
        assert isinstance(answer, client.Status), answer
        assert answer.text
        return answer.code

    def items(self, asked: client.ClientMessage) -> tuple[str, ...]:
        """The items of a list, read as upstream's library reads it."""
        self.send(asked)
        reader = lists.ListReader()
        while True:
            answer = self.receive()
            assert answer is not None
            if (found := reader.feed(answer)) is not None:
                return found

    def served(self) -> None:
        """Send a request, and check that it is answered."""
        assert self.items(client.ListClusters()) == (CLUSTER,)


@contextmanager
def crowd(node: Node, size: int) -> Iterator[list[Peer]]:
    """This many concurrent clients."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, size + 512)), hard))
    with ExitStack() as stack:
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        peers = []
        for _ in range(size):
            peers.append(Peer(node))
            stack.callback(peers[-1].socket.close)
        yield peers


def mount(volume: Volume, service: str = "ocfs2") -> client.Mount:
    return client.Mount("ocfs2", volume.uuid, CLUSTER, str(volume.path), service)


def result(volume: Volume, code: int, service: str = "ocfs2") -> client.MountResult:
    return client.MountResult("ocfs2", volume.uuid, code, service)


def empty(node: Node) -> None:
    """Wait until no group is left."""
    node.until_ocfs2("all is left", lambda r: not r.groups and r.live_regions == 0)


def resident(node: Node) -> int:
    """The daemon's resident memory, in bytes."""
    pages = Path(f"/proc/{node.process(OCFS2).pid}/statm").read_text().split()[1]
    return int(pages) * resource.getpagesize()


@pytest.mark.long
def test_500_concurrent_clients_are_served_on_one_filesystem_and_on_100(up: Up) -> None:
    lab: Lab = up(1)
    n1, one, many = lab["n1"], lab.volume("one"), [lab.volume(f"v{i}") for i in range(100)]
    before = resident(n1)
    bystander = Peer(n1)
    with crowd(n1, CROWD) as peers:
        for volumes in ([one], many):
            asked = [volumes[i % len(volumes)] for i in range(CROWD)]
            for peer, volume in zip(peers, asked, strict=True):
                peer.send(mount(volume))
            bystander.served()
            codes = [peer.code() for peer in peers]
            assert Counter(codes) == {0: len(volumes), errno.EBUSY: CROWD - len(volumes)}
            winners = [(p, v) for p, v, code in zip(peers, asked, codes, strict=True) if code == 0]
            assert {v.uuid for _, v in winners} == {v.uuid for v in volumes}, "one for each filesystem"
            for peer, volume in winners:
                peer.send(result(volume, errno.ENODEV))
            bystander.served()
            assert {peer.code() for peer, _ in winners} == {0}
            empty(n1)
    bystander.served()
    bystander.socket.close()
    assert resident(n1) - before < MEGABYTES << 20


GARBAGE: Final[Sequence[bytes]] = (
    b"",
    b" MOUNT",
    b"mount ocfs2",
    b"STATUS 0 OK",
    b"MOUNT ocfs2",
    b"MOUNT ocfs2 " + b"F" * 200,
    b"MRESULT ocfs2 x 99999999999999999999 ocfs2",
    b"LISTCLUSTERS ",
    b"UNMOUNT ocfs2 x y",
    bytes(range(1, 256)),
)


def test_misbehaving_clients_are_answered_counted_and_delay_nobody(up: Up) -> None:
    lab: Lab = up(1)
    n1, volume = lab["n1"], lab.volume("vm")
    before = resident(n1)
    bystander = Peer(n1)
    with crowd(n1, MOST) as peers:  # with the bystander, one too many
        assert peers[-1].code() == errno.EMFILE
        assert peers[-1].receive() is None
        halves, wordy, floods = peers[:300], peers[300:310], peers[310:320]
        for i, peer in enumerate(halves):
            peer.socket.sendall(b"M" * (1 + i % (RECORD - 1)))
        for flood in floods:
            # It sends without reading, and the daemon must stop reading it before its own memory fills.
            flood.socket.setblocking(False)
            with suppress(BlockingIOError):
                while True:
                    flood.socket.sendall(client.encode(client.Report()) * 64)
        for peer in wordy:
            for text in GARBAGE:
                peer.socket.sendall(text.ljust(RECORD, b"\0"))
                assert peer.code() > 0
            peer.served()
        bystander.served()
        bystander.send(mount(volume, "hand"))
        assert bystander.code() == 0
        bystander.send(result(volume, 0, "hand"))
        assert bystander.code() == 0
        assert bystander.items(client.ListFs("ocfs2", CLUSTER)) == (volume.uuid,)
        assert bystander.items(client.ListMounts("ocfs2", volume.uuid)) == ("hand",)
    bystander.send(client.Unmount("ocfs2", volume.uuid, "hand"))
    assert bystander.code() == 0
    dump = "".join(bystander.items(client.Dump()))
    assert dump.endswith("\n")
    assert all(line.startswith("20") for line in dump.splitlines()), (
        "each line should be complete and start with its time"
    )
    bystander.socket.close()
    empty(n1)
    report = n1.until_ocfs2("halves are counted", lambda r: r.violations.get("half_record", 0) >= len(halves))
    assert report.violations["too_many_connections"] >= 1
    assert report.violations["protocol"] >= len(wordy) * (len(GARBAGE) - 1)
    screen = n1.tool("hb_ctl", "-I")
    assert screen.wait() == 0
    reported = next(
        line
        for line in screen.printed().splitlines()
        if line.startswith("protocol violations seen by ocfs2_controld: ")
    )
    for kind in ("half_record", "too_many_connections", "protocol"):
        assert f"{kind} {report.violations[kind]}" in reported
    assert resident(n1) - before < MEGABYTES << 20


def test_client_closing_at_any_point_leaves_nothing_behind(up: Up) -> None:
    lab: Lab = up(1)
    n1, volume = lab["n1"], lab.volume("vm")
    bystander = Peer(n1)

    def mounting(peer: Peer) -> None:
        """Its MOUNT is answered as soon as the previous client's group has been left."""

        def reported() -> bool:
            peer.send(mount(volume))
            code = peer.code()
            assert code in {0, errno.EBUSY}
            return code == 0

        until("the mount is answered", reported)

    def ends(place: int, peer: Peer) -> None:
        record = client.encode(mount(volume))
        match place:
            case 0:
                pass
            case 1 | 2 | 3:
                peer.socket.sendall(record[: (1, 128, RECORD - 1)[place - 1]])
            case 4:
                peer.send(mount(volume))
            case 5:
                mounting(peer)
            case 6:
                mounting(peer)
                peer.socket.sendall(client.encode(result(volume, 0))[:100])
            case 7:
                mounting(peer)
                peer.send(result(volume, errno.ENODEV))
            case 8:
                mounting(peer)
                peer.send(result(volume, errno.ENODEV))
                assert peer.code() == 0
            case 9:
                peer.send(client.Unmount("ocfs2", volume.uuid, "ocfs2"))
            case 10:
                peer.send(client.Report())
            case 11:
                peer.send(client.Dump())
                peer.socket.recv(100)
            case 12:
                peer.send(mount(volume), result(volume, 0), client.Unmount("ocfs2", volume.uuid, "ocfs2"))
            case 13:
                peer.socket.shutdown(socket.SHUT_WR)
                assert peer.receive() is None
            case _:
                mounting(peer)
                peer.socket.shutdown(socket.SHUT_RD)
                peer.send(result(volume, errno.ENODEV))

    for place in range(15):
        peer = Peer(n1)
        ends(place, peer)
        peer.socket.close()
        bystander.served()
    empty(n1)
    bystander.socket.close()
    n1.mount(volume, "/vm")
    n1.umount("/vm")
    empty(n1)
