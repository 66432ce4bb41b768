"""The other nodes of a lockspace, and which files each of them uses. No I/O.

B's daemon is down and cannot be asked. But B holds locks only on files that it has reported to A or has asked A for,
and its next daemon starts without any right. So A goes on with all other files (invariant 8). This does not hold for a
node in another partition: its daemon runs, and would assume the same of A.
"""

from collections.abc import Collection
from dataclasses import dataclass, field

from ocfs2_controld.plugins.plocks.outbox import Outbox
from ocfs2_controld.plugins.plocks.records import LocalRequest, Steps
from protocol.plocks import LockRecord, Verb


@dataclass(slots=True)
class FilesInUse:
    """The files on which another node may have locks or rights.

    Attributes:
        serial: of our WHICH.
        numbers: the files.
        reported: how many its answer has named so far.
        complete: there are no others.
        daemon_down: its daemon has ended since.
    """

    serial: int
    numbers: set[int] = field(default_factory=set)
    reported: int = 0
    complete: bool = False
    daemon_down: bool = False


class Peers:
    """The other nodes of one lockspace. Where a method takes `files`, those are the files that this node uses.

    Attributes:
        nodes: the nodes that may hold locks; None while this node is not known to be a member.
        asks: by node and serial, our outstanding ASKs, oldest first.
    """

    def __init__(self, fsid: int, out: Outbox) -> None:
        self.fsid = fsid
        self.nodes: tuple[int, ...] | None = None
        self.asks: dict[int, dict[int, LocalRequest]] = {}
        self._out = out
        self._uses: dict[int, FilesInUse] = {}
        self._unanswered: dict[int, int] = {}  # by node, the serial of its WHICH

    def set_members(self, nodes: tuple[int, ...] | None, files: Collection[int]) -> Steps:
        """Follow a change of the lockspace's members."""
        self.nodes = nodes
        self._uses = {node: uses for node, uses in self._uses.items() if node in (nodes or ())}
        for node in nodes or ():
            if node not in self._uses:
                self.query_files(node)
            yield from self._report_files(node, files)

    def query_files(self, node: int) -> None:
        """Ask a node which files it uses, unless that is known."""
        known = self._uses.get(node)
        if node in (self.nodes or ()) and (known is None or not known.complete):
            uses = self._uses[node] = FilesInUse(self._out.next_serial())
            self._out.add(LockRecord(Verb.WHICH, node, self.fsid, uses.serial))

    def daemon_ended(self, node: int) -> None:
        """Record that a node's daemon has left the channel, and that all its messages were received."""
        if node in self._uses:
            self._uses[node].daemon_down = True

    def forget_files(self, node: int) -> None:
        """Forget which files a node uses."""
        self._uses.pop(node, None)

    def is_exempt(self, node: int, number: int) -> bool:
        """Return whether a node need not be asked for a file: its daemon is down, and it does not use that file."""
        uses = self._uses.get(node)
        return uses is not None and uses.daemon_down and uses.complete and number not in uses.numbers

    def record_use(self, node: int, number: int) -> None:
        """Record that a node has asked for a file."""
        if node in self._uses:
            self._uses[node].numbers.add(number)

    def handle_record(self, node: int, record: LockRecord, files: Collection[int]) -> Steps:
        """Handle another node's WHICH, USES, USES_END or UNUSED, which tell who uses which files."""
        uses = self._uses.get(node)
        if record.verb == Verb.WHICH:
            self._unanswered[node] = record.serial
            yield from self._report_files(node, files)
            if uses is not None and not uses.complete and not record.wait:
                # Our own question may have arrived before that node knew the lockspace. `wait` marks the repeat.
                uses = self._uses[node] = FilesInUse(self._out.next_serial())
                self._out.add(LockRecord(Verb.WHICH, node, self.fsid, uses.serial, wait=True))
        elif uses is None:
            return
        elif record.verb == Verb.UNUSED:
            uses.numbers.discard(record.number)
        elif record.verb == Verb.USES and record.serial == uses.serial:
            uses.numbers.add(record.number)
            uses.reported += 1
        elif record.verb == Verb.USES_END and record.serial == uses.serial:
            uses.complete = uses.reported == record.value

    def _report_files(self, node: int, files: Collection[int]) -> Steps:
        """Tell a node that has sent WHICH which files this node uses.

        Only a member gets that answer: any other node would not learn of the files that we take later.
        """
        if node in self._unanswered and node in (self.nodes or ()):
            serial = self._unanswered.pop(node)
            for number in files:
                self._out.add(LockRecord(Verb.USES, node, self.fsid, serial, number))
                yield
            self._out.add(LockRecord(Verb.USES_END, node, self.fsid, serial, value=len(files)))
