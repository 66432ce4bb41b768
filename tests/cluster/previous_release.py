"""Nodes whose ocfs2_controld runs the real controller of an earlier release, from the repository's history.

Only the types that cross its boundary are today's: events, actions, settings and messages. The old code ignores their
new fields, as it does on the wire; tests/simulation/older.py covers the encoding.
"""

import importlib
import sys
import tempfile
from functools import cache
from pathlib import Path
from types import SimpleNamespace

from libo2cb.fence.proof import ASKABLE
from ocfs2_controld.core.fencing import NO_HANDOVER
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.state import State
from ocfs2_controld.runtime import handover_file
from protocol.frozen import replace
from protocol.handshake import Version
from tests.cluster.healthy_nodes import HealthyNodes
from tests.releases import PREVIOUS, RELEASES
from tests.simulation.older import unpack

WITHOUT_SELF_CHECK = next(release for release in RELEASES if release.commit == "f932867")
"""The last release that asks no fence device about its own node, and keeps no account of running calls."""
WITHOUT_RECORD = next(release for release in RELEASES if release.commit == "1a9a91a3")
"""The last release that forgets the fenced boots when its own node reboots."""
WITHOUT_ELECTION = next(release for release in RELEASES if release.commit == "62ae38af")
"""The last release in which the lowest node is chosen to fence although it has no fence method."""
_PACKAGE = "ocfs2_controld"
_SHARED = ("core.actions", "core.events", "core.filesystem", "core.settings", "drivers.dlm.state")
_USED = (
    *("controller", "timers", "core.fencing", "drivers.dlm.driver", "fence.handover"),
    *("plugins.reservations.view", "runtime.handover_file"),
)


@cache
def released(release=PREVIOUS):
    """The modules of that release, by the last part of their names. Raises NoHistory."""

    def loaded():
        return {name: module for name, module in sys.modules.items() if name.partition(".")[0] == _PACKAGE}

    today = loaded()
    with tempfile.TemporaryDirectory() as tree:
        unpack(Path(tree), release.commit)
        for name in today.keys() - {f"{_PACKAGE}.{x}" for x in _SHARED}:
            del sys.modules[name]
        sys.path.insert(0, tree)
        try:
            used = _USED if release == WITHOUT_SELF_CHECK else (*_USED, "fence.calls", "fence.self_check")
            return SimpleNamespace(**{x.rpartition(".")[2]: importlib.import_module(f"{_PACKAGE}.{x}") for x in used})
        finally:
            sys.path.remove(tree)
            for name in loaded():
                del sys.modules[name]
            sys.modules.update(today)


def _is_old(state):
    return state is not None and not isinstance(state, State)


