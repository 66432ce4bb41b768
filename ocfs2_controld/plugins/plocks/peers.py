"""The other nodes of a lockspace, and which files each uses. Pure.

B's daemon is away, and can be asked nothing. But B has locks only on files that it has told A of, or has asked A for.
Its next daemon starts without any right, and will ask. So A goes on with all other files (law 8). That is not so for a
node that is cut off: its daemon runs, and would think the same of A.
"""

from collections.abc import Collection
from dataclasses import dataclass, field

from ocfs2_controld.plugins.plocks.outbox import LockOutbox
from protocol.plocks import LockWord, Verb


@dataclass(slots=True)
class FilesInUse:
    """The files on which another node may have locks or rights.

    Attributes:
        serial: of our WHICH.
        numbers: the files.
        told: how many its answer has named so far.
        complete: there are no others.
        away: its daemon has ended since.
    """

    serial: int
    numbers: set[int] = field(default_factory=set)
    told: int = 0
    complete: bool = False
    away: bool = False


class LockPeers:
    """The other nodes of one lockspace.

    Attributes:
        nodes: those that may hold locks; None while this node is not known to be a member.
    """

    def __init__(self, fsid: int, out: LockOutbox) -> None:
        self.fsid = fsid
        self.nodes: tuple[int, ...] | None = None
        self._out = out
        self._uses: dict[int, FilesInUse] = {}
        self._curious: dict[int, int] = {}

    def change(self, nodes: tuple[int, ...] | None, files: Collection[int]) -> None:
        """The group has other members; these are the files that we use."""
        self.nodes = nodes
        self._uses = {node: uses for node, uses in self._uses.items() if node in (nodes or ())}
        for node in nodes or ():
            if node not in self._uses:
                self.inquire(node)
            self._tell(node, files)

    def inquire(self, node: int) -> None:
        """Ask a node which files it uses, unless we know."""
        known = self._uses.get(node)
        if node in (self.nodes or ()) and (known is None or not known.complete):
            uses = self._uses[node] = FilesInUse(self._out.serial())
            self._out.say(LockWord(Verb.WHICH, node, self.fsid, uses.serial))

    def ended(self, node: int) -> None:
        """A node's daemon has left the channel, and we have heard all that it said."""
        if node in self._uses:
            self._uses[node].away = True

    def doubt(self, node: int) -> None:
        """Forget what a node uses."""
        self._uses.pop(node, None)

    def spared(self, node: int, number: int) -> bool:
        """Whether a node need not be asked for a file."""
        uses = self._uses.get(node)
        return uses is not None and uses.away and uses.complete and number not in uses.numbers

    def wants(self, node: int, number: int) -> None:
        """A node asks for a file."""
        if node in self._uses:
            self._uses[node].numbers.add(number)

    def hear(self, node: int, word: LockWord, files: Collection[int]) -> None:
        """A word about files in use; these are ours."""
        uses = self._uses.get(node)
        if word.verb == Verb.WHICH:
            self._curious[node] = word.serial
            self._tell(node, files)
            if uses is not None and not uses.complete and not word.wait:
                # Our own question may have come before that node knew the lockspace. `wait`: this one is a repeat.
                uses = self._uses[node] = FilesInUse(self._out.serial())
                self._out.say(LockWord(Verb.WHICH, node, self.fsid, uses.serial, wait=True))
        elif uses is None:
            return
        elif word.verb == Verb.UNUSED:
            uses.numbers.discard(word.number)
        elif word.verb == Verb.USES and word.serial == uses.serial:
            uses.numbers.add(word.number)
            uses.told += 1
        elif word.verb == Verb.USES_END and word.serial == uses.serial:
            uses.complete = uses.told == word.value

    def _tell(self, node: int, files: Collection[int]) -> None:
        """Answer a WHICH, but only a member's: we would take more files without a word to anybody else."""
        if node in self._curious and node in (self.nodes or ()):
            serial = self._curious.pop(node)
            for number in files:
                self._out.say(LockWord(Verb.USES, node, self.fsid, serial, number))
            self._out.say(LockWord(Verb.USES_END, node, self.fsid, serial, value=len(files)))
