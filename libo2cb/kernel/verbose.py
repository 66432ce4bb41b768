r"""Optional line-by-line tracing of what the library does.

The library prints nothing by default. Once a stream is set for a scope, each message and each system call in that scope
becomes one line:

    o2cb: -> @ocfs2_controld_sock 256 bytes: MOUNT ocfs2 94A9... demo /dev/vdb ocfs2
    o2cb: <- @ocfs2_controld_sock 256 bytes: STATUS 0 OK
    o2cb: rmdir("cluster/c/node/n3") = -1 EBUSY (Device or resource busy)
    ocfs2: pread(3, 512, 8192) = 512

`verbosef` and `traced_call` trace calls; `sent` and `received` trace messages.

While a scope is off, tracing costs one test and no formatting, so pass values rather than formatted strings. Write
errors (a closed, full or broken stream) are ignored: tracing must never break the traced operation.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from enum import Enum
from typing import TextIO

from libo2cb.wording import errno_text, one_line, shown

ARGUMENT_LIMIT = 256
"""Maximum number of characters traced for a string argument or message."""

Result = int | str | BaseException | None
"""The result of a system call: a number, a string, the exception that it raised, or None for plain success."""


class Scope(Enum):
    """The part of the library that a trace line comes from."""

    O2CB = "o2cb"
    OCFS2 = "ocfs2"
    O2DLM = "o2dlm"


_streams: dict[Scope, TextIO] = {}


def o2cb_set_verbose(stream: TextIO | None) -> None:
    """Trace node tree operations and all socket traffic to this stream; None turns it off."""
    _set(Scope.O2CB, stream)


def ocfs2_set_verbose(stream: TextIO | None) -> None:
    """Trace volume and mount table operations to this stream; None turns it off."""
    _set(Scope.OCFS2, stream)


def o2dlm_set_verbose(stream: TextIO | None) -> None:
    """Trace lock manager operations to this stream; None turns it off."""
    _set(Scope.O2DLM, stream)


@contextmanager
def trace_everything(stream: TextIO | None) -> Iterator[None]:
    """Trace all scopes to this stream for the duration of the block; None traces nothing."""
    setters = (o2cb_set_verbose, ocfs2_set_verbose, o2dlm_set_verbose)
    try:
        for setter in setters:
            setter(stream)
        yield
    finally:
        for setter in setters:
            setter(None)


def _set(scope: Scope, stream: TextIO | None) -> None:
    if stream is None:
        _streams.pop(scope, None)
    else:
        _streams[scope] = stream


def verbose(scope: Scope) -> bool:
    """Return whether the scope is traced, for callers whose arguments are expensive to build."""
    return scope in _streams


def verbosef(scope: Scope, call: str, *arguments: object, result: Result = None) -> None:
    """Trace one system call, or anything that can be shown as one.

    Args:
        scope: the trace scope.
        call: name of the call: "mkdir".
        arguments: its arguments. Strings are quoted; bytes are shown by length.
        result: its result. An exception with an `errno` (OSError, KernelRefusal) is shown as
            "-1 EBUSY (Device or resource busy)", any other by its type and message, and None as 0.
    """
    if scope not in _streams:
        return
    _trace(scope, f"{call}({', '.join(map(_argument, arguments))}) = {_result(result)}")


def sent(scope: Scope, peer: str, size: int, text: str) -> None:
    """Trace an outgoing message.

    Args:
        scope: the trace scope.
        peer: the socket's name.
        size: bytes on the wire.
    """
    if scope in _streams:
        _trace(scope, _message("->", peer, size, text))


def received(scope: Scope, peer: str, size: int, text: str) -> None:
    """Trace an incoming message; the arguments are as for `sent`."""
    if scope in _streams:
        _trace(scope, _message("<-", peer, size, text))


@contextmanager
def traced_call(scope: Scope, call: str, *arguments: object) -> Iterator[None]:
    """Trace the single call in the block, with its exception if it raises one."""
    try:
        yield
    except BaseException as error:
        verbosef(scope, call, *arguments, result=error)
        raise
    verbosef(scope, call, *arguments)


def _message(arrow: str, peer: str, size: int, text: str) -> str:
    return f"{arrow} {peer} {size} byte{'' if size == 1 else 's'}: {shown(text, ARGUMENT_LIMIT)}"


def _argument(value: object) -> str:
    if isinstance(value, str):
        return f'"{shown(value, ARGUMENT_LIMIT)}"'
    if isinstance(value, (bytes, bytearray, memoryview)):
        return f"<{len(value)} bytes>"
    return str(value)


def _result(result: Result) -> str:
    if result is None:
        return "0"
    if isinstance(result, str):
        return f'"{shown(result, ARGUMENT_LIMIT)}"'
    if isinstance(result, BaseException):
        errno = getattr(result, "errno", None)
        if isinstance(errno, int):
            return f"-1 {errno_text(errno)}"
        return f"{type(result).__name__}: {result}" if str(result) else type(result).__name__
    return str(result)


def _trace(scope: Scope, line: str) -> None:
    # One write per line, so that lines from two threads do not interleave. ValueError comes from a closed stream, or
    # from one with a strict encoding that rejects a name.
    with suppress(OSError, ValueError):
        stream = _streams[scope]
        stream.write(f"{scope.value}: {one_line(line)}\n")
        stream.flush()
