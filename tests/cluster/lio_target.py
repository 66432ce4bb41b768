"""The simulated disks of reservations.py on a LIO that holds writes, and the logins of libo2cb/fence/scsi/sessions.py.

A preemption aborts nothing. The victim's writes stay in the target for a time, each in one session, and a login is
answered when the write of the session that it names has landed: at once, if there is no such session.

No fence may count before a write that the wait would have covered, nor before any write if it has not waited. A node
that has sent a login behind a write, or has heard of an unanswered one, must wait for that fence until the write has
landed, whatever else happens. No login may reach an old target, a node that boots from iSCSI, or the session of a
member, unless that very boot is being fenced. Such a member's fence must not merely wait if nothing forbids a login.
"""

from dataclasses import dataclass, replace
from math import inf

from libo2cb.events import Event
from libo2cb.fence.scsi import abort, rules, sessions
from ocfs2_controld.core import events as ev
from ocfs2_controld.core.table import needs_fence
from ocfs2_controld.fence.calls import is_wanted
from ocfs2_controld.plugins.reservations import unanswered_logins, view
from protocol.frozen import EMPTY, FrozenMap
from protocol.reservations import Announcement, Session, Unanswered
from tests.cluster.invariants import InvariantViolation, lives
from tests.cluster.unreliable_array import UnreliableArray

TARGET = "iqn.disks"


@dataclass(frozen=True)
class Write:
    """A write of a preempted node.

    Attributes:
        told: the boots that know that a login has had to wait for it.
        lost: that node's boots that had a volume at the preemption, or for which one was waiting.
        of_member: it was fenced as a member.
    """

    node: int
    port: str
    since: float
    until: float
    told: frozenset = frozenset()
    lost: frozenset = frozenset()
    of_member: bool = False


@dataclass(frozen=True)
class Initiator:
    """A node's iSCSI sessions: those that it has, those with its key, and those that the others have heard of."""

    real: tuple[Session, ...]
    registered: tuple[Session, ...]
    announced: tuple[Session, ...] | None
    boots_from_iscsi: bool = False


