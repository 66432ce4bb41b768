"""This engine's MembershipPort and ChannelPort.

The ports of a process share one Session. Its thread does all I/O, because any call on the volume can block.
"""

import asyncio
import itertools
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from libo2cb.config import Config
from libo2cb.engine.o2cb.follower import KEEPER, MAX_MESSAGE_BYTES, Follower, Subscription
from libo2cb.engine.o2cb.host import Host
from libo2cb.engine.port import ChannelDown, ChannelEvent, Configured, EngineDown, EngineUp, MembershipEvent
from protocol.frozen import replace

MIN_POLL_SECONDS: Final = 0.01
MAX_POLL_SECONDS: Final = 0.25
RETRY_SECONDS: Final = 1.0
SLOW_SECONDS: Final = 5.0
"""The time after which status says that the control volume does not answer (invariant 17)."""
CLOSE_SECONDS: Final = 15.0
MAX_QUEUED_MESSAGES: Final = 20_000

_SLOW: Final = (
    "the control volume does not answer, so mounts and recovery wait; that is normal while O2CB recovers a node"
)
_FROZEN: Final = (
    "the control volume has not answered for longer than O2CB needs to recover a node: check its disk, and the"
    " kernel's log (dmesg) on all nodes"
)
_serials: Final = itertools.count(1)


class Session:
    """The thread that runs a process's Follower for as long as one of its ports is open.

    Args:
        release: called when the last port has closed.
    """

    def __init__(self, follower: Follower, release: Callable[[], None] = lambda: None) -> None:
        self.follower = follower
        self.wake = threading.Event()
        self._release = release
        self._lock = threading.Lock()
        self._ports = 0
        self._running = False
        self._step_began: float | None = None

    @property
    def blocked_seconds(self) -> float:
        """How long the Follower's present step has taken so far."""
        began = self._step_began
        return 0.0 if began is None else time.monotonic() - began

    def attach(self) -> None:
        """Note that a port has opened, and start the thread for the first."""
        with self._lock:
            self._ports += 1
            if not self._running:
                threading.Thread(target=self._run, name="control volume", daemon=True).start()
                self._running = True

    def detach(self) -> None:
        """Note that a port has closed. The thread ends after the last."""
        with self._lock:
            self._ports -= 1
        self.wake.set()

    def _run(self) -> None:
        busy_at = time.monotonic()
        while self._is_needed():
            self.wake.clear()
            self._step_began = time.monotonic()
            busy = self._step()
            self._step_began = None
            if busy:
                busy_at = time.monotonic()
            elif self.follower.connected:
                # Messages come in bursts, so poll quickly after a record, and more slowly the longer it is quiet.
                self.wake.wait(min(MIN_POLL_SECONDS + (time.monotonic() - busy_at) / 8, MAX_POLL_SECONDS))
            else:
                self.wake.wait(RETRY_SECONDS)

    def _step(self) -> bool:
        try:
            return self.follower.step()
        except Exception as error:  # noqa: BLE001 (without this thread the node would stay frozen)
            self.follower.fail(f"the engine failed with {error!r}, and tries again: please report this")
            return False

    def _is_needed(self) -> bool:
        with self._lock:
            if not self._ports:
                self.follower.disconnect()
                self._release()
                self._running = False
            return self._running


_sessions: Final[list[Session]] = []


def current_session() -> Session | None:
    """Return the session of this process, if it has made a port."""
    return _sessions[0] if _sessions else None


def _session_for(config: Config) -> Session:
    if not _sessions:
        host = Host(config)
        _sessions.append(Session(Follower(host, config.cluster.port, config.timeouts.grace), host.close))
    return _sessions[0]


def membership(config: Config, listener: str) -> "O2cbMembership":
    """Return a MembershipPort on this process's session."""
    return O2cbMembership(_session_for(config), listener)


def channel(config: Config, listener: str) -> "O2cbChannel":
    """Return a ChannelPort on this process's session."""
    return O2cbChannel(_session_for(config), listener)


