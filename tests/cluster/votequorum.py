"""The model of corosync with the options of votequorum that the sandbox does not have."""

from libo2cb.engine.port import Configured, EngineUp
from libo2cb.engine.votes import Votes
from libo2cb.sandbox.engine.model import Cluster
from protocol.frozen import replace

WINDOW = 10.0
"""The default of last_man_standing_window, in seconds."""


class _WithVotes(Cluster):
    votes: Votes

    def _queue(self, key, queued):
        if isinstance(queued.event, EngineUp | Configured):
            queued = replace(queued, event=replace(queued.event, votes=self.votes))
        super()._queue(key, queued)


class QuorumDevice(_WithVotes):
    """The algorithm ffsplit: one vote, for the largest partition, or in a tie for that with the lowest node.

    So the vote moves when nodes boot behind a broken link, and a ring loses quorum without any change of its members.
    """

    votes = Votes(device=1)

    def _quorate(self, here):
        sides = {}
        for n in self._running():
            sides.setdefault(self.engines[n].side, set()).add(n)
        chosen = max(sides.values(), key=lambda side: (len(side), -min(side)), default=None)
        configured = {n.number for n in self.nodes}
        return self.votes.has_quorum(configured.intersection(here), configured, with_device=set(here) == chosen)

    def merge(self, **options):
        super().merge(**options)
        self._recount()

    def hang(self, node, **options):
        super().hang(node, **options)
        self._recount()

    def _end(self, node, unreceived):
        super()._end(node, unreceived)
        self._recount()


class TwoNodesWithoutWaiting(Cluster):
    """two_node with `wait_for_all: 0`: a node that boots alone has quorum."""

    def _quorate(self, _here):
        return True


class TwoNodesExpectingOne(_WithVotes):
    """two_node with `expected_votes: 1`, which leaves wait_for_all nobody to wait for."""

    votes = Votes(expected=1, together=True)

    def _quorate(self, _here):
        return True


class LastManStanding(_WithVotes):
    """The expected votes drop to those of a ring that has had quorum for WINDOW. It is used with wait_for_all."""

    votes = Votes(shrinking=True, together=True)

    def __init__(self, nodes, *, name, clock):
        super().__init__(nodes, name=name)
        self._clock = clock
        self._expected = {}
        self._formed = {}

    def _expected_by(self, n):
        engine = self.engines[n]
        if engine.ring is None:
            return len(self.nodes)
        return (
            len(engine.members) if engine.quorate and self._clock() >= self._formed[n] + WINDOW else self._expected[n]
        )

    def _form(self, here, unreceived=()):
        """A node without quorum takes over the expected votes of one that has it."""
        leading = [n for n in here if self.engines[n].quorate] or here
        expected = max(len(here), *map(self._expected_by, leading))
        whole = any(self.engines[n].whole and self.engines[n].quorate for n in here)
        for n in here:
            self._expected[n], self._formed[n] = expected, self._clock()
            self.engines[n] = replace(self.engines[n], whole=whole or self.engines[n].whole)
        super()._form(here, unreceived)

    def _quorate(self, here):
        expected = min(len(self.nodes), max(self._expected[n] for n in here))
        return any(self.engines[n].whole for n in here) and 2 * len(here) > expected
