"""When a node logs in under its own name, only to see that its array is running."""

from unittest.mock import Mock

from ocfs2_controld.plugins.reservations.login_queue import LoginQueue
from protocol.reservations import Session

OURS, BACKUP = Session("iqn.n1", "iqn.disks", 1, 1), Session("iqn.n1", "iqn.backup", 1, 2)
THEIRS, HARMLESS = Session("iqn.n2", "iqn.disks", 1, 1), Session("iqn.n1", "iqn.disks", 1, 0)
UP, DOWN = {OURS: True, BACKUP: True}, {OURS: False, BACKUP: False}


def after(error="", *, late=False, ended=True):
    queue = LoginQueue()
    queue.add(THEIRS, Mock(error=error, is_unanswered=late, wait=lambda _: ended))
    queue.collect()
    return queue


def test_a_lost_connection_alone_causes_no_login():
    assert LoginQueue().due(DOWN, []) == []


def test_a_node_that_knows_of_a_held_write_joins_the_queue_once_it_loses_its_connection():
    assert LoginQueue().due(UP, [THEIRS]) == []
    assert LoginQueue().due(DOWN, [THEIRS]) == [HARMLESS]


def test_a_new_daemon_takes_the_place_of_a_login_that_has_ended_with_the_old_one():
    old, new = after(ended=False), LoginQueue()
    assert old.due(DOWN, [THEIRS]) == []
    new.waiting = old.waiting
    assert new.due(UP, []) == [HARMLESS]


def test_only_an_answer_ends_the_queue():
    assert after(late=True).due(UP, []) == after("connection refused").due(UP, []) == []
    assert after("closed after 15 s", late=True).due(UP, []) == [HARMLESS]
