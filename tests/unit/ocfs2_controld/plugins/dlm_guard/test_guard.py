"""A and B are ours. C is a dlm_controld."""

from dataclasses import replace

import pytest

from libo2cb.engine.port import ChannelDown, ChannelMembers, Delivered
from ocfs2_controld.core.events import NOT_CHECKED
from ocfs2_controld.plugins.dlm_guard.guard import EvictNode, GuardState, RejectStart, decide, handle_event, join_block
from protocol.dlm_controld import handshake
from tests.unit.ocfs2_controld.plugin_support import A, B, C, state_of

IDLE, MOUNTED = state_of(A, B), state_of(A, B, vm=(1, 2))
STARTS, RUNS = Delivered(C, handshake(3, 0)), Delivered(C, handshake(3, 3))
FREE = ("", False)


def group(*members):
    return ChannelMembers(members, (), ())


def play(state, *events, known=None):
    known, done = known or GuardState(), []
    for event in events:
        known, actions = decide(handle_event(known, event), state)
        done += actions
    return known, done, join_block(known, state)


def test_nothing_is_joined_before_the_group_is_known_to_be_ours():
    assert play(IDLE)[2] == play(IDLE, group(A, B), ChannelDown("gone"))[2] == (NOT_CHECKED, False)
    assert play(IDLE, group(A, B))[2] == FREE
    assert play(IDLE, group(A, B, C))[2] == (
        "n3: dlm_controld may be running there; unmount there, then stop it",
        False,
    )


def test_exit_of_one_of_our_daemons_is_not_a_conflict():
    known, _, _ = play(IDLE, group(A, B))
    assert play(state_of(A), group(A, B), known=known)[1:] == ([], FREE)


@pytest.mark.parametrize("payload", [handshake(2), b"", b"\xff" * 200, handshake(2, 3)[:-1]])
def test_our_own_handshake_and_garbage_change_nothing(payload):
    assert play(MOUNTED, group(A, B), Delivered(B, payload))[1:] == ([], FREE)


@pytest.mark.parametrize("state", [IDLE, MOUNTED])
def test_starting_dlm_controld_is_rejected(state):
    assert play(state, group(A, B, C), STARTS, group(A, B))[1:] == ([RejectStart(3)], FREE)


def test_dlm_controld_that_was_first_is_left_alone_until_it_exits():
    known, done, (why, sure) = play(IDLE, group(A, C), RUNS, group(C))
    assert (known.joined, done, sure) == (False, [], True)
    assert why.startswith("dlm_controld runs on n3")
    known, _, barred = play(IDLE, group(), known=known)
    assert (known.joined, barred) == (True, (NOT_CHECKED, False))


def test_dlm_controld_beside_our_mounts_is_evicted_once_and_only_with_quorum():
    alone = replace(MOUNTED, engine=replace(MOUNTED.engine, quorate=False))
    known, done, _ = play(alone, group(A, B, C), RUNS)
    assert done == []
    assert play(MOUNTED, RUNS, RUNS, group(A, B), known=known)[1:] == ([EvictNode(3)], FREE)


def test_mounts_wait_for_a_node_that_is_switching_daemons():
    three = replace(IDLE.engine, members=frozenset({1, 2, 3}))
    known, _, (why, _) = play(replace(IDLE, engine=three), group(A, C), RUNS, group(), group(A, B))
    assert why.startswith("n3: dlm_controld has exited")
    assert play(replace(state_of(A, B, C), engine=three), group(A, B, C), known=known)[2] == FREE
    gone = replace(three, members=frozenset({1, 2}))
    assert play(replace(IDLE, engine=gone), group(A, B), known=known)[2] == FREE
