"""The driver "dlm", in which a kernel entry is valid for only one boot of its node.

fs/dlm treats a departed member as failed, and has its journal replayed, only if the member's entry is gone or has been
recreated when the lockspace starts. So an entry that looks correct may have to be removed, for one of two reasons:

    to forget   ocfs2_controld is about to start a lockspace without a failed boot, and has sent FORGET.
    to renew    this run has not created the entry since the node last joined: it may be that of a previous boot.
                Or the kernel may no longer send through it (`_renew_used`).

Either way it is removed like any entry: under its lock, with no links. If the node is a member, it is recreated.

FORGET always removes the entry:

    B fails and returns. A's ocfs2_controld has seen that, but its o2cb_controld has not, and considers the entry
    correct. If it replied at once, F on A would start on the old entry, and B's journal would never be replayed.

A lock needs a membership at least as new as the requester's (LOCKIN), and an entry that is not due for renewal:

    B failed and returned at the same address while A's o2cb_controld was down. The entry that it finds looks correct.

But if B is linked, the entry is valid, because no lock is requested while a start without a previous boot is pending:

    Both of A's daemons restart while B is a member of F. The entry cannot be removed, because F links it. B wants to
    join G too, and would otherwise have to leave F first.

The links must be listed after the lock request arrived. An earlier listing may show those of the previous boot.
"""

from collections.abc import Iterable
from errno import EBUSY, ENOENT
from typing import Final

from o2cb_controld.actions import SendMessage
from o2cb_controld.drivers.base import Driver
from o2cb_controld.events import ForgetRequested
from o2cb_controld.state import Cause, Pin, Request, State, Step
from o2cb_controld.topology import EntryBoots
from protocol.frozen import FrozenMap, replace
from protocol.identity import NodeIdentity
from protocol.ordering import Forgotten

MAX_FORGETS: Final = 16_384
"""Limit on unanswered FORGETs per connection: sixteen failed nodes in each of a thousand lockspaces."""


