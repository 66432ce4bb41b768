"""The simulated disks of reservations.py on a LIO that holds writes, and the logins of libo2cb/fence/scsi/sessions.py.

A preemption aborts nothing. The victim's writes stay in the target for a time, each in one session, and a login is
answered when the write of the session that it names has landed: at once, if there is no such session.

No fence may count before a write that the wait would have covered, nor before any write if it has not waited, or if its
node has heard of an unanswered login. No login may reach an old target, a member, or a node that boots from iSCSI.
"""

from dataclasses import dataclass, replace

from libo2cb.fence.scsi import abort, rules, sessions
from ocfs2_controld.plugins.reservations import held_writes
from protocol.frozen import EMPTY, FrozenMap
from protocol.reservations import Session
from tests.cluster.invariants import InvariantViolation
from tests.cluster.unreliable_array import UnreliableArray

TARGET = "iqn.disks"


@dataclass(frozen=True)
class Write:
    """A write of a preempted node. `told` are the boots that have heard of an unanswered login for it."""

    node: int
    port: str
    since: float
    until: float
    told: frozenset = frozenset()


@dataclass(frozen=True)
class Initiator:
    """A node's iSCSI sessions: those that it has, those with its key, and those that the others have heard of."""

    real: tuple[Session, ...]
    registered: tuple[Session, ...]
    announced: tuple[Session, ...] | None
    boots_from_iscsi: bool = False


