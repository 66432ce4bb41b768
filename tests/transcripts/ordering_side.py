"""The stand-ins for ocfs2_controld in transcripts about node locks and the queue."""

from typing import TYPE_CHECKING, Protocol

from libo2cb.engine.port import MembershipEvent
from o2cb_controld import events as ev
from protocol.identity import NodeIdentity
from protocol.ordering import Locked
from tests.transcripts.regeneration import TranscriptError

if TYPE_CHECKING:
    from tests.transcripts.ordering_node import OrderingNode


class Ocfs2Side(Protocol):
    """A stand-in for ocfs2_controld: a script, or its real controller."""

    def command(self, words: list[str]) -> None:
        """Run a command that begins with "ocfs2", given without that word."""

    def engine(self, event: MembershipEvent) -> None:
        """Receive an engine event that o2cb_controld also gets."""

    def readable(self) -> None:
        """Something was put into its socket."""

    def disconnected(self) -> None:
        """o2cb_controld is gone; what it had sent can still be read."""


class ScriptedOcfs2:
    """An ocfs2_controld that the transcript drives, restricted to its side of the protocol.

    ocfs2 connects
    ocfs2 asks lock n2[@ADDRESS]     the requests are numbered 1, 2, ... on each connection
    ocfs2 cancels REQUEST
    ocfs2 reads                      all that is in the socket; a lock that answers a request not wanted is closed
    ocfs2 links F/n2 | unlinks F/n2  makes the region with its first link, removes it with its last
    ocfs2 closes lock n2 [silently]  with the hint, or without
    ocfs2 service | ocfs2 no service holds the service lock, or not
    ocfs2 killed
    """

    def __init__(self, node: "OrderingNode") -> None:
        self.node = node
        self.wanted: dict[int, NodeIdentity] = {}
        self.held: dict[NodeIdentity, int] = {}
        self.request = 0

    def engine(self, event: MembershipEvent) -> None:
        """A script ignores engine events."""

    def readable(self) -> None:
        """A script reads only on command."""

    def disconnected(self) -> None:
        """Forget the wanted locks: on its next connection it requests all that it needs."""

    def command(self, words: list[str]) -> None:
        match words:
            case ["connects"]:
                self.node.connect()
                self.request, self.wanted = 0, {}
            case ["asks", "lock", node]:
                self._ask(self.node.identity(node))
            case ["cancels", request]:
                self.wanted.pop(int(request))
                self.node.feed(ev.LockCancelled(self.node.connection, int(request)))
            case ["reads"]:
                self._read()
            case ["links", link]:
                self._link(*link.split("/"))
            case ["unlinks", link]:
                self._unlink(*link.split("/"))
            case ["closes", "lock", node, *rest]:
                self._close(node, hint=not rest)
            case ["service"]:
                self._hold_service()
            case ["no", "service"]:
                self.node.kernel = self.node.kernel.close("service", False, "ocfs2")
            case ["killed"]:
                self._die()
            case _:
                raise TranscriptError(f"ocfs2 {words}")

    def _ask(self, identity: NodeIdentity) -> None:
        if not self.node.connected:
            raise TranscriptError("ocfs2 is not connected")
        self.request += 1
        self.wanted[self.request] = identity
        self.node.feed(ev.LockRequested(self.node.connection, self.request, identity))

    def _read(self) -> None:
        w = self.node
        while w.socket:
            message, number = w.socket.popleft()
            if number is None or not isinstance(message, Locked):
                continue
            identity = self.wanted.pop(message.request, None)
            if identity is None:
                w.kernel = w.kernel.close(str(number), False, "the socket")
                w.emit(f"ocfs2: lock {message.request} of {w.name(number)} is wanted no more, closes it")
                continue
            w.kernel = w.kernel.hand_over(str(number), "the socket", "ocfs2")
            self.held[identity] = self.held.get(identity, 0) + 1
            w.emit(f"ocfs2: holds the lock of {identity.name}")

    def _link(self, fs: str, name: str) -> None:
        w = self.node
        node = w.kernel.node(name)
        if node is None or not node.complete:
            raise AssertionError(f"invariant 2: {name} is not complete")
        if node.identity.key not in [identity.key for identity in self.held]:
            raise AssertionError(f"invariant 4: no lock is held for {node.identity}")
        if fs not in w.kernel.regions:
            w.kernel = w.kernel.create_region(fs)
        w.kernel = w.kernel.link(fs, node.name)

    def _unlink(self, fs: str, name: str) -> None:
        w = self.node
        w.kernel = w.kernel.unlink(fs, name)
        if not any(region == fs for region, _ in w.kernel.links):
            w.kernel = w.kernel.remove_region(fs)

    def _close(self, name: str, *, hint: bool) -> None:
        w = self.node
        if w.kernel.linked(name):
            raise TranscriptError(f"{name} is still linked")
        number = w.number(name)
        for identity in [i for i in self.held if i.number == number]:
            for _ in range(self.held.pop(identity)):
                w.kernel = w.kernel.close(str(number), False, "ocfs2")
        if hint and w.connected:
            w.feed(ev.HintUnlocked(w.connection, number))

    def _hold_service(self) -> None:
        held = self.node.kernel.flock("service", False, "ocfs2")
        self.node.emit(f"ocfs2: {'holds' if held else 'cannot hold'} the service lock")
        self.node.kernel = held or self.node.kernel

    def _die(self) -> None:
        w = self.node
        w.kernel = w.kernel.close_all("ocfs2").close_all("the socket")
        self.held, self.wanted = {}, {}
        w.socket.clear()
        w.hang_up()