def _with_a_volume(state):
    groups = state.table.groups.values() if state and state.table else ()
    return {life for group in groups for life in group.members}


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
    known = _initiators = _next_boot = _sent_at = EMPTY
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

    def renumber_sessions(self, number):
        """A node that is off gets other ISIDs at its next boot."""
        new = tuple(replace(session, number=session.number + 10) for session in self.initiator(number).real)
        self._next_boot = self._next_boot.put(number, Initiator(new, new, new))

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
        self.writes, self._next_boot = (), EMPTY

    # What the daemons know.

    def _announcement(self, number):
        boot = self.life(number).boot if self.nodes[number].ocfs2 is not None else ""
        return Announcement(number, sessions=self.initiator(number).announced, boot=boot)

    def _cluster_view(self, state, keys, announced, *, now):
        local = state.engine.local
        for peer in self.engine.engines[local].members:
            logins = tuple(Unanswered(victim, tuple(step.due)) for victim, step in self._under_way(peer))
            if logins:
                announced[peer] = replace(announced[peer], logging_in=logins)
        return view.cluster(state, keys, announced, held=self.known.get(local, EMPTY), now=now)

    def _view(self, number):
        cluster, nodes = super()._view(number), []
        for node in cluster.nodes:
            initiator = self.initiator(node.number)
            said = {"sessions": initiator.announced, "boots_from_iscsi": initiator.boots_from_iscsi}
            logged_in = frozenset(x for x in initiator.real if not (node.rebooted and self._lands(x) > self.now))
            nodes.append(replace(node, logged_in=logged_in, **said))
        return replace(cluster, nodes=tuple(nodes))

    def _lands(self, session):
        return max((x.until for x in self.writes if x.port == sessions.port_of(session)), default=0.0)

    def _remember(self, number, victim, write):
        self.known = self.known.put(number, unanswered_logins.add(self.known.get(number, EMPTY), victim, write))
        self._note_as_told(number, victim)

    def _of_call(self, caller, victim, step):
        """What a daemon remembers and announces of its own login."""
        boot = unanswered_logins.fenced_member(self.nodes[caller].ocfs2, victim)
        return sessions.HeldWrite(step.due, self.now, boot)

    def _remember_call(self, call):
        self._remember(call.caller, call.target, self._of_call(call.caller, call.target, call.step))

    def _note_as_told(self, number, victim):
        state = self.nodes[number].ocfs2
        if state is None or not state.complete:
            return
        members = {life for x in self.writes if x.node == victim and x.of_member for life in x.lost}
        if any(life.node == victim for life in needs_fence(state.table)) or members & _with_a_volume(state):
            told = {self.life(number)}
            self.writes = tuple(replace(x, told=x.told | told) if x.node == victim else x for x in self.writes)

    def _under_way(self, number):
        """The victims and the steps of this node's logins."""
        calls = (call for call in self.san.calls if call.caller == number and isinstance(call.step, sessions.LogIn))
        return [(call.target, call.step) for call in calls]

    def _held_by(self, number):
        nodes = set(self.known.get(number, EMPTY))
        for member in {number, *self.engine.engines[number].members}:
            nodes.update(victim for victim, _ in self._under_way(member))
        return frozenset(nodes)

    def _exchange_news(self):
        """Each daemon hears the others in its ring, forgets what it needs no more, and tells its controller."""
        running = {number: node.ocfs2 for number, node in self.nodes.items() if node.ocfs2 is not None}
        for number, state in running.items():
            for peer in running.keys() & self.engine.engines[number].members & state.engine.members - {number}:
                for victim, write in self.known.get(peer, EMPTY).items():
                    self._remember(number, victim, replace(write, since=self.now))
                self._hear_of_own_fence(number, self.known.get(peer, EMPTY))
            held = unanswered_logins.still_needed(self.known.get(number, EMPTY), state)
            self.known = self.known.put(number, held) if held else self.known.without(number)
        for number in running:
            node = self.nodes[number]
            if node.ocfs2 is not None:
                unread = [event.nodes for event in node.ocfs2_inbox if isinstance(event, ev.WritesHeld)]
                if self._held_by(number) != (unread[-1] if unread else node.ocfs2.fencing.held):
                    self.ocfs2(number, ev.WritesHeld(self._held_by(number)))

    def _hear_of_own_fence(self, number, held):
        own = self.san.own.get(number)
        is_named = unanswered_logins.shows_fence_of(self.life(number), unanswered_logins.announced(held))
        if is_named and own is not None and own.disks and not own.fenced:
            if not self._has_lost_its_key(number) and not self.san.wiped and self.life(number) not in self.put_back:
                raise InvariantViolation(f"invariant 24: n{number} has its key, and is told that it is fenced")
            self._keep_record(number, replace(own, fenced=min(own.disks)))

    def do(self, choice):
        super().do(choice)
        self._exchange_news()

    def _has_news(self, number):
        """A new boot gets no disk while its login waits behind another. Nor does a member whose write is held."""
        held = [write for write in self.writes if write.node == number and write.until > self.now]
        if own := self.san.own.get(number):
            is_blocked = not own.fenced and any(x.of_member and self.life(number) in x.lost for x in held)
        else:
            is_blocked = any(write.told for write in held)
        return super()._has_news(number) and not is_blocked

    def wakes(self):
        return [*super().wakes(), *(x.until for x in self.writes if x.of_member and self.now < x.until < inf)]

    def _found(self, node):
        return [ev.WritesHeld(self._held_by(node.number)), *super()._found(node)]

    def _give_up_logins(self, number):
        """Whoever knows of a login whose answer nobody will get takes it for unanswered."""
        for victim, step in self._under_way(number):
            for heir in {number, *self.engine.engines[number].members}:
                self._remember(heir, victim, self._of_call(number, victim, step))

    def kill_ocfs2(self, number):
        self._give_up_logins(number)
        super().kill_ocfs2(number)

    def end_call(self, index, *result, **text):
        call = self.san.calls[index]
        if isinstance(call.step, sessions.LogIn):  # a real call waits until that is so
            self._remember_call(call)
        self._sent_at = self._sent_at.without((call.caller, call.target))
        super().end_call(index, *result, **text)

    def power_off(self, number, **options):
        self._give_up_logins(number)
        self.known = self.known.without(number)
        super().power_off(number, **options)

    def power_on(self, number, *args, **options):
        """A new boot ends the fence of a write that no login has met. That is a known limit."""
        self.writes = tuple(write for write in self.writes if write.node != number or write.told)
        if number in self._next_boot:
            self._initiators = self._initiators.put(number, self._next_boot[number])
            self._next_boot = self._next_boot.without(number)
        super().power_on(number, *args, **options)

    def _note(self, node, daemon, entry):
        if entry.event is Event.ACKNOWLEDGED:
            (life,) = lives([dict(entry.fields)["life"]])
            self.writes = tuple(write for write in self.writes if write.node != life.node)
        super()._note(node, daemon, entry)

    def umount(self, number, *args, **options):
        """No fence follows an unmount, so a member's write is assumed to have ended by then."""
        self.writes = tuple(x for x in self.writes if not (x.of_member and self.life(number) in x.lost))
        super().umount(number, *args, **options)

    def check_invariants(self):
        super().check_invariants()
        for write in self.writes:
            for life in write.told if write.until > self.now else ():
                self._check_patience(life, write)

    def puts_a_login_off(self, node, ring):
        """A member without a daemon may be a new boot, whose session a login would end."""
        return any(other.ocfs2 is None and other.number in self.known.get(node.number, EMPTY) for other in ring)

    def _is_back_without_a_volume(self, write):
        """Whether the very boot that was lost is running, and has no lockspace. It has then left like any other."""
        node = self.nodes[write.node]
        return node.power and write.lost == {self.life(write.node)} and not node.kernel.dlm.spaces

    def _check_patience(self, life, write):
        state, victim = self.nodes[life.node].ocfs2, write.node
        if life != self.life(life.node) or state is None or not state.complete:
            return
        if any(lost.node == victim for lost in (*needs_fence(state.table), *state.table.unseen)):
            return
        if write.lost & _with_a_volume(state):
            if victim not in self.known.get(life.node, EMPTY) and victim not in self._held_by(life.node):
                raise InvariantViolation(f"invariant 23: n{life.node} forgets the write of the member n{victim}")
            return
        if victim not in state.present or not self._is_back_without_a_volume(write):
            raise InvariantViolation(f"invariant 23: n{life.node} gives up waiting for the write of n{victim}")
        self.writes = tuple(other for other in self.writes if other != write)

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
            case sessions.Postpone() if not self._are_logins_wanted(call):
                self.end_call(index, text="it is not wanted any more")
            case sessions.Postpone():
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
        state = self.nodes[call.caller].ocfs2
        awaited = needs_fence(state.table) if state and state.table else ()
        has_mounted = any(self.nodes[key].mounts.values())  # a join that is not confirmed yet can be undone
        members = {life for life in _with_a_volume(state) if life.node == key and has_mounted}
        lost = frozenset(life for life in awaited if life.node == key) | members
        write = Write(key, port, self.now, self.now + self.hold_seconds, lost=lost, of_member=bool(members))
        self.writes = (*self.writes, write)
        return abort.after_plain_preempt(progress, call.step, self._listing(name))

    def _are_logins_wanted(self, call):
        return self._is_still_wanted(call) or sessions.goes_on_unwanted(call.target, self._view(call.caller))

    def _log_in(self, index, call, progress):
        which, lands = (call.caller, call.target), self._lands(call.step.session)
        is_unanswered = self.now - self._sent_at[which] >= sessions.UNANSWERED_SECONDS
        if is_unanswered:
            self._remember_call(call)
        if self.now >= lands or self.refuses:
            self._answer(index, progress, unanswered=is_unanswered)
        elif is_unanswered and not self._are_logins_wanted(call):
            self.end_call(index, text="it is not wanted any more")
        else:
            self._put_call(index, replace(call, due=min(lands, self.now + sessions.UNANSWERED_SECONDS + 0.5)))

    def _answer(self, index, progress, *, unanswered):
        call = self.san.calls[index]
        self.narrate(f"n{call.caller}: the login as n{call.target} {'fails' if self.refuses else 'succeeds'}")
        self._sent_at = self._sent_at.without((call.caller, call.target))
        progress = abort.after_login(progress, call.step, "refused" if self.refuses else "", unanswered=unanswered)
        pause = sessions.UNANSWERED_SECONDS if self.refuses else 0.0
        self._put_call(index, replace(call, step=None, progress=progress, due=self.now + pause))

    def _decide(self, index, call, progress):
        """A real call tries its devices first. They give up once they are not wanted, and have then proved nothing."""
        cluster = self._view(call.caller)
        victim = next((node for node in cluster.nodes if node.number == call.target), None)
        conclusion = sessions.conclude(ev.Proof.NOTHING, victim, is_wanted=self._is_still_wanted(call))
        if conclusion.proof is ev.Proof.NOTHING:
            super()._decide(index, call, progress)
        elif conclusion.after_logins and (step := sessions.owed_step(call.target, cluster, progress.logins)):
            self._put_call(index, replace(call, step=step))
        else:
            self.end_call(index, conclusion.proof, "it has rebooted, and its old sessions have ended")
            return
        step = self.san.calls[index].step
        if isinstance(step, sessions.LogIn) and not self._are_logins_wanted(call):
            self._put_call(index, call)
            self.end_call(index, text="it is not wanted any more")
        elif isinstance(step, sessions.LogIn):
            self._send_login(call, step, is_first=not progress.logins.unanswered)
        elif isinstance(step, rules.Done):
            self._check_writes(call.caller, call.target, waited=progress.waited)
        elif isinstance(step, abort.Wait):
            self._check_wait(call, progress)

    def _is_under_fence(self, caller, member):
        """Whether the call is for the boot that this member really has."""
        return self.life(member) in self.nodes[caller].ocfs2.fences

    def _check_wait(self, call, progress):
        has_removed = (
            progress.failed
            == progress.logins.removed.keys()
            == {rules.Preempt(disk.disk, call.target) for disk in self.san.disks}
        )
        is_plain = not (self._initiators or self.is_old or progress.logins.refusal)
        is_plain &= not any(listing.obstacle for listing in progress.logins.removed.values())
        is_running = self.nodes[call.target].ocfs2 is not None and self._is_under_fence(call.caller, call.target)
        if has_removed and is_plain and is_running:
            raise InvariantViolation(f"invariant 23: n{call.caller} sends no login for the boot of n{call.target}")

    def _send_login(self, call, step, *, is_first):
        self._check_login(call.caller, call.target, step.session, is_first=is_first)
        self._sent_at = self._sent_at.put((call.caller, call.target), self.now)
        self.logins += 1
        if self._lands(step.session) > self.now and not self.refuses:
            self._note_as_told(call.caller, call.target)

    def _only_logs_in(self, node, life):
        return not is_wanted(node.ocfs2, life, self.now)

    def _check_login(self, caller, victim, session, *, is_first):
        """The target and the way of a boot do not change during a fence."""
        is_first = is_first and victim not in self.known.get(caller, EMPTY)
        if is_first and self.is_old:
            raise InvariantViolation(f"invariant 23: n{caller} sends a login to a target that it can crash")
        if is_first and self.initiator(victim).boots_from_iscsi:
            raise InvariantViolation(f"invariant 23: n{caller} ends a session of n{victim}, which boots from iSCSI")
        for member in self.nodes[caller].ocfs2.engine.members & self.nodes.keys():
            if member == victim and self._is_under_fence(caller, member):
                continue
            if session in self.initiator(member).real and (is_first or member == victim):
                raise InvariantViolation(f"invariant 23: n{caller} ends a session of the member n{member}")

    def _check_writes(self, caller, victim, *, waited):
        for write in self.writes:
            is_covered = write.until - write.since <= abort.UNSEEN_ABORT_SECONDS
            counts = is_covered or not waited or self.life(caller) in write.told
            if write.node == victim and write.until > self.now and counts:
                raise InvariantViolation(f"invariant 23: n{caller} treats n{victim} as fenced, but its write is held")
