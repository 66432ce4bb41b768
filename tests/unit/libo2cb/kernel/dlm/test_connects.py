"""The thread that aborts connects while a STOP is slow. tests/real/vm/test_dead_connect.py has the real kernel."""

import threading
from concurrent.futures import ThreadPoolExecutor
from queue import SimpleQueue
from types import SimpleNamespace

import pytest

from libo2cb.kernel.dlm import connects

GIVE_UP = 60


@pytest.fixture(autouse=True)
def _impatient(monkeypatch):
    monkeypatch.setattr(connects, "PATIENCE", 0.001)


def kernel(aborts):
    """A kernel without nodes, which notes the thread of each attempt to abort connects."""
    return SimpleNamespace(read=lambda *_: "21064", nodes=lambda: aborts.put(threading.current_thread()) or ())


def slow_stop():
    """Make a STOP that lasts for two attempts, and return their threads."""
    aborts = SimpleQueue()
    with connects.stopping(kernel(aborts)):
        return {aborts.get(timeout=GIVE_UP) for _ in range(2)}


def test_one_thread_serves_successive_stops_even_after_a_failed_one():
    first = slow_stop()
    with pytest.raises(FileNotFoundError), connects.stopping(kernel(SimpleQueue())):
        raise FileNotFoundError
    assert slow_stop() == first


def test_a_slow_stop_does_not_hide_that_of_another_thread():
    with connects.stopping(kernel(SimpleQueue())), ThreadPoolExecutor() as pool:
        assert pool.submit(slow_stop).result()


def test_a_lack_of_threads_prevents_no_stop_and_the_next_one_tries_again(monkeypatch):
    def refuse(_):
        raise RuntimeError

    def stops():
        with monkeypatch.context() as patch:
            patch.setattr(threading.Thread, "start", refuse)
            with connects.stopping(kernel(SimpleQueue())):
                pass
        return slow_stop()

    with ThreadPoolExecutor() as pool:
        assert pool.submit(stops).result()