class MixedReleases(HealthyNodes):
    """The cluster. `outdated` has the nodes that start `release`."""

    release = PREVIOUS
    outdated = frozenset()
    _answered_late = frozenset()
    _without_record = frozenset()

    def start_ocfs2(self, number):
        if number in self.outdated:
            self.versions[number] = Version(1, self.release.group_minor)
        else:
            self.versions.pop(number, None)
        super().start_ocfs2(number)

    def _begin(self, node, settings):
        if node.number not in self.outdated:
            if type(node.handover) is not type(NO_HANDOVER):
                written = released(self.release).handover_file.encode(node.handover, node.boot, 0.0)
                node.handover = handover_file.decode(written.encode(), node.boot, 0.0)
            return super()._begin(node, settings)
        old = released(self.release)
        inherited = old.fencing.NO_HANDOVER if node.handover is NO_HANDOVER else node.handover
        settings = replace(self._settings(node, settings), driver=old.driver.DLM)
        if self.uses_reservations(node.number):
            settings = replace(settings, fence_effect=ASKABLE)
        if self.release != WITHOUT_SELF_CHECK and (calls := self._running_calls(node)):
            inherited = replace(inherited, calls=calls)
        return old.controller.begin(settings, inherited)

    def _ocfs2_step(self, state, taken):
        if not _is_old(state):
            return super()._ocfs2_step(state, taken)
        self._stepped_at[self._number_of(state)] = self.now
        return released(self.release).controller.step(state, self.now, taken)

    def _next_wake(self, state, now):
        return released(self.release).timers.next_wake(state, now) if _is_old(state) else super()._next_wake(state, now)

    def _question(self, state):
        return released(self.release).self_check.question(state) if _is_old(state) else super()._question(state)

    def _handover_of(self, node):
        return released(self.release).handover.leave(node.ocfs2) if _is_old(node.ocfs2) else super()._handover_of(node)

    def _record_of(self, node):
        is_old = _is_old(node.ocfs2) or type(node.handover) is not type(NO_HANDOVER)
        if not is_old:
            return super()._record_of(node)
        if self.keeps_record and RELEASES.index(self.release) > RELEASES.index(WITHOUT_RECORD):
            notes = node.handover if node.ocfs2 is None else self._handover_of(node)
            return released(self.release).handover.for_next_boot(notes)
        self._without_record |= {self.life(node.number)}
        return NO_HANDOVER

    def _remembering(self, node, recoverers):
        """A boot of 0.3.0 leaves no record, although its version of the group protocol is the same."""
        return super()._remembering(node, [x for x in recoverers if x not in self._without_record])

    @property
    def _lacks_election(self):
        return RELEASES.index(self.release) <= RELEASES.index(WITHOUT_ELECTION)

    def can_fence(self, node, life):
        """An earlier release passes no fence on. Up to 0.6.0 it also waits for a lower node that has no method."""
        for lower in (self.nodes[n] for n in self.engine.engines[node.number].members if n < node.number):
            state = lower.ocfs2
            if _is_old(state) and lower.number not in state.fencing.unable and not super().can_fence(lower, life):
                has_method = state.settings.fencing is FencingKind.COMMAND
                if has_method or (_is_old(node.ocfs2) and self._lacks_election):
                    return False
        return super().can_fence(node, life)

    def _fences_serially(self, number):
        return _is_old(self.nodes[number].ocfs2)

    def _cluster_view(self, state, *keys, now):
        return (released(self.release).view.cluster if _is_old(state) else super()._cluster_view)(state, *keys, now=now)

    def _waits_beside_an_older_release(self, number):
        state = self.nodes[number].ocfs2
        return isinstance(state, State) and state.fencing.self_check.silence and not state.features.self_check

    def do(self, choice):
        # An answer or an attestation may end the wait when its expulsion is on its way already.
        self._answered_late |= {(n, self.now) for n in self.nodes if self._waits_beside_an_older_release(n)}
        super().do(choice)

    def _lose(self, number, how, call=None):
        """An older daemon cannot be told that a member waits for its own devices, and expels it."""
        if self._waits_beside_an_older_release(number) or (number, self.now) in self._answered_late:
            self.harm(number, "silent devices beside an older release")
        super()._lose(number, how, call)

    # What WITHOUT_SELF_CHECK does outside its controller.

    def _lacks_self_check(self, number):
        return self.release == WITHOUT_SELF_CHECK and _is_old(self.nodes[number].ocfs2)

    def _has_answer(self, node):
        return not self._lacks_self_check(node.number) and super()._has_answer(node)

    def _report_ended_calls(self, number):
        if not self._lacks_self_check(number):
            super()._report_ended_calls(number)

    def _is_wanted(self, call):
        state = self.nodes[call.caller.node].ocfs2
        if not _is_old(state):
            return super()._is_wanted(call)
        return self.release == WITHOUT_SELF_CHECK or released(self.release).calls.is_wanted(
            state, call.action.life, self.now
        )

    def _is_cut_off(self, number):
        """It takes any closed port for its own fence."""
        host = self.hosts[number]
        return bool(host.closed - host.silent) if self._lacks_self_check(number) else super()._is_cut_off(number)
