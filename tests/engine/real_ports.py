"""Ports on one real corosync, for tests of what only real corosync shows."""

import contextlib
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, TypeVar

from libo2cb.engine.corosync.channel import CorosyncChannel
from libo2cb.engine.corosync.membership import CorosyncMembership
from libo2cb.engine.port import ChannelEvent, ChannelMembers, ChannelRing, Members, MembershipEvent
from tests.engine.adapters import Corosync
from tests.engine.recorder import PATIENCE, EventRecorder

E = TypeVar("E")


def has(kind: type[Any]) -> Callable[[list[E]], bool]:
    return lambda events: any(isinstance(e, kind) for e in events)


@asynccontextmanager
async def membership(
    engine: Corosync, node: int = 1
) -> AsyncIterator[tuple[CorosyncMembership, EventRecorder[MembershipEvent]]]:
    port, recorder = engine.membership(node, "o2cb"), EventRecorder[MembershipEvent]()
    await port.start(recorder)
    try:
        await recorder.until(has(Members))
        yield port, recorder
    finally:
        await port.close()


@asynccontextmanager
async def channel(
    engine: Corosync, node: int = 1
) -> AsyncIterator[tuple[CorosyncChannel, EventRecorder[ChannelEvent]]]:
    port, recorder = engine.channel(node, "ocfs2"), EventRecorder[ChannelEvent]()
    await port.start(recorder)
    try:
        await recorder.until(lambda events: {ChannelMembers, ChannelRing} <= {type(e) for e in events})
        yield port, recorder
    finally:
        await port.close()


@asynccontextmanager
async def hung(engine: Corosync, node: int = 1) -> AsyncIterator[None]:
    """Suspend corosync during the block. If something waits for it, it is resumed later and the test fails."""
    rescued = threading.Event()

    def rescue() -> None:
        rescued.set()
        engine.cluster.resume(node)

    alarm = threading.Timer(PATIENCE, rescue)
    await engine.do(node, "hang")
    alarm.start()
    try:
        yield
    finally:
        alarm.cancel()
        with contextlib.suppress(AssertionError):  # the test has killed it
            await engine.do(node, "resume")
    assert not rescued.is_set(), "something blocked on the hung corosync"


def descriptors() -> int:
    return len(list(Path("/proc/self/fd").iterdir()))


def workers() -> list[threading.Thread]:
    return [t for t in threading.enumerate() if t.name.startswith("corosync")]