class LioTarget(UnreliableArray):
    """A mixin, to be listed before a cluster class with invariant checks.

    Attributes:
        hold_seconds: for how long the target holds the last write of a node that is preempted.
        is_old: a login could crash it.
        refuses: it refuses each login at once.
        known: for each node, the held writes that its daemon remembers.
        logins: how many have been sent.
    """

    hold_seconds = 0.0
    is_old = refuses = False
    writes = ()
    known = _initiators = _sent_at = EMPTY
    logins = 0

    # The faults.

    def initiator(self, number):
        two_paths = tuple(Session(f"iqn.N{number}", TARGET, 1, path) for path in (1, 2))
        return self._initiators.get(number, Initiator(two_paths, two_paths, two_paths))

    def _change_initiator(self, number, **changes):
        self._initiators = self._initiators.put(number, replace(self.initiator(number), **changes))

    def add_session(self, number, *, registered, announced):
        """One that is neither is a known hole, and so is not modelled."""
        old = self.initiator(number)
        new = replace(old.real[-1], number=old.real[-1].number + 1)
        self._change_initiator(number, real=(*old.real, new))
        if registered:
            self._change_initiator(number, registered=(*old.registered, new))
        if announced and old.announced is not None:
            self._change_initiator(number, announced=(*old.announced, new))

    def announce_nothing(self, number):
        self._change_initiator(number, announced=None)

    def boot_from_iscsi(self, number):
        self._change_initiator(number, boots_from_iscsi=True)

    def clone(self, number, original):
        """A node gets a further session, with the name and ISID of one of another node."""
        old, twin = self.initiator(number), self.initiator(original).real[0]
        if old.announced is not None:
            self._change_initiator(number, announced=(twin, *old.announced))
        self._change_initiator(number, real=(twin, *old.real))

    def repair_array(self):
        super().repair_array()
        self.hold_seconds, self.is_old, self.refuses, self._initiators = 0.0, False, False, EMPTY
        self.writes = ()

    # What the daemons know.

    def _view(self, number):
        cluster, held = super()._view(number), self.known.get(number, EMPTY)
        nodes = []
        for node in cluster.nodes:
            initiator = self.initiator(node.number)
            unanswered = held[node.number].sessions if node.number in held else frozenset()
            said = {"sessions": initiator.announced, "boots_from_iscsi": initiator.boots_from_iscsi}
            nodes.append(replace(node, unanswered=unanswered, **said))
        return replace(cluster, nodes=tuple(nodes))

    def _announce_unanswered(self, caller, victim, due):
        for number in {caller, *self.nodes[caller].ocfs2.present}:
            if self.nodes[number].ocfs2 is not None and (number == caller or self._waits_for(number, victim)):
                held = held_writes.add(self.known.get(number, EMPTY), victim, due, self.now)
                self.known = self.known.put(number, held)
                told = {self.life(number)}
                self.writes = tuple(replace(x, told=x.told | told) if x.node == victim else x for x in self.writes)

    def _waits_for(self, number, victim):
        table = self.nodes[number].ocfs2.table
        return table is not None and any(life.node == victim for life in table.begun)

    def check_invariants(self):
        for number, held in self.known.items():
            if held and (state := self.nodes[number].ocfs2) is not None:
                self.known = self.known.put(number, held_writes.still_needed(held, state))
        super().check_invariants()

    def _forget_writes_of(self, number):
        self.writes = tuple(write for write in self.writes if write.node != number)

    def power_off(self, number, **options):
        self.known = self.known.without(number)
        super().power_off(number, **options)

    def power_on(self, number, *args, **options):
        """A new boot ends the fence of the old one, whatever the target holds. That is a known limit."""
        self._forget_writes_of(number)
        super().power_on(number, *args, **options)

    # Fence calls.

    def _listing(self, name):
        keys = next(disk.keys for disk in self.san.disks if disk.disk == name)
        ports = {key: tuple(map(sessions.port_of, self.initiator(key).registered)) for key in keys}
        return sessions.Listing("the target is old" if self.is_old else "", frozenset({TARGET}), FrozenMap(ports))

    def _advance(self, index):
        call = self.san.calls[index]
        progress = call.progress or abort.Progress()
        match call.step:
            case rules.Preempt(name, key):
                self._arrive(index, replace(call, progress=self._plain_preempt(call, progress, name, key)))
            case sessions.LogIn() | sessions.Hold() if not self._is_still_wanted(call):
                self._sent_at = self._sent_at.without((call.caller, call.target))
                self.end_call(index, text="it is not wanted any more")
            case sessions.Hold():
                self._put_call(index, replace(call, step=None, due=self.now + sessions.UNANSWERED_SECONDS))
            case sessions.LogIn():
                self._log_in(index, call, progress)
            case _:
                super()._advance(index)

    def _plain_preempt(self, call, progress, name, key):
        if not any(disk.disk == name and {call.caller, key} <= disk.keys for disk in self.san.disks):
            return abort.after(progress, call.step, ok=False)
        self._check_refence(call, key)
        port = sessions.port_of(self.initiator(key).real[-1])
        self.writes = (*self.writes, Write(key, port, self.now, self.now + self.hold_seconds))
        return abort.after_plain_preempt(progress, call.step, self._listing(name))

    def _log_in(self, index, call, progress):
        step, victim = call.step, call.target if call.victim is None else call.victim
        which = call.caller, call.target
        sent_at = self._sent_at.get(which, self.now)
        self._sent_at = self._sent_at.put(which, sent_at)
        lands = max((x.until for x in self.writes if x.port == sessions.port_of(step.session)), default=0.0)
        is_unanswered = self.now - sent_at >= sessions.UNANSWERED_SECONDS
        if is_unanswered:
            self._announce_unanswered(call.caller, victim, step.due)
        if self.now < lands and not self.refuses:
            self._put_call(index, replace(call, due=min(lands, self.now + sessions.UNANSWERED_SECONDS + 0.5)))
            return
        self.narrate(f"n{call.caller}: the login as n{victim} {'fails' if self.refuses else 'succeeds'}")
        self._sent_at = self._sent_at.without(which)
        progress = abort.after_login(progress, step, "refused" if self.refuses else "", unanswered=is_unanswered)
        pause = sessions.UNANSWERED_SECONDS if self.refuses else 0.0
        self._put_call(index, replace(call, step=None, progress=progress, due=self.now + pause))

    def _decide(self, index, call, progress):
        super()._decide(index, call, progress)
        step, victim = self.san.calls[index].step, call.target if call.victim is None else call.victim
        if isinstance(step, sessions.LogIn):
            self._sent_at = self._sent_at.without((call.caller, call.target))
            self._check_login(call.caller, victim, step.session, is_first=not progress.logins.unanswered)
            self.logins += 1
        if isinstance(step, rules.Done):
            self._check_writes(call.caller, victim, waited=progress.waited)

    def _check_login(self, caller, victim, session, *, is_first):
        """The target and the way of a boot do not change during a fence."""
        is_first = is_first and victim not in self.known.get(caller, EMPTY)
        if is_first and self.is_old:
            raise InvariantViolation(f"invariant 23: n{caller} sends a login to a target that it can crash")
        if is_first and self.initiator(victim).boots_from_iscsi:
            raise InvariantViolation(f"invariant 23: n{caller} ends a session of n{victim}, which boots from iSCSI")
        for member in self.nodes[caller].ocfs2.engine.members & self.nodes.keys():
            if session in self.initiator(member).real and (is_first or member == victim):
                raise InvariantViolation(f"invariant 23: n{caller} ends a session of the member n{member}")

    def _check_writes(self, caller, victim, *, waited):
        for write in self.writes:
            is_covered = write.until - write.since <= abort.UNSEEN_ABORT_SECONDS
            counts = is_covered or not waited or self.life(caller) in write.told
            if write.node == victim and write.until > self.now and counts:
                raise InvariantViolation(f"invariant 23: n{caller} treats n{victim} as fenced, but its write is held")
