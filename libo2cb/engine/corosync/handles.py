"""What the connections to corosync's four libraries have in common: see cpg.py, quorum.py, cmap.py and cfg.py.

A library runs its callbacks inside its dispatch function. Our callbacks only queue a plain value, which take() yields
after the library has returned. So an event handler may do anything, even close the connection, and exceptions are
raised where they can be caught.

Only one thread at a time may use a connection. take() and mcast() never wait for corosync. Everything else does, and
blocks indefinitely while corosync hangs.
"""

from collections import deque
from collections.abc import Callable, Iterator
from types import TracebackType
from typing import Any, ClassVar, Final, Generic, Self, TypeVar

from libo2cb.engine.corosync.errors import OK, TRY_AGAIN, CorosyncError
from libo2cb.engine.corosync.libraries import FFI, call, libraries

DISPATCH_ONE_NONBLOCKING: Final = 4
MODEL_V1: Final = 1
E = TypeVar("E")


class Handle(Generic[E]):
    """An open connection of one library.

    Args:
        number: the library's handle.
    """

    LIBRARY: ClassVar[str]
    PREFIX: ClassVar[str]
    OPEN: ClassVar[dict[int, Any]]
    """This library's open connections by handle, so that a callback can find its connection."""

    def __init__(self, number: int) -> None:
        self._number = number
        self._library = getattr(libraries(), self.LIBRARY)
        self._said: deque[E] = deque()
        self._failed: BaseException | None = None
        self.OPEN[number] = self

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.finalize()

    def fileno(self) -> int:
        """Return a descriptor that is readable while take() has events, or once the connection is lost."""
        fd = FFI.new("int *")
        call(self._library, f"{self.PREFIX}_fd_get", self._number, fd)
        return int(fd[0])

    def take(self, limit: int) -> Iterator[E]:
        """Yield up to `limit` pending events. Never blocks.

        Raises:
            CorosyncError: the connection is lost.
        """
        dispatch = getattr(self._library, f"{self.PREFIX}_dispatch")
        for _ in range(limit):
            if self._number not in self.OPEN:
                return  # the handler of the previous event closed the connection
            error = dispatch(self._number, DISPATCH_ONE_NONBLOCKING)
            if self._failed is not None:
                failed, self._failed = self._failed, None
                raise failed
            while self._said:
                yield self._said.popleft()
            if error == TRY_AGAIN:
                return
            if error != OK:
                raise CorosyncError(f"{self.PREFIX}_dispatch", error)

    def finalize(self) -> None:
        """Close the connection; idempotent. May block while corosync hangs."""
        if self.OPEN.pop(self._number, None) is not None:
            getattr(self._library, f"{self.PREFIX}_finalize")(self._number)  # releases everything even if it fails

    def emit(self, event: E) -> None:
        """Queue an event; called by the callbacks."""
        self._said.append(event)

    def fail(self, error: BaseException) -> None:
        """Record a callback's exception for take() to raise."""
        self._failed = error


def to_text(raw: bytes) -> str:
    """Decode a string of corosync, which need not be UTF-8."""
    return raw.decode("utf-8", "surrogateescape")


def to_numbers(array: Any, size: int) -> tuple[int, ...]:
    """Copy a C array of node ids; an empty one may be NULL."""
    return tuple(FFI.unpack(array, size)) if size else ()


def as_callback(kind: str, opened: dict[int, Any]) -> Callable[[Callable[..., object]], Any]:
    """Return a decorator that makes a C callback from a function of the arguments after the handle.

    The function's result is queued as an event. An exception is saved for take(), so that it is not lost in C.
    """

    def make(read: Callable[..., object]) -> Any:
        def called(number: int, *arguments: Any) -> None:
            handle = opened[number]
            try:
                handle.emit(read(*arguments))
            except BaseException as error:  # noqa: BLE001 (take() raises it)
                handle.fail(error)

        return FFI.callback(kind, called)

    return make
