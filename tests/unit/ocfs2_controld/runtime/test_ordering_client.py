"""Matching descriptors to grants that arrive while the controller's actions are being carried out."""

from pathlib import Path

from libo2cb.kernel.locks import Descriptor, LockDirectory
from ocfs2_controld.core.events import OrderingDown, OrderingReceived, OrderingUp
from ocfs2_controld.runtime.ordering_client import OrderingClient
from protocol import framing, ordering

ONE, TWO, THREE = (1, "10.0.0.11", 7777), (2, "10.0.0.12", 7777), (3, "10.0.0.13", 7777)


def come(neighbour: OrderingClient, locks: LockDirectory, number: int) -> None:
    """Deliver a grant of this number's lock."""
    descriptor = locks.shared(number)
    assert descriptor is not None
    (text,) = framing.Decoder().feed(ordering.encode(ordering.Locked(number)))
    neighbour.record(text, descriptor)


def free(locks: LockDirectory, number: int) -> bool:
    """Whether nobody holds this number's lock."""
    taken: Descriptor | None = locks.exclusive(number)
    if taken is None:
        return False
    taken.close()
    return True


def test_grant_arriving_while_another_is_stored_is_not_confused_with_it(tmp_path: Path) -> None:
    reported: list[OrderingUp | OrderingDown | OrderingReceived] = []
    locks = LockDirectory(tmp_path)
    neighbour = OrderingClient(str(tmp_path / "ordering.sock"), frozenset({0}), reported.append, lambda _: None)

    come(neighbour, locks, 1)
    neighbour.next_descriptor()
    neighbour.keep(ONE)
    # The actions of that step are still in progress, for example in a thread, while the loop runs.
    come(neighbour, locks, 2)
    come(neighbour, locks, 3)
    neighbour.drop()
    for key in (TWO, THREE):
        neighbour.next_descriptor()
        neighbour.keep(key)
        neighbour.drop()

    assert not any(free(locks, number) for number in (1, 2, 3))
    neighbour.close_lock(THREE)
    assert [free(locks, number) for number in (1, 2, 3)] == [False, False, True]
    neighbour.close_lock(TWO)
    assert [free(locks, number) for number in (1, 2, 3)] == [False, True, True]
    neighbour.close()
    assert [free(locks, number) for number in (1, 2, 3)] == [True, True, True]


def test_descriptor_that_the_controller_does_not_keep_is_closed(tmp_path: Path) -> None:
    reported: list[OrderingUp | OrderingDown | OrderingReceived] = []
    locks = LockDirectory(tmp_path)
    neighbour = OrderingClient(str(tmp_path / "ordering.sock"), frozenset({0}), reported.append, lambda _: None)
    come(neighbour, locks, 1)
    come(neighbour, locks, 2)
    neighbour.next_descriptor()
    neighbour.drop()
    assert [free(locks, number) for number in (1, 2)] == [True, False]
    neighbour.next_descriptor()
    neighbour.next_descriptor()  # nothing more has arrived, so a descriptor that was not kept is closed
    assert free(locks, 2)
    assert all(isinstance(event, OrderingReceived) and event.descriptor for event in reported)
    neighbour.close()
