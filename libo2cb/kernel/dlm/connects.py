"""Keeps recovery from waiting for the kernel's TCP connect to a failed node.

Linux 6.12 and later hold the lock of a connection while they connect (dlm_connect in fs/dlm/lowcomms.c). If the peer
has failed, that lasts until TCP gives up, after two minutes. Two calls wait for that lock, and cannot be interrupted:

- the removal of that node's entry;
- the STOP of a lockspace whose recovery is just adding that node.

So such connects are aborted. That is always safe: to the DLM it is a refused connection, and if it still needs the
node, it tries again after a second. No route or filter is changed, so nothing can hinder the node's next boot.
"""

import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from queue import SimpleQueue
from typing import Final, TypeAlias

from libo2cb.errors import KernelRefusal
from libo2cb.kernel.dlm.calls import CLUSTER, Calls
from libo2cb.kernel.dlm.port import DlmNode
from libo2cb.kernel.network import tcp

PATIENCE: Final = 0.5
"""Seconds after which a call is taken to wait for a connect."""

_Call: TypeAlias = "tuple[threading.Lock, Callable[[], None]]"
"""A lock that is held during a call, and what to do while the call is slow."""


@contextmanager
def removing(calls: Calls, number: int) -> Iterator[None]:
    """Around the removal of a node's entry."""
    node = calls.node(number)  # it cannot be read during the removal
    nodes = [node] if node else []
    # Also beforehand: if this process is killed, only the thread that is in the kernel remains.
    _abort(calls, lambda: nodes)
    with _while_slow(lambda: _abort(calls, lambda: nodes)):
        yield


@contextmanager
def stopping(calls: Calls) -> Iterator[None]:
    """Around a STOP. The kernel does not say for which node it waits."""
    with _while_slow(lambda: _abort(calls, calls.nodes)):
        yield


def _abort(calls: Calls, nodes: Callable[[], Iterable[DlmNode]]) -> None:
    with suppress(KernelRefusal, OSError):  # then the call takes as long as TCP does
        port = int(calls.read(*CLUSTER, "tcp_port"))
        for node in nodes():
            if node.addresses and not node.local:
                tcp.abort_connects(node.addresses[0], port)


class _Watcher(threading.local):
    """A second thread for each calling thread. It stays, because starting one costs more than most STOPs do."""

    def __init__(self) -> None:
        self._calls: SimpleQueue[_Call] = SimpleQueue()
        self._thread: threading.Thread | None = None

    @contextmanager
    def while_slow(self, action: Callable[[], None]) -> Iterator[None]:
        """Repeat an action after each PATIENCE, until the block ends."""
        running = threading.Lock()
        with running:
            with suppress(RuntimeError):  # a lack of threads must not prevent the call
                if self._thread is None or not self._thread.is_alive():
                    self._thread = threading.Thread(target=_watch, args=[self._calls], name="dlm-connects", daemon=True)
                    self._thread.start()
                self._calls.put((running, action))
            yield


def _watch(calls: SimpleQueue[_Call]) -> None:
    while True:
        running, action = calls.get()
        while not running.acquire(timeout=PATIENCE):
            action()


_while_slow: Final = _Watcher().while_slow
