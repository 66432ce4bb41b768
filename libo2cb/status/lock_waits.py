"""Finds out who waits for whom in the DLM's table of locks, which is LOCKSPACE_all in debugfs. Pure.

Each resource has a line "rsb", followed by a line "lkb" for each lock on it. A node lists its own locks, and those of
the other nodes only where it is the resource's master. Elsewhere a holder still shows when the master has last asked it
to give the lock up.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

FILESYSTEM, FLOCK, POSIX, LVM = "filesystem", "flock", "posix", "lvm"
"""The kinds of locks. Programs ask for all but the first."""
NEXT_RESOURCE: Final = b"\nrsb "

# The patterns are compiled at their first use, which most commands never get to.
_WAITS_OR_WAS_ASKED: Final = rb"\nlkb \S+ \S+ \S+ \S+ \S+ \S+ \S+ (?:[13] |2 [1-5] \S+ [1-5] )"
_OF_LVM_COMMANDS: Final = rb" str (?:VGLK|GLLK)\n"
_RESOURCE: Final = rb"\nrsb \S+ (\d{1,10}) (?:\S+ ){6}(?:str (.*)|hex((?: [0-9a-f]{2})+))"
_LOCK: Final = (
    rb"\nlkb \S+ (\d{1,10}) \S+ (\d{1,10}) \S+ \S+ ([0-9a-f]+) ([123]) (-?\d) (-?\d) (-?\d) \S+ \S+ \S+"
    rb" (\d{1,20}) (\d{1,20})"
)
_MASTER_COPY: Final = 0x10000
_CONFLICTS: Final = {1: {5}, 2: {3, 4, 5}, 3: {2, 4, 5}, 4: {2, 3, 4, 5}, 5: {1, 2, 3, 4, 5}}
"""For the modes CR, CW, PR, PW and EX, those that cannot be granted beside it."""
_OCFS2_INODES: Final = {b"M": FILESYSTEM, b"W": FILESYSTEM, b"D": FILESYSTEM, b"O": FILESYSTEM, b"F": FLOCK}
_OCFS2_OTHERS: Final = {
    b"S": "the superblock",
    b"R": "the renaming of directories",
    b"Q": "the quotas",
    b"Y": "the NFS export",
    b"P": "the search for deleted files",
    b"T": "the shared extents of cloned files",
}
_OCFS2_TRIM: Final = b"I"
"""One node trims the volume. The others wait for its result, however long that takes."""
_RESOURCE_GROUP: Final = "a resource group"
"""GFS2's fstrim keeps one locked until it has discarded all of it, and another node's fstrim follows from one to the
next. Only the node that waits can tell that from a writer which hangs, so only that node raises an alarm."""
_GFS2_INODES: Final = {2: FILESYSTEM, 6: FLOCK}
_GFS2_OTHERS: Final = {3: _RESOURCE_GROUP, 4: "the superblock", 8: "a quota"}
_GFS2_RENAME: Final = (1, 3)
_GFS2_TURNS: Final = {(1, 0): "the mounting", (1, 2): "the freezing"}
"""A mount waits for the end of another node's, and all nodes wait for the thaw of a frozen volume."""
_GFS2_JOURNAL: Final = 9
"""A mount waits while another node replays its journal."""
_LVM: Final = {b"VGLK": "the volume group", b"GLLK": "all volume groups"}


class LockWait(NamedTuple):
    """A wait for a lock. Nodes are given by their ids.

    Attributes:
        subject: what the lock protects, in words.
        inode: of the file or directory; None if the lock belongs to none.
        seconds: None if that is not known.
        waiter: None if it is another node that only the master knows. Also None with LVM, whose commands repeat their
            request instead of waiting in the DLM; `seconds` is then for how long the lock has been held.
        holders: empty if they are not known here.
        master: the node that knows them; None for a POSIX lock.
        pid: of the waiting process, if that runs on this node and is known for certain.
        program: its name.
        intended: it can last for any time on a healthy cluster, and so raises no alarm.
    """

    lockspace: str
    kind: str
    subject: str
    inode: int | None
    seconds: float | None
    waiter: int | None
    holders: tuple[int, ...]
    master: int | None
    pid: int | None = None
    program: str | None = None
    intended: bool = False

    def by(self, pid: int, program: str) -> "LockWait":
        """This wait with its process."""
        follows_a_trim = self.subject == _RESOURCE_GROUP and program == "fstrim"
        return self._replace(pid=pid, program=program, intended=self.intended or follows_a_trim)


class _Subject(NamedTuple):
    """What a resource's name says. With `takes_turns`, a node waits for another's whole job on purpose."""

    kind: str
    text: str
    inode: int | None = None
    takes_turns: bool = False


class _Lock(NamedTuple):
    """A line "lkb". It has been in its state for `seconds`, and was asked `asked_ago` to make way for `asked_for`."""

    node: int
    pid: int
    waits: bool
    mode: int
    wanted: int
    asked_for: int
    seconds: float
    asked_ago: float


