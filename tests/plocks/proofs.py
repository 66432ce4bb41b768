"""Simulation runs long random histories. Search explores all histories of small scenarios."""

import hashlib
import io
import pickle
import random
import re
from functools import partial
from graphlib import TopologicalSorter
from unittest.mock import patch

from ocfs2_controld.plugins.plocks import held, manager
from tests.plocks.world import FAULTS, LockCluster

_SERIAL = re.compile(rb"\x8a\x07.{5}NS", re.DOTALL)
"""A serial in a pickle. Only which of them are equal matters."""
SHORT = {
    "two want one byte": partial(LockCluster, ["W0 u0"], ["W0 c"]),
    "GIVEs cross": partial(LockCluster, ["w0 w1"], ["w1 w0"]),
    "readers upgrade": partial(LockCluster, ["r0 W0"], ["r0 g0 c"]),
    "a signal": partial(LockCluster, ["w0 u0"], ["W0"], signal=1),
    "a kill, one node": partial(LockCluster, ["w0 u0", "W0", "w0"], kill=1),
}
SCENARIOS = SHORT | {
    "turns": partial(LockCluster, ["W0 u0 W0 u0"], ["W0 u0 W0 c"]),
    "hand over hand": partial(LockCluster, ["W0 W1 u0 W2 c"], ["W1 W2 u1 c"]),
    "two kills and a signal, one node": partial(LockCluster, ["w0 u0", "W0 c"], kill=2, signal=1),
    "a kill": partial(LockCluster, ["W0 c"], ["W0"], kill=1),
    "a kill, two answers": partial(LockCluster, ["w0", "u1"], [], kill=1),
    "a death": partial(LockCluster, ["W0"], ["W0"], die=1),
    "a join": partial(LockCluster, ["w0 u0 w0"], ["W0 c"], outside=(2,)),
    "a leave": partial(LockCluster, ["w0 c w0"], ["W0"], leave=1),
    "a cut": partial(LockCluster, ["W0 c"], ["W0"], cut=1),
    "corosync restarts": partial(LockCluster, ["w0"], ["W0"], engine=1),
    "three nodes": partial(LockCluster, ["W0 c"], ["W0"], []),
}


def _program(rng, cells, files):
    words = []
    for _ in range(rng.randint(2, 14)):
        start = rng.randrange(cells)
        end = rng.choice((start, rng.randrange(start, cells)))
        words.append(f"{rng.choice('rwRWWuuccg')}{start}-{end}@{rng.randrange(files)}")
    return " ".join([*words, *(f"c@{number}" for number in range(files))])


def simulate(seed):
    """Run one history of two to five nodes, and return its number of steps."""
    rng = random.Random(seed)  # noqa: S311 (a seed is a history)
    nodes, cells, files = rng.choice((2, 2, 2, 3, 3, 5)), rng.choice((1, 2, 5)), rng.choice((1, 1, 2, 5))
    programs = [[_program(rng, cells, files) for _ in range(rng.randint(1, 3))] for _ in range(nodes)]
    faults = {name: rng.choice((0, 0, 1, 4)) for name in FAULTS}
    cluster = LockCluster(*programs, outside=rng.choice(((), (), (1,))), **faults)
    weights, history = {}, []
    with (
        patch.object(manager, "IDLE_FILES", rng.choice((0, 9))),
        patch.object(held, "MAX_UNINDEXED", rng.choice((0, 1, 9))),
        patch.object(held, "MAX_INDEXED", rng.choice((1, 9))),
    ):
        while moves := cluster.moves():
            for move in moves:
                if move[:2] not in weights:
                    weights[move[:2]] = rng.choice((0.05, 1, 1, 5)) * (0.01 if move[0] in FAULTS else 1)
            history += rng.choices(moves, [weights[move[:2]] for move in moves])
            cluster.do(history[-1])
            if rng.random() < 0.03:
                cluster.compact(history[-1][1])
                cluster.nodes[history[-1][1]].now += 0.007
            assert len(history) < 100_000, "it never settles"
    return len(history)


def _key(cluster):
    pickler = pickle.Pickler(data := io.BytesIO())
    pickler.fast = True  # by value: which objects are the same one makes no other state
    pickler.dump(cluster)
    names = {}
    renamed = _SERIAL.sub(lambda found: names.setdefault(found[0], b"<%d>" % len(names)), data.getvalue())
    return hashlib.blake2b(renamed, digest_size=16).digest()


def search(name):
    """Explore every history of a scenario, and return its number of states."""
    first = SCENARIOS[name]()
    seen = {_key(first): (next_states := [])}
    stack = [(first, (), next_states)]
    while stack:
        cluster, history, next_states = stack.pop()
        frozen, move = pickle.dumps(cluster), None
        try:
            for move in cluster.moves():
                after = pickle.loads(frozen)  # noqa: S301 (our own)
                after.do(move)
                after.compact(move[1])
                if (key := _key(after)) not in seen:
                    stack.append((after, (*history, move), seen.setdefault(key, [])))
                next_states.append(key)
        except AssertionError as error:
            error.add_note(f"{name}: {(*history, move)}")
            raise
    TopologicalSorter(seen).prepare()  # a cycle: nodes that ask each other for ever
    return len(seen)
