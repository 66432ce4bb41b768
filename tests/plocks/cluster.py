"""A model cluster with real lock managers. `moves` lists the possible events; `do` applies one and checks the locks.

The channel is weaker than corosync's: it only keeps the order between each pair of nodes, and a partition drops all
messages in flight. The group table is assumed correct: each node learns of a fence or a leave at its own time, and of a
join before the joiner's mount returns.
"""

from collections import Counter
from itertools import permutations

from libo2cb.engine.port import ChannelMember, ChannelMembers, Reason
from ocfs2_controld.plugins.plocks import lockspaces, messages, spans
from ocfs2_controld.plugins.plocks.file import TURN
from ocfs2_controld.plugins.plocks.held import REMOTE
from ocfs2_controld.plugins.plocks.manager import GRANTED, LockManager
from ocfs2_controld.plugins.plocks.records import CLOSE, LOCK
from ocfs2_controld.plugins.plocks.table import EntryKind, LockTable
from protocol.plocks import HEAD, LockRecord, Verb, decode, encode
from tests.plocks.kernel import ADDRESS, FIRST_OFD, FSID, PlockKernel, drain

KILL_POINTS = (0, 1, 2, 3)
"""Where a daemon is killed in a step: before the journal, after it, after its first reply, or before it sends.

The fast path sends before it replies, and 2 lies between these.
"""
SERIALS = int.from_bytes(b"SN") << 40
"""Marks a number as a serial, for the search."""
FAULTS = ("kill", "die", "cut", "engine", "leave", "signal", "ring", "close")


class OlderManager(LockManager):
    """To the other nodes, this is a daemon of a release without lanes."""

    def _open_lane(self, *_):
        return None


class LockNode:
    """A machine. `manager` is None while its daemon is down."""

    def __init__(self, cancels):
        self.kernel = PlockKernel(cancels)
        self.manager = None
        self.journal = []
        self.now = 0.0
        self.starts = 0
        self.view = ()
        self.informed = False
        self.on = True