class Table(NamedTuple):
    """One lockspace's table on the node `local`. `peers` are its other members."""

    lockspace: str
    local: int
    peers: tuple[int, ...]

    def waits(self, text: bytes, now: float) -> Iterator[LockWait]:
        """The waits in some whole resources, each beginning with NEXT_RESOURCE. `now` is the monotonic time."""
        # Hardly any of a volume's many resources matter, so only those are parsed.
        pattern, end = re.compile(_OF_LVM_COMMANDS if self.lockspace.startswith("lvm_") else _WAITS_OR_WAS_ASKED), 0
        while found := pattern.search(text, end):
            start = max(end, text.rfind(NEXT_RESOURCE, end, found.start()))
            following = text.find(NEXT_RESOURCE, found.start())
            end = len(text) if following < 0 else following
            yield from self._of_resource(text[start:end], now)

    def _of_resource(self, text: bytes, now: float) -> Iterator[LockWait]:
        head = re.match(_RESOURCE, text)
        if not head or not (subject := _subject(bytes.fromhex(head[3].decode()) if head[3] else head[2])):
            return
        master, locks = int(head[1]) or self.local, [self._lock(each, now) for each in re.findall(_LOCK, text)]
        base = LockWait(self.lockspace, subject.kind, subject.text, subject.inode, None, None, (), master)
        base = base._replace(intended=subject.takes_turns or subject.kind != FILESYSTEM)
        elsewhere = base._replace(intended=base.intended or subject.text == _RESOURCE_GROUP)
        if subject.kind == LVM:
            held = [lock for lock in locks if lock.mode in _CONFLICTS]
            if held or master != self.local:
                yield base._replace(seconds=max((it.seconds for it in held), default=None), holders=_nodes(held))
            return
        only_peer = self.peers[0] if len(self.peers) == 1 else None
        for lock in locks:
            if lock.waits:
                holders = _holders(lock, locks)
                if not holders and master != self.local and only_peer:
                    holders = (only_peer,)
                # The master keeps the pid of a node's first request, whoever converts the lock later.
                wait = base._replace(pid=lock.pid) if lock.node == self.local else elsewhere
                yield wait._replace(seconds=lock.seconds, waiter=lock.node, holders=holders)
            elif master != self.local and not base.intended and _has_not_yielded(lock):
                yield elsewhere._replace(seconds=lock.asked_ago, waiter=only_peer, holders=(self.local,))

    def _lock(self, fields: Sequence[bytes], now: float) -> _Lock:
        node, pid, flags, status, mode, wanted, asked_for, since, asked = fields
        owner = int(node) if int(flags, 16) & _MASTER_COPY else self.local
        ages = now - int(since) / 1e9, now - int(asked) / 1e9
        return _Lock(owner, int(pid), status != b"2", int(mode), int(wanted), int(asked_for), *ages)


def _has_not_yielded(lock: _Lock) -> bool:
    return lock.asked_ago < lock.seconds and lock.asked_for in _CONFLICTS.get(lock.mode, ())


def _holders(waiter: _Lock, locks: Sequence[_Lock]) -> tuple[int, ...]:
    """The nodes that keep a request waiting.

    One that waits itself is not the cause, even if its lock conflicts: GFS2 may be trying to hand that lock over. The
    request is then queued behind that node's, which waits for the other holders.
    """
    held = [lock for lock in locks if lock.mode in _CONFLICTS and lock is not waiter]
    causes = [lock for lock in held if not lock.waits] or held
    return _nodes([lock for lock in causes if waiter.wanted in _CONFLICTS[lock.mode]] or causes)


def _nodes(locks: Sequence[_Lock]) -> tuple[int, ...]:
    return tuple(sorted({lock.node for lock in locks}))


def _subject(name: bytes) -> _Subject | None:
    """None for an unknown lock, or one whose request keeps nobody waiting."""
    if found := re.fullmatch(rb"([A-Z])0{6}([0-9a-f]{16})[0-9a-f]{8}", name):
        if kind := _OCFS2_INODES.get(found[1]):
            return _of_inode(kind, int(found[2], 16))
        if found[1] == _OCFS2_TRIM:
            return _Subject(FILESYSTEM, "fstrim", takes_turns=True)
        return _Subject(FILESYSTEM, _OCFS2_OTHERS[found[1]]) if found[1] in _OCFS2_OTHERS else None
    if found := re.match(rb"(?s)N[0-9a-f]{16}\0(.{8})", name):  # a directory entry: the parent, then the file
        return _of_inode(FILESYSTEM, int.from_bytes(found[1]))
    if found := re.fullmatch(rb" {7}(\d) *([0-9a-f]{1,16})", name):
        return _of_glock(int(found[1]), int(found[2], 16))
    return _Subject(LVM, _LVM[name]) if name in _LVM else None


def _of_inode(kind: str, inode: int) -> _Subject:
    return _Subject(kind, f"inode {inode}", inode)


def _of_glock(type_: int, number: int) -> _Subject | None:
    """The subject of a lock of GFS2.

    Type 5 is left out: who deletes a file that is open elsewhere leaves such a request queued, and goes on. So are the
    locks of type 1 by which the nodes signal a withdraw and coordinate a recovery, for which status has other findings.
    """
    if type_ in _GFS2_INODES:
        return _of_inode(_GFS2_INODES[type_], number)
    if text := "a journal" if type_ == _GFS2_JOURNAL else _GFS2_TURNS.get((type_, number)):
        return _Subject(FILESYSTEM, text, takes_turns=True)
    if (type_, number) == _GFS2_RENAME:
        return _Subject(FILESYSTEM, "the renaming of files")
    return _Subject(FILESYSTEM, _GFS2_OTHERS[type_]) if type_ in _GFS2_OTHERS else None
