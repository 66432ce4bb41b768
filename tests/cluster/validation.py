"""The simulated cluster of reservations.py, in which nodes take their turns of `ocfs2_ctl validate`.

The rules are the product's (plugins/validation/turn.py), beside the real controllers. Three more things can happen:

    ("hear", N)      the daemon of node N reads the next message of a turn
    ("turn", N)      it carries out the next action of its own turn
    ("removal", N)   its command to remove a victim's key reaches the disk

A command that is on its way when its daemon dies still arrives. As with a real fence, it is assumed to arrive before
the victim has rebooted.
"""

from collections import defaultdict
from dataclasses import replace

from libo2cb.fence.scsi import rules
from ocfs2_controld.core import actions as ocdo
from ocfs2_controld.core import events as ev
from ocfs2_controld.plugins.validation import turn
from protocol.validation import Offer, TurnMessage
from tests.cluster.invariants import InvariantViolation
from tests.cluster.reservations import Reservations

PATIENCE = 150.0


class Turns(Reservations):
    """A mixin, to be listed before a cluster class with invariant checks.

    Attributes:
        proved: the boots whose real fence has been proved after they had registered.
        ends: how the turns have ended.
    """

    def __init__(self, *args, **options):
        self._trials = defaultdict(turn.Trial)
        self._inbox, self._work, self._removals = defaultdict(list), defaultdict(list), defaultdict(list)
        self._taking_turn, self._serial, self._offers = set(), 0, {}
        self.proved, self.ends = set(), []
        super().__init__(*args, **options)

    def begin_turn(self, number):
        """Returns whether the daemon has accepted the request."""
        if number in self._taking_turn or not self._is_idle(self.nodes[number]):
            return False
        self._taking_turn.add(number)
        self._serial += 1
        self._turn_step(number, turn.Begin(self._serial, PATIENCE))
        return True

    def _turn_step(self, number, event, state=None):
        here = turn.situation(state or self.nodes[number].ocfs2)
        self._trials[number], actions = turn.step(self._trials[number], here, self.now, event)
        for action in actions:
            if isinstance(action, TurnMessage):
                self._tell_members(number, action)
            elif isinstance(action, turn.RemoveKey):
                self._check_removal(number, action)
                self._removals[number].append((action, True))
            else:
                self._work[number].append(action)

    def _ocfs2_step(self, state, events):
        after, actions = super()._ocfs2_step(state, events)
        if (trial := self._trials.get(after.engine.local)) and (trial.turn or trial.consents):
            self._turn_step(after.engine.local, None, after)
        return after, actions

    def _tell_members(self, number, message):
        self.narrate(f"n{number} validate: {message}")
        if isinstance(message, Offer):
            self._offers[number] = self.life(number), self.now
        for other in self.engine.engines[number].members:
            if self.nodes[other].ocfs2 is not None:
                self._inbox[other].append(turn.Received(number, message))

    # Choices.

    def choices(self):
        idle = [n for n, node in self.nodes.items() if self._is_idle(node)]
        found = [("hear", str(n)) for n in idle if self._inbox[n]] + [("turn", str(n)) for n in idle if self._work[n]]
        found += [("removal", str(n)) for n, due in self._removals.items() if due and (n in idle or not due[0][1])]
        return super().choices() + found

    def do(self, choice):
        number = int(choice[1])
        match choice[0]:
            case "hear":
                self._turn_step(number, self._inbox[number].pop(0))
            case "turn":
                self._victim_acts(number, self._work[number].pop(0))
            case "removal":
                self._remove_offered(number, *self._removals[number].pop(0))
            case _:
                super().do(choice)
                return
        self.check_invariants()

    def wakes(self):
        turns = (trial.turn for n, trial in self._trials.items() if self._is_idle(self.nodes[n]))
        return [*super().wakes(), *(each.due for each in turns if each and each.due is not None)]

    def _has_news(self, number):
        return number not in self._taking_turn and super()._has_news(number)

    def poll(self, number, **options):
        if number not in self._taking_turn:
            super().poll(number, **options)

    # The victim.

    def _victim_acts(self, number, action):
        own = self.san.own.get(number)
        match action:
            case turn.Hold():
                self.ocfs2(number, ev.FencingReadiness(turn.HOLD, "it takes its turn"))
            case turn.End():
                self._end_turn(number, action)
            case _ if self._trials[number].turn is None:
                pass
            case turn.TryWrites():
                self._turn_step(number, turn.Finished(tuple(it.disk for it in self.san.disks if number in it.keys)))
            case turn.Agree():
                self._keep_record(number, replace(own, offered=True))
                self._turn_step(number, turn.Finished())
            case turn.TryFencedWrites():
                self._turn_step(number, turn.Finished())
            case turn.Register(names):
                self.narrate(f"n{number} registers again with {' '.join(names)}")
                self._write(names, lambda disk: replace(disk, keys=disk.keys | {number}))
                self._turn_step(number, turn.Finished())

    def _end_turn(self, number, end):
        self.narrate(f"n{number} validate: {end}")
        self.ends.append(end)
        self._taking_turn.remove(number)
        if end.fenced:
            self.poll(number)
        elif (own := self.san.own.get(number)) and own.offered:
            self._keep_record(number, replace(own, offered=False))
            if self.can_write(number) and not self.san.wiped:
                self.falsely_fenced.discard(self.life(number))
        self.ocfs2(number, ev.FencingReadiness(turn.HOLD))

    # The peer.

    def _remove_offered(self, number, action, is_awaited):
        disk = next(each for each in self.san.disks if each.disk == action.disk)
        confirmed = {number, action.victim} <= disk.keys
        if confirmed:
            self._preempt(number, disk.disk, action.victim)
        if is_awaited:
            self._turn_step(number, turn.KeyRemoved(confirmed, "" if confirmed else "a reservation conflict"))

    # Power and processes.

    def _forget_turn(self, number):
        self._trials.pop(number, None)
        self._inbox[number], self._work[number] = [], []
        self._taking_turn.discard(number)

    def kill_ocfs2(self, number):
        self._removals[number] = [(action, False) for action, _ in self._removals[number]]
        self._forget_turn(number)
        super().kill_ocfs2(number)

    def power_off(self, number, **options):
        self._forget_turn(number)
        self._removals[number] = []
        for due in self._removals.values():
            due[:] = [(replace(it, victim=0) if it.victim == number else it, awaited) for it, awaited in due]
        super().power_off(number, **options)

    # Invariants 23 and 24.

    def _check_removal(self, peer, action):
        """A peer that is paused for less than PROMPT_SECONDS can hit the victim's next boot, like a late fence."""
        boot, offered_at = self._offers[action.victim]
        own = self.san.own.get(action.victim)
        is_late = boot != self.life(action.victim) and self.now < offered_at + turn.PROMPT_SECONDS
        if own and own.disks and not own.offered and not is_late:
            raise InvariantViolation(f"invariant 24: n{peer} removes a key that n{action.victim} has not offered")

    def _advance(self, index):
        call = self.san.calls[index]
        super()._advance(index)
        decided = call.step is None and isinstance(self.san.calls[index].step, rules.Done)
        if decided and (own := self.san.own.get(call.target)) and own.disks:
            self.proved.add(self.life(call.target))

    def _ocfs2_act(self, node):
        if isinstance(node.ocfs2_todo[0], ocdo.RunFence) and self._has_offered(node.number):
            raise InvariantViolation(f"invariant 23: n{node.number} fences while it has given up its key")
        super()._ocfs2_act(node)

    def _has_offered(self, number):
        return (own := self.san.own.get(number)) is not None and own.offered

    def check_invariants(self):
        super().check_invariants()
        for number, node in self.nodes.items():
            if self._has_offered(number):
                if node.kernel.regions:
                    raise InvariantViolation(f"invariant 24: n{number} has a lockspace, and has given up its key")
            elif node.power and self.life(number) in self.proved and self.can_write(number) and not self.san.wiped:
                raise InvariantViolation(f"invariant 23: n{number} was fenced, and is back in through its turn")