class LockCluster:
    """A cluster with one volume.

    Args:
        programs: for each node its processes, each a text like "W0-1 u0 g2@1 c": kind, bytes, and after @ the file.
        outside: nodes that mount later.
        older: nodes with an OlderManager.
        before: the first calls, without faults or timers: a text like "1:W0 2.3:W1". After a dot is the process.
        skew: by node, how many seconds its time of day is ahead.
        ofd: the locks belong to open files, and not to processes.
        new_kernels: nodes whose kernel is known by its version to cancel a wait.
        faults: how often each of FAULTS may happen.
    """

    def __init__(self, *programs, outside=(), older=(), before="", skew=None, ofd=False, new_kernels=(), **faults):
        self.older, self.skew, self.new_kernels = older, skew or {}, new_kernels
        self.nodes = {n: LockNode(n in new_kernels or None) for n in range(1, len(programs) + 1)}
        self.todo = {
            (n, owner): text.split()
            for n in self.nodes
            for owner, text in enumerate(programs[n - 1], start=FIRST_OFD if ofd else 1)
        }
        self.members = set(self.nodes) - set(outside)
        self.queues = {pair: [] for pair in permutations(self.nodes, 2)}
        self.isolated = 0
        self.faults = Counter()
        for n in self.nodes:
            self.do(("start", n))
        self.rest()
        for who, _, call in (word.partition(":") for word in before.split()):
            n, owner = map(int, f"{who}.1".split(".")[:2])
            self.todo.setdefault((n, owner), []).insert(0, call)
            self.do(("call", n, owner))
            self.rest(but=("call", "join", "tick", "sweep"))
        self.faults.update(faults)

    def rest(self, but=("call", "join")):
        """Apply events until none is due, and return the number of messages delivered."""
        received = 0
        for _ in range(100_000):
            if (move := next((m for m in self.due() if m[0] not in but), None)) is None:
                return received
            received += move[0] == "receive"
            self.do(move)
        raise AssertionError("it never settles")

    def due(self):
        """Return the events that must happen eventually."""
        for (a, b), wire in self.queues.items():
            if wire:
                yield "receive", b, a
        for n, node in self.nodes.items():
            if not node.on:
                yield ("fence" if n in self.members else "boot"), n
            elif node.manager is None:
                yield "start", n
            else:
                ways = {"read": node.kernel.unread, "look": not node.informed, "connect": not node.view}
                ways |= {"tick": node.manager.turns, "join": n not in self.members and self._is_stable()}
                ways |= {"sweep": node.manager.lanes}
                yield from ((name, n) for name, possible in ways.items() if possible)
        for (n, owner), todo in self.todo.items():
            if todo and n in self.members and self.nodes[n].on and not self.nodes[n].kernel.busy(owner):
                yield "call", n, owner
        for n, node in self.nodes.items():
            yield from (("run", n, owner) for owner in sorted({key[0] for key in node.kernel.lagging}))
        if self.isolated:
            yield "heal", self.isolated

    def moves(self):
        """Return all events that can happen now, faults included."""
        due = list(self.due())
        if not due:
            self._check_final_state()
        more = [("kill", m[1], p, m) for m in due if m[0] in ("read", "receive", "start") for p in KILL_POINTS]
        for n, node in self.nodes.items() if self.faults.total() else ():
            kernel = node.kernel
            idle = not (kernel.calls or kernel.holds or kernel.read or any(not r[15] & CLOSE for r in kernel.unread))
            ways = {"kill": node.manager, "die": node.on, "cut": not self.isolated, "engine": node.view}
            ways["ring"] = node.view
            ways["leave"] = node.manager and n in self.members and idle
            more += [(name, n) for name, possible in ways.items() if possible]
            waiters = [owner for owner, call in kernel.calls.items() if call.kind in "RW" and not call.cancelled]
            kinds = (False, True) if kernel.cancels is None else (not kernel.cancels,)
            more += [("signal", n, owner, fatal) for owner in waiters for fatal in kinds]
            if n in self.new_kernels and node.manager and not kernel.unread:
                more += [("close", n, owner) for owner in waiters]
        return due + [move for move in more if self.faults[move[0]]]

    def do(self, move):
        name, n, *more = move
        if name in FAULTS:
            self.faults[name] = max(0, self.faults[name] - 1)
        getattr(self, f"_{name}")(n, self.nodes[n], *more)
        self._check()
        if self.nodes[n].manager:
            self._check_daemon(n)
            self._check_rights(n)

    def compact(self, n):
        node = self.nodes[n]
        if node.manager:
            replayed = LockTable()
            drain(replayed.replay(node.journal))
            node.journal = list(node.manager.table.snapshot())
            assert node.manager.needs_snapshot or _stored(replayed) == _stored(node.manager.table), "a wrong journal"
            drain(node.manager.table.renumber())
            node.manager.needs_snapshot = False

    # Processes.

    def _call(self, n, node, owner):
        text, _, number = self.todo[n, owner].pop(0).partition("@")
        start, _, end = (text[1:] or "0").partition("-")
        if call := node.kernel.call(text[0], owner, int(start), int(end or start), int(number or 0)):
            call.certain_conflicts = _conflicts(n, owner, call, self._held()) if call.kind == "g" else set()

    def _run(self, _n, node, owner):
        node.kernel.run(owner)

    def _signal(self, _n, node, owner, fatal):
        (node.kernel.kill_waiter if fatal else node.kernel.interrupt)(owner)

    def _close(self, n, node, owner):
        """It is read at once. If the wait were granted first, the close would end that lock too, as on Linux."""
        node.kernel.close_beside(owner)
        self._read(n, node)

    # A daemon's steps, as service.py makes them.

    def _read(self, n, node, point=None):
        raw = node.kernel.take()
        served = node.manager.try_fast_path(raw, node.now)
        node.journal.append((EntryKind.DONE if served == GRANTED and point != 0 else EntryKind.READ, 0, raw))
        if not served:
            drain(node.manager.handle_request(raw, node.now), node.kernel)
        elif served == GRANTED and not raw[15] & CLOSE:
            node.manager.table.writes.append([raw])
        if served and point in (2, 3):
            self._send_records(n, node)
            point = 1 if point == 2 else point
        self._act(n, node, point)

    def _receive(self, n, node, sender, point=None):
        what = self.queues[sender, n].pop(0)
        if isinstance(what, Reason):
            came = what in (Reason.JOIN, Reason.NODEUP)
            node.view = tuple(sorted({*node.view, sender} if came else set(node.view) - {sender}))
            change = ((ChannelMember(sender, 1), what),)
            drain(
                messages.handle_members(
                    node.manager, ChannelMembers(_daemons(node), change * came, change * (not came)), node.now
                ),
                node.kernel,
            )
        elif rest := messages.try_fast_message(node.manager, sender, *encode([LockRecord(*word) for word in what])):
            words = decode(rest)
            while node.kernel.unread and any(word.verb == Verb.ASK and not word.wait for word in words):
                self._act(n, node)
                self._read(n, node)
            drain(messages.handle_message(node.manager, sender, words, node.now), node.kernel)
        self._act(n, node, point)

    def _tick(self, n, node):
        node.now += TURN
        drain(node.manager.tick(node.now), node.kernel)
        self._act(n, node)

    def _sweep(self, n, node):
        drain(node.manager.check_lanes(node.now), node.kernel)
        self._act(n, node)

    def _look(self, n, node):
        node.informed = True
        outside = {FSID: None} if n % 2 else {}  # a node that has left may be about to mount again
        drain(
            lockspaces.set_groups(
                node.manager, {FSID: tuple(sorted(self.members - {n}))} if n in self.members else outside, node.now
            ),
            node.kernel,
        )
        self._act(n, node)

    def _start(self, n, node, point=None):
        node.kernel.lagging = set()  # a restart takes far longer than a process needs to return from its call
        table = LockTable()
        drain(table.replay(node.journal))
        while table.writes:
            for answer in table.writes.pop(0):
                node.kernel.write(answer)
        node.journal = list(table.snapshot())
        drain(table.renumber())
        node.starts += 1
        kind = OlderManager if n in self.older else LockManager
        node.manager, node.informed = (
            kind(table, n, SERIALS | n << 32 | node.starts << 24, epoch=self.skew.get(n, 0.0)),
            False,
        )
        node.manager.interruptions.kernel_cancels = n in self.new_kernels
        drain(node.manager.resume(node.now), node.kernel)
        self._act(n, node, point)

    def _act(self, n, node, point=None):
        table = node.manager.table
        if point != 0:
            node.journal += table.entries
        for answers in table.writes[: {0: 0, 1: 0, 2: 1}.get(point)]:
            for answer in answers:
                node.kernel.write(answer)
        table.entries.clear()
        table.writes.clear()
        if point is None:
            self._send_records(n, node)
        if point is None and node.manager.needs_snapshot:
            self.compact(n)

    def _send_records(self, n, node):
        if node.manager.out.due:
            self._send(n, [tuple(word) for word in decode(HEAD + b"".join(node.manager.out.take()))])

    # The cluster.

    def _reached(self, n):
        here = [m for m, node in self.nodes.items() if node.view and m != self.isolated]
        return [m for m in here if m != n] if n in here else []

    def _send(self, n, what):
        for m in self._reached(n):
            self.queues[n, m].append(what)

    def _connect(self, n, node):
        node.view = (n,)
        node.view = tuple(sorted((n, *self._reached(n))))
        self._send(n, Reason.JOIN)
        drain(
            messages.handle_members(
                node.manager, ChannelMembers(_daemons(node), ((ChannelMember(n, 1), Reason.JOIN),), ()), node.now
            ),
            node.kernel,
        )
        self._act(n, node)

    def _engine(self, n, node, why=Reason.PROCDOWN):
        """Corosync stops cleanly, which looks to the others like an exit of the daemon."""
        self._send(n, why)
        node.view = ()
        for m in self.nodes.keys() - {n}:
            self.queues[m, n].clear()
        if node.manager:
            messages.disconnected(node.manager)

    def _kill(self, n, node, point=None, step=None):
        if step:
            getattr(self, f"_{step[0]}")(n, node, *step[2:], point)
        node.manager = None
        self._engine(n, node)

    def _die(self, n, node):
        node.manager, node.on, node.journal = None, False, []
        node.kernel = PlockKernel(n in self.new_kernels or None)
        self._engine(n, node, Reason.NODEDOWN)

    def _ring(self, n, node):
        """The daemon learns of a new ring, which changes nothing else."""
        drain(messages.resync(node.manager, node.now), node.kernel)
        self._act(n, node)

    def _boot(self, _n, node):
        node.on = True

    def _fence(self, n, _node):
        self.members.remove(n)
        for node in self.nodes.values():
            node.informed = False

    _leave = _fence

    def _is_stable(self):
        living = [node for n, node in self.nodes.items() if node.on or n in self.members]
        return not self.isolated and all(node.manager and node.informed for node in living)

    def _join(self, n, _node):
        self.members.add(n)
        for m in sorted(self.members):
            self._look(m, self.nodes[m])

    def _cut(self, n, _node):
        for m in self._reached(n):
            for pair in ((n, m), (m, n)):
                self.queues[pair] = [*(x for x in self.queues[pair] if isinstance(x, Reason)), Reason.NODEDOWN]
        self.isolated = n

    def _heal(self, n, _node):
        self.isolated = 0
        for m in self._reached(n):
            for pair in ((n, m), (m, n)):
                self.queues[pair].append(Reason.NODEUP)

    # Checks, based only on the replies that processes got.

    def _held(self):
        return [(n, *key, mode) for n, node in self.nodes.items() for key, mode in node.kernel.holds.items()]

    def _check(self):
        held, modes = self._held(), {}
        for _, _, number, cell, mode in held:
            assert (number, cell) not in modes or not (mode or modes[number, cell]), "two owners of one write lock"
            modes[number, cell] = mode
        calls = [(n, owner, call) for n, node in self.nodes.items() for owner, call in node.kernel.calls.items()]
        maybe = held + [
            (n, *key, mode) for n, node in self.nodes.items() for key, mode in node.kernel.releasing.items()
        ]
        maybe += [(n, *key, True) for n, node in self.nodes.items() for key in node.kernel.lagging]
        maybe += [(n, o, c.number, cell, c.exclusive) for n, o, c in calls if c.kind in "rwRW" for cell in c.cells]
        for n, owner, call in calls:
            if call.kind in "rwg":
                call.may_conflict = call.may_conflict or bool(_conflicts(n, owner, call, maybe))
                call.certain_conflicts.intersection_update(held)

    def _check_daemon(self, n):
        """What must hold inside a daemon. A violation would show only in rare histories, or as a delay."""
        manager = self.nodes[n].manager
        table = manager.table
        stored = _stored(table)
        waiting = sum(kind == EntryKind.READ and raw[12] == LOCK for kind, raw in stored)
        assert sum(usage.waiting for usage in table.usage.values()) == waiting, "status miscounts the waiters"
        assert table.quota.total == waiting + sum(kind == EntryKind.HELD for kind, _ in stored), "a wrong quota"
        assert len(stored) + table.count_undecided() <= table.snapshot_bound(), "the journal has too little room"
        for (_, number), lane in manager.lanes.items():
            assert manager.volumes[FSID].files[number] is lane.file
            assert not lane.file.has_waiters, "a file has waiters in a lane and in its queue"
            if lane._asked:
                rights, nodes = lane.file.rights, manager.volumes[FSID].peers.nodes
                given = {m for m in rights if spans.covers(rights[m][1], *lane.file.last_range)}
                assert given | set(lane._asked.values()) == set(nodes), "a lane's waiter has not asked the members"
            for asked in lane.owed.keys() - lane.reserved.keys():
                assert lane.file.locks.conflict(REMOTE, *asked, True), "a remote waiter waits in a lane for nothing"

    def _check_rights(self, n):
        """No two nodes have given each other the same byte, for writing to one of them."""
        files = {
            m: node.manager.volumes[FSID].files
            for m, node in self.nodes.items()
            if m in self.members and node.manager and node.informed
        }
        for number, file in files.get(n, {}).items():
            for m, (reads, writes) in file.rights.items():
                if number in files.get(m, ()) and n in files[m][number].rights:
                    their_reads, their_writes = files[m][number].rights[n]
                    for ours, theirs in ((reads, their_writes), (writes, their_reads)):
                        assert not any(spans.first(theirs, *each) for each in spans.each(ours)), "rights overlap"

    def _check_final_state(self):
        held = [
            (n, *k, mode) for n, x in self.nodes.items() for k, mode in (x.kernel.holds | x.kernel.releasing).items()
        ]
        recorded = set()
        for n, node in self.nodes.items():
            assert all(raw[14] for raw in node.kernel.read), "a call that must not wait is never answered"
            for owner, call in node.kernel.calls.items():
                assert _conflicts(n, owner, call, held), "a lost waiter"
                assert not node.kernel.is_deadlocked(owner), "a deadlock within a node is not reported"
            assert node.manager.table.count_undecided() == len(node.kernel.calls), "a waiter belongs to no process"
            for number, locks in node.manager.table.locks.get(FSID, {}).items():
                for x in locks:
                    recorded |= {(n, x.owner - ADDRESS, number, at, x.exclusive) for at in range(x.start, x.end + 1)}
        assert recorded == set(held), "daemons and processes differ on what is held"


def _stored(table):
    return sorted((kind, raw) for kind, _, raw in table.snapshot())


def _daemons(node):
    return tuple(ChannelMember(n, 1) for n in node.view)


def _conflicts(n, owner, call, locks):
    return {
        x
        for x in locks
        if x[2] == call.number and x[3] in call.cells and (x[4] or call.exclusive) and x[:2] != (n, owner)
    }