class DlmDriver(Driver):
    """Keeps the DLM's comms entries, and serves FORGET."""

    def initial_entry_boots(self) -> EntryBoots:
        """Every entry that is found at start may be that of a previous boot."""
        return EntryBoots()

    def directories(self, wanted: tuple[NodeIdentity, ...]) -> tuple[NodeIdentity, ...]:
        """The DLM names an entry by its nodeid."""
        return tuple(replace(w, name=str(w.number)) for w in wanted)

    def keeps_local(self, state: State, number: int) -> bool:
        """The local entry is removed only when this daemon exits, and holds the service lock.

        A gets another address. It has no lockspace, so the entry is removed; lvmlockd has created one just before the
        rmdir, and the kernel crashes.
        """
        entries = state.difference().entry(number)
        return not state.shutting_down and entries is not None and entries.local

    def pin(self, state: State, number: int, regions: tuple[str, ...], *, blind: bool) -> Cause | None:
        """Lockspaces pin their members, and the monitor device pins the local node."""
        if not regions and self.keeps_local(state, number):
            return Cause(Pin.MONITOR)
        return super().pin(state, number, regions, blind=blind)

    def nodes_joined(self, s: Step, numbers: Iterable[int]) -> None:
        """Their entries may be those of a previous boot."""
        _mark_stale(s, numbers)

    def engine_connected(self, s: Step) -> None:
        """Any node may have rebooted meanwhile."""
        _mark_stale(s, _entry_boots(s.state).made)

    def lock_asked(self, s: Step, number: int) -> None:
        """A node's first lockspace has to wait for the renewal, unless that has happened since the last one ended."""
        self._renew_used(s)
        boots = _entry_boots(s.state)
        s.state.entry_boots = replace(boots, used=(boots.used | {number}) - {s.state.engine.local})

    def lockspaces_gone(self, s: Step) -> None:
        """Renew now, while nobody waits: it takes some 13 ms for each peer."""
        self._renew_used(s)

    def _renew_used(self, s: Step) -> None:
        """If no lock is held or wanted, renew the entries that earlier lockspaces have used.

        The end of the last lockspace cancels any connect that the kernel is repeating. It then never sends to that peer
        again, until the entry is recreated. To do that during the unmount could cut the DLM's closing handshake short.
        """
        used = _entry_boots(s.state).used
        if used and not s.state.requests and not s.state.granted:
            _mark_stale(s, used)
            s.state.entry_boots = replace(_entry_boots(s.state), used=frozenset())

    def listing_links(self, s: Step, number: int) -> None:
        """Mark the lock requests received so far as covered by this listing."""
        for r in s.state.requests.values():
            if r.identity.number == number and not r.links_listed:
                s.request(r).links_listed = True

    def creating(self, s: Step, number: int) -> None:
        """The new entry is that of the node's present boot."""
        boots = _entry_boots(s.state)
        s.state.entry_boots = replace(boots, made=boots.made | {number})

    def change_failed(self, s: Step, number: int) -> None:
        """Whatever is in the kernel now was not made by this run."""
        _mark_stale(s, (number,))

    def removed(self, s: Step, number: int) -> None:
        """The removal satisfies every FORGET of this node that has been requested so far."""
        boots = _entry_boots(s.state)
        gone = {key: True for key in boots.forgets if key[1].node == number}
        forgets = boots.forgets.merge(gone) if gone else boots.forgets
        s.state.entry_boots = replace(boots, made=boots.made - {number}, forgets=forgets)

    def connection_closed(self, s: Step, connection: int) -> None:
        """Drop the connection's FORGETs."""
        if (boots := _entry_boots(s.state)).forgets:
            left = {key: gone for key, gone in boots.forgets.items() if key[0] != connection}
            s.state.entry_boots = replace(boots, forgets=FrozenMap(left))

    def settle(self, s: Step) -> None:
        """Answer each FORGET whose entry is gone, and was created again if that could be done at once.

        Recovery does not wait for the returning node: if its address is taken, or the kernel refuses, it goes on.
        """
        state, boots = s.state, _entry_boots(s.state)
        if not boots.forgets:
            return
        entries, left = {x.number for x in state.entries}, {}
        for key, gone in boots.forgets.items():
            connection, life, lockspace = key
            slot = state.slots.get(life.node)
            is_gone = gone or (state.may_change and life.node not in entries)
            if is_gone and (slot is None or not slot.in_flight):
                s.do(SendMessage(connection, Forgotten(life, lockspace)))
            else:
                left[key] = gone
        if len(left) != len(boots.forgets):
            state.entry_boots = replace(boots, forgets=FrozenMap(left))

    def delays_lock(self, s: Step, r: Request) -> str:
        """A lock waits for a membership as new as the requester's, and for an entry of the node's present boot."""
        state, number = s.state, r.identity.number
        if r.ring is not None:
            current = state.engine.ring
            if current is None or current < r.ring:
                return f"it was requested in ring {r.ring}, and the latest ring known here is {current or 'none'}"
            s.request(r).ring = None  # rings only grow, so this need not be checked again
        if number not in state.difference().stale:
            return ""
        if r.links_listed and s.linked == number and number not in _entry_boots(state).to_forget():
            return ""
        if not r.links_listed:
            _retry_now(s, number)
        return "its entry in the kernel may be from a previous boot, and is recreated first"

    def forget(self, s: Step, asked: ForgetRequested) -> str:
        """Have the entry removed. A removal before the request does not count."""
        boots = _entry_boots(s.state)
        if asked.life.node == s.state.engine.local:
            return f"FORGET names this node itself, {asked.life.node}"
        if sum(key[0] == asked.connection for key in boots.forgets) >= MAX_FORGETS:
            return f"more than {MAX_FORGETS} unanswered FORGETs"
        key = (asked.connection, asked.life, asked.lockspace)
        s.state.entry_boots = replace(boots, forgets=boots.forgets.put(key, False))
        s.state.peers |= {asked.connection}
        _retry_now(s, asked.life.node)
        return ""

    def service_lock_means_use(self) -> bool:
        """No: ocfs2_controld holds it for its whole run, since any program can create a lockspace at any time.

        That keeps the entries in place. Only lockspaces need corosync; without it a join is refused.
        """
        return False

    def tree_problem(self, state: State) -> str:
        """A module is missing, or the kernel is busy with another cluster stack."""
        if state.errno == ENOENT and state.setup.real_kernel:
            return "the kernel module dlm or ocfs2_stack_user is not loaded; retrying every second"
        if state.errno == EBUSY and not state.error_text:
            return "the kernel serves one cluster stack at a time, and a volume of the stack o2cb is in use"
        return ""

    def tree_remedy(self, state: State) -> str:
        """Load the modules, or free the kernel."""
        if state.errno == ENOENT and state.setup.real_kernel:
            return (
                "modprobe -a dlm ocfs2_stack_user, with configfs mounted on /sys/kernel/config;"
                " a cloud kernel has neither: see ocfs2_ctl check"
            )
        return "unmount this node's volumes, and stop its LVM lockspaces" if state.errno == EBUSY else ""


def _entry_boots(state: State) -> EntryBoots:
    assert state.entry_boots is not None  # noqa: S101 (set from initial_entry_boots)
    return state.entry_boots


def _mark_stale(s: Step, numbers: Iterable[int]) -> None:
    if not (boots := _entry_boots(s.state)).made.isdisjoint(numbers):
        s.state.entry_boots = replace(boots, made=boots.made.difference(numbers))


def _retry_now(s: Step, number: int) -> None:
    """Retry a delayed change of this entry at once."""
    slot = s.state.slots.get(number)
    if slot is not None and slot.blocked:
        s.slot(number).retry_at = s.now
