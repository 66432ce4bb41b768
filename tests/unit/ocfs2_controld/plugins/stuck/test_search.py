"""Two nodes are about to fence a stuck node each. In no order of their samples and messages do both begin."""

from copy import deepcopy
from dataclasses import replace

import pytest

from libo2cb.engine.port import ChannelMember, Delivered
from ocfs2_controld.core.events import FenceStuck
from protocol.stuck import Evidence, Proposal, encode
from tests.support.stuck_scene import Scene

FENCERS, TARGETS, SAMPLES = (1, 3), (2, 4), 2


@pytest.mark.long
def test_two_fences_never_begin_together():
    it, samples = Scene(4, F=(1, 2), G=(3, 4)), {}
    w = it.cluster
    w.tamper = lambda n, *sample: samples.update({n: sample}) or sample
    for n in TARGETS:
        it.on_disk_fault(n, "FG", "stalls", 1000.0)
    for n in FENCERS:
        w.watchers[n].machine._retry_at = w.now + 50
    assert it.fenced_after(50) == []
    evidence = w.watchers[1].machine.evidence(w.nodes[1].ocfs2, w.now)

    def step(n, machine, read, sampled, log, *, takes_sample):
        """The targets answer a proposal at once."""
        machine, (seen, details), state = deepcopy(machine), samples[n], w.nodes[n].ocfs2
        if takes_sample:
            actions = machine.testify(state, w.now, replace(seen, at=w.now), details)
        else:
            actions = machine.receive(state, w.now, log[read])
        sent = [(n, x) for x in actions if isinstance(x, Evidence | Proposal)]
        sent += [(t, replace(evidence[t], answers=x.name)) for x in actions if isinstance(x, Proposal) for t in TARGETS]
        log = (*log, *(Delivered(ChannelMember(sender, 0), encode(x)) for sender, x in sent))
        begins = any(isinstance(x, FenceStuck) for x in actions)
        return (machine, read + (not takes_sample), sampled + takes_sample), log, begins

    todo, known, outcomes = [({n: (w.watchers[n].machine, 0, 0) for n in FENCERS}, (), ())], set(), set()
    while todo:
        nodes, log, begun = todo.pop()
        outcomes.add(begun)
        for n, (_, read, sampled) in nodes.items():
            for takes_sample in ([True] if sampled < SAMPLES else []) + ([False] if read < len(log) else []):
                node, longer, begins = step(n, *nodes[n], log, takes_sample=takes_sample)
                after = nodes | {n: node}, longer, begun + ((n,) if begins else ())
                if (key := (*(each[1:] for each in after[0].values()), *after[1:])) not in known:
                    known.add(key)
                    todo.append(after)
    assert outcomes == {(), (1,), (3,)}