class _Port:
    """The base class of both ports. It runs on the event loop, except for `_post`."""

    def __init__(self, session: Session, listener: str) -> None:
        self._session = session
        self._listener = listener
        self._subscription: Subscription | None = None
        self._up = False
        self._reason = ""

    async def start(self, sink: Callable[[Any], None]) -> None:
        """Start delivering events."""
        self._loop, self._sink = asyncio.get_running_loop(), sink
        self._subscribe()
        self._session.attach()
        self._watchdog = self._loop.create_task(self._watch(), name="control volume")

    async def close(self) -> None:
        """Close the port, after waiting for a limited time until what it has to write is in the log."""
        subscription, self._subscription = self._subscription, None
        if subscription is None:
            return
        self._watchdog.cancel()
        subscription.closing = True
        self._session.wake.set()
        deadline = time.monotonic() + CLOSE_SECONDS
        try:
            while self._writes_on_close and self._session.follower.connected and time.monotonic() < deadline:
                if subscription.ended:
                    break
                await asyncio.sleep(MIN_POLL_SECONDS)
        finally:
            subscription.ended = True
            self._session.detach()

    @property
    def _writes_on_close(self) -> bool:
        return True

    def _serial(self) -> int | None:
        return None

    def _subscribe(self) -> None:
        self._subscription = subscription = Subscription(self._listener, lambda _: None, self._serial())
        subscription.deliver = partial(self._post, subscription)
        self._session.follower.subscribe(subscription)

    def _post(self, subscription: Subscription, event: MembershipEvent | ChannelEvent) -> None:
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._receive, subscription, event)

    def _receive(self, subscription: Subscription, event: MembershipEvent | ChannelEvent) -> None:
        if subscription is not self._subscription:
            return
        if not isinstance(event, EngineDown | ChannelDown):
            self._up, self._reason = True, ""
            self._deliver(event)
            return
        if self._up or subscription.ended:
            # Messages that are still queued belong to the old connection, and must not be sent on the new one.
            self._up, subscription.ended = False, True
            self._subscribe()
        if event.reason != self._reason:
            self._reason = event.reason
            self._deliver(event)

    def _deliver(self, event: MembershipEvent | ChannelEvent) -> None:
        self._sink(event)

    def _fail(self, reason: str) -> None:
        if (subscription := self._subscription) is not None:
            self._receive(subscription, EngineDown(reason) if subscription.serial is None else ChannelDown(reason))

    async def _watch(self) -> None:
        """Report a control volume that is slow or frozen.

        That happens before the grace time ends, so no node is blamed for it (rule 10).
        """
        while True:
            await asyncio.sleep(SLOW_SECONDS / 5)
            blocked, setup = self._session.blocked_seconds, self._session.follower.setup
            if setup is not None and blocked > setup.longest_stall:
                self._fail(_FROZEN)
            elif blocked > SLOW_SECONDS and not self._up:
                self._fail(_SLOW)
            else:
                self._note_slowness(slow=blocked > SLOW_SECONDS)

    def _note_slowness(self, *, slow: bool) -> None:
        """Tell the daemon whether the control volume is slow. Only the membership port has an event for that."""


class O2cbMembership(_Port):
    """This engine's MembershipPort. That of o2cb_controld also makes the node join, and leave when it closes."""

    _configured: Configured | None = None
    _slow = False

    def answer_shutdown(self, question: int, allow: bool, reason: str) -> None:
        """Do nothing. O2CB never asks: the pin keeps it from stopping."""

    def evict(self, node: int, reason: str) -> None:  # noqa: ARG002 (the log has no room for it)
        """Remove a member. It stays armed, and joins again after a pause if its o2cb_controld runs."""
        if node in self._session.follower.roster.members:
            self._session.follower.evictions.add(node)

    put_out = evict

    @property
    def _writes_on_close(self) -> bool:
        return self._listener == KEEPER

    def _deliver(self, event: MembershipEvent | ChannelEvent) -> None:
        if isinstance(event, EngineUp | Configured):
            self._configured = Configured(event.nodes, notes=event.notes, votes=event.votes, detection=event.detection)
            self._slow = False
        self._sink(event)

    def _note_slowness(self, *, slow: bool) -> None:
        if self._up and self._configured is not None and slow != self._slow:
            self._slow = slow
            self._sink(replace(self._configured, notes=self._configured.notes + ((_SLOW,) if slow else ())))


class O2cbChannel(_Port):
    """This engine's ChannelPort, whose messages go through the log."""

    def send(self, payload: bytes) -> None:
        """Queue a message for the log.

        Raises:
            ValueError: it is too large.
        """
        if len(payload) > MAX_MESSAGE_BYTES:
            raise ValueError(f"a message has at most {MAX_MESSAGE_BYTES} bytes, not {len(payload)}")
        if not self._up or (subscription := self._subscription) is None or subscription.ended:
            return
        if len(subscription.outbox) >= MAX_QUEUED_MESSAGES:
            subscription.ended = True
            self._post(subscription, ChannelDown(f"{MAX_QUEUED_MESSAGES} messages wait for the control volume"))
            return
        subscription.outbox.append(payload)
        self._session.wake.set()

    def _serial(self) -> int:
        return next(_serials)
