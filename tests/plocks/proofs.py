"""Simulation: long histories by chance. Search: all histories of small worlds."""

import hashlib
import io
import pickle
import random
import re
from functools import partial
from graphlib import TopologicalSorter
from unittest.mock import patch

from ocfs2_controld.plugins.plocks import held, manager
from tests.plocks.world import TROUBLE, LockWorld

_SERIAL = re.compile(rb"\x8a\x07.{5}NS", re.DOTALL)
"""A serial in a pickle. Only which of them are equal matters."""
SHORT = {
    "two want one byte": partial(LockWorld, ["W0 u0"], ["W0 c"]),
    "gifts cross": partial(LockWorld, ["w0 w1"], ["w1 w0"]),
    "readers upgrade": partial(LockWorld, ["r0 W0"], ["r0 g0 c"]),
    "a signal": partial(LockWorld, ["w0 u0"], ["W0"], signal=1),
    "a kill, one node": partial(LockWorld, ["w0 u0", "W0", "w0"], kill=1),
}
WORLDS = SHORT | {
    "turns": partial(LockWorld, ["W0 u0 W0 u0"], ["W0 u0 W0 c"]),
    "two kills and a signal, one node": partial(LockWorld, ["w0 u0", "W0 c"], kill=2, signal=1),
    "a kill": partial(LockWorld, ["W0 c"], ["W0"], kill=1),
    "a kill, two answers": partial(LockWorld, ["w0", "u1"], [], kill=1),
    "a death": partial(LockWorld, ["W0"], ["W0"], die=1),
    "a join": partial(LockWorld, ["w0 u0 w0"], ["W0 c"], outside=(2,)),
    "a leave": partial(LockWorld, ["w0 c w0"], ["W0"], leave=1),
    "a cut": partial(LockWorld, ["W0 c"], ["W0"], cut=1),
    "corosync restarts": partial(LockWorld, ["w0"], ["W0"], engine=1),
    "three nodes": partial(LockWorld, ["W0 c"], ["W0"], []),
}


def _program(chance, cells, files):
    words = []
    for _ in range(chance.randint(2, 14)):
        start = chance.randrange(cells)
        end = chance.choice((start, chance.randrange(start, cells)))
        words.append(f"{chance.choice('rwRWWuuccg')}{start}-{end}@{chance.randrange(files)}")
    return " ".join([*words, *(f"c@{number}" for number in range(files))])


def simulate(seed):
    """One history of two to five nodes; its steps."""
    chance = random.Random(seed)  # noqa: S311 (a seed is a history)
    nodes, cells, files = chance.choice((2, 2, 2, 3, 3, 5)), chance.choice((1, 2, 5)), chance.choice((1, 1, 2, 5))
    programs = [[_program(chance, cells, files) for _ in range(chance.randint(1, 3))] for _ in range(nodes)]
    trouble = {name: chance.choice((0, 0, 1, 4)) for name in TROUBLE}
    world = LockWorld(*programs, outside=chance.choice(((), (), (1,))), **trouble)
    paces, story = {}, []
    with (
        patch.object(manager, "IDLE_FILES", chance.choice((0, 9))),
        patch.object(held, "MAX_UNINDEXED", chance.choice((0, 1, 9))),
        patch.object(held, "MAX_INDEXED", chance.choice((1, 9))),
    ):
        while moves := world.moves():
            for move in moves:
                if move[:2] not in paces:
                    paces[move[:2]] = chance.choice((0.05, 1, 1, 5)) * (0.01 if move[0] in TROUBLE else 1)
            story += chance.choices(moves, [paces[move[:2]] for move in moves])
            world.do(story[-1])
            if chance.random() < 0.03:
                world.compact(story[-1][1])
                world.nodes[story[-1][1]].now += 0.007
            assert len(story) < 100_000, "no rest"
    return len(story)


def _key(world):
    pickler = pickle.Pickler(data := io.BytesIO())
    pickler.fast = True  # by value: which objects are the same one makes no other state
    pickler.dump(world)
    names = {}
    renamed = _SERIAL.sub(lambda found: names.setdefault(found[0], b"<%d>" % len(names)), data.getvalue())
    return hashlib.blake2b(renamed, digest_size=16).digest()


def search(name):
    """Every history of a world; how many states it has."""
    first = WORLDS[name]()
    seen = {_key(first): (next_states := [])}
    stack = [(first, (), next_states)]
    while stack:
        world, story, next_states = stack.pop()
        frozen, move = pickle.dumps(world), None
        try:
            for move in world.moves():
                after = pickle.loads(frozen)  # noqa: S301 (our own)
                after.do(move)
                after.compact(move[1])
                if (key := _key(after)) not in seen:
                    stack.append((after, (*story, move), seen.setdefault(key, [])))
                next_states.append(key)
        except AssertionError as error:
            error.add_note(f"{name}: {(*story, move)}")
            raise
    TopologicalSorter(seen).prepare()  # a circle: nodes that ask each other for ever
    return len(seen)
