"""MembershipPort on corosync: members from quorum, the configuration from cmap, and shutdown requests from cfg."""

import asyncio
import os
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import replace
from itertools import count
from typing import Final, TypeVar

from libo2cb.engine.corosync import link_monitor, nodelist, renamed
from libo2cb.engine.corosync.answer import answer
from libo2cb.engine.corosync.assembler import QuorumTracker
from libo2cb.engine.corosync.callbacks import SHUTDOWN_REQUEST, KeyChanged, NodeList, Quorate, Shutdown
from libo2cb.engine.corosync.cfg import Cfg
from libo2cb.engine.corosync.cmap import Cmap
from libo2cb.engine.corosync.errors import EXITED, CorosyncError, NoQuorumProvider
from libo2cb.engine.corosync.libraries import file_of, libraries
from libo2cb.engine.corosync.nodelist import Configuration
from libo2cb.engine.corosync.process import ProcessWatch, signals_exit
from libo2cb.engine.corosync.quorum import Quorum
from libo2cb.engine.corosync.resolver import Resolver, has_address
from libo2cb.engine.corosync.session import Connection, Connector, Handler, Source
from libo2cb.engine.port import (
    ANNOUNCED_STOP,
    Configured,
    ConfiguredNode,
    Cut,
    EngineDown,
    EngineUp,
    MembershipEvent,
    Network,
    PeerLinks,
    ShutdownAsked,
    Suspendable,
)
from libo2cb.kernel.dlm.port import ClusterInUse

H = TypeVar("H", Quorum, Cmap, Cfg)
T = TypeVar("T")

MAX_KEY_CHANGES: Final = 100_000
"""More key changes than one reload can cause."""
RETRY_SECONDS: Final = 10.0
"""Seconds before retrying an unresolved host name or a failed cmap read. A name server may start after this daemon."""
STOP_SECONDS: Final = 10.0
"""Seconds after which a forced stop has been called off. corosync waits five for its other clients."""
_UNREAD: Final = "cannot read corosync's configuration, so the previous one is still used here"


class CorosyncMembership:
    """MembershipPort on the local corosync.

    Args:
        listener: the name of this daemon, used to name the port's thread.
        enter: called first on each of the port's threads; tests use it to enter a node's namespaces.
        dlm: the addresses are for the DLM, so they may be IPv6 or come from dlm_addr.
        other_cluster: reads the cluster of the kernel's lockspaces unless it has this name (renamed.py). May block.

    Raises:
        LibraryMissing: a client library of corosync is not installed.
    """

    def __init__(
        self,
        listener: str,
        enter: Callable[[], None] | None = None,
        *,
        dlm: bool = False,
        other_cluster: Callable[[str], ClusterInUse | None] = lambda _: None,
    ) -> None:
        libraries()
        self._other_cluster = other_cluster
        self._dlm = dlm
        self._resolver = Resolver(enter)
        self._questions = count(1)
        self._of_cuts: Callable[[frozenset[Cut]], None] | None = None
        self._of_links: Callable[[Network], None] | None = None
        self._channel: Suspendable | None = None
        self._link: _MembershipLink | None = None
        self._session: Connector[MembershipEvent] = Connector(
            f"corosync for {listener}", self._make_link, EngineDown, enter
        )

    async def start(self, sink: Callable[[MembershipEvent], None]) -> None:
        """Start delivering events to `sink` on the running loop."""
        await self._session.start(sink)

    def watch_cuts(self, sink: Callable[[frozenset[Cut]], None]) -> None:
        """Pass all links that are down to `sink` after each poll. With a single link nothing is polled."""
        self._of_cuts = sink

    def watch_links(self, sink: Callable[[Network], None]) -> None:
        """Pass the state of corosync's links to `sink` each time that `watch_cuts` has polled it.

        Where corosync is not polled, the peers are reported without links.
        """
        self._of_links = sink

    def leave_before_stop(self, channel: Suspendable) -> None:
        """See AnnouncesStop."""
        self._channel = channel

    def answer_shutdown(self, question: int, allow: bool, reason: str) -> None:
        """Answer a ShutdownAsked. A late answer does nothing. corosync has no way to pass on the reason."""
        del reason
        if self._link is not None:
            self._link.answer(question, allow=allow)

    def evict(self, node: int, reason: str) -> None:
        """Ask corosync to evict a node. Never counts as fencing; best effort, never blocks."""
        if self._link is not None:
            self._link.evict(node, reason)

    async def close(self) -> None:
        """Stop delivering events. Returns within session.CLOSE_TIME, even if corosync hangs."""
        await self._session.close(leave=False)

    def _make_link(self) -> "_MembershipLink":
        self._link = _MembershipLink(self._session, self._resolver, self._questions, self._other_cluster, dlm=self._dlm)
        self._link.of_cuts = self._of_cuts
        self._link.of_links = self._of_links
        self._link.channel = self._channel
        return self._link


class _MembershipLink(Connection):
    """The connections to one run of corosync. The loop does not touch cmap or cfg while the worker is using them."""

    _cfg: Cfg
    _cmap: Cmap
    _quorum: Quorum
    _configuration: Configuration

    def __init__(
        self,
        session: Connector[MembershipEvent],
        resolver: Resolver,
        questions: "count[int]",
        other_cluster: Callable[[str], ClusterInUse | None],
        *,
        dlm: bool,
    ) -> None:
        self._other_cluster = other_cluster
        self._dlm = dlm
        self._session = session
        self._resolver = resolver
        self._questions = questions
        self._opened: list[Source] = []
        self._local = 0
        self._assembler = QuorumTracker()
        self._question: int | None = None
        self._attached = False
        self._unread = False
        self._timer: asyncio.TimerHandle | None = None
        self._watch: asyncio.Task[None] | None = None
        self._stop: asyncio.Task[None] | None = None
        self._kept_name = ""
        self.channel: Suspendable | None = None
        self.of_cuts: Callable[[frozenset[Cut]], None] | None = None
        self.of_links: Callable[[Network], None] | None = None

    # On the worker thread.

    def open(self) -> None:
        """Connect to all three services. Keys are tracked before they are read, so that no change is missed."""
        self._cfg = self._opening(Cfg.open())
        if not signals_exit(self._cfg.fileno()):
            self._opened.append(ProcessWatch())
        self._local = self._cfg.local()
        self._cfg.track()
        self._cmap = self._opening(Cmap.open())
        for prefix in nodelist.TRACKED:
            self._cmap.track(prefix)
        self._quorum = self._opening(Quorum.open())
        if not self._quorum.provided:
            raise NoQuorumProvider
        self._configuration = self._read()
        while list(self._cmap.take(MAX_KEY_CHANGES)):  # a reload happened meanwhile: see _on_read
            self._configuration = self._read()
        in_use = self._other_cluster(self._configuration.cluster)
        self._kept_name = renamed.name_to_keep(self._configuration, self._local, in_use)
        self._configuration = renamed.with_name(self._configuration, self._kept_name)
        self._quorum.track()

    def close(self, *, leave: bool) -> None:
        """Close all open handles."""
        del leave
        while self._opened:
            self._opened.pop().finalize()

    def _opening(self, handle: H) -> H:
        self._opened.append(handle)
        return handle

    def _read(self) -> Configuration:
        keys = {key: value for prefix in nodelist.PREFIXES for key, value in self._cmap.read(prefix).items()}
        used = {number: self._cfg.addresses(number) for number in nodelist.by_host_name(keys)}
        resolved = self._resolver.addresses(nodelist.host_names(keys, used))
        found = nodelist.read(
            keys, self._local, os.uname().nodename, resolved, used=used, has=has_address, dlm=self._dlm
        )
        return renamed.with_name(found, self._kept_name)

    def _reply(self, *, allow: bool) -> None:
        """Answer a shutdown request. Our own connection is the fallback, because replying leaks it (see answer.py)."""
        if not answer(file_of("cfg"), allow=allow):
            self._cfg.reply(allow=allow)

    # On the event loop.

    def handles(self) -> tuple[tuple[Source, Handler], ...]:
        """Return all open handles with their handlers."""
        hear: dict[Source, Handler] = {
            self._quorum: self._handle_quorum,
            self._cmap: self._handle_key_change,
            self._cfg: self._handle_shutdown,
        }
        return tuple((source, hear.get(source, _ignore)) for source in self._opened)

    def attached(self) -> None:
        """Emit EngineUp, and start the link watch and the retry timer."""
        self._attached = True
        now = self._configuration
        self._session.emit(EngineUp(now.cluster, self._local, *now.event_fields))
        self._watch_cuts()
        self._retry()

    def detached(self) -> None:
        """Drop the pending shutdown request, and stop the link watch and the retry timer."""
        self._attached = False
        self._question = None
        if self._stop is not None:
            self._stop.cancel()
        self._schedule_retry(None)
        self._watch_cuts()

    async def drained(self, patience: float) -> None:
        """Return immediately: this port sends no messages."""

    def answer(self, question: int, *, allow: bool) -> None:
        """Answer the pending shutdown request."""
        if question == self._question:
            self._question = None
            self._call_cfg(lambda: self._reply(allow=allow))

    def evict(self, node: int, reason: str) -> None:
        """Ask corosync to evict a node."""
        if self._attached:
            self._call_cfg(lambda: self._cfg.kill_node(node, reason))

    def _handle_quorum(self, notice: NodeList | Quorate) -> None:
        if (event := self._assembler.handle(notice)) is not None:
            self._session.emit(event)

    def _handle_shutdown(self, notice: Shutdown) -> None:
        if notice.flags == SHUTDOWN_REQUEST:
            self._question = next(self._questions)
            self._session.emit(ShutdownAsked(self._question))
        else:
            self.farewell = ANNOUNCED_STOP
            if self._stop is not None:
                self._stop.cancel()
            self._stop = asyncio.create_task(self._allow_stop(), name="forced stop")

    async def _allow_stop(self) -> None:
        """Leave the CPG group, and then answer. corosync stops whatever the answer is, but waits five seconds for it.

        It would send that leave by itself, but may exit before it gets the token. The peers would then see a failed
        node. A leave before the answer is ordered before the message that makes it exit.
        """
        async with self.channel.absent(self.farewell) if self.channel else nullcontext():
            self._call_cfg(lambda: self._reply(allow=True))
            await asyncio.sleep(STOP_SECONDS)

    def _handle_key_change(self, _: KeyChanged) -> None:
        """Reread the configuration. A reload changes dozens of keys: read once, and again only if more changed."""
        self._start_reread()

    def _reread(self) -> None:
        """Read the configuration. cmap and cfg stay paused until it is done, so no second read can start."""
        self._schedule_retry(None)
        try:
            for _ in self._cmap.take(MAX_KEY_CHANGES):
                pass
        except CorosyncError as error:
            self._session.lose(f"{self.farewell}: {error.head()}")
        else:
            self._session.worker.call(self._read).add_done_callback(self._on_read)

    def _on_read(self, reading: "asyncio.Future[Configuration]") -> None:
        failed = None if reading.cancelled() else reading.exception()
        if not self._attached:
            return
        try:
            # If corosync reloaded between two of our queries, the result mixes old and new, and a notification is
            # pending.
            if any(True for _ in self._cmap.take(1)):
                self._reread()
                return
            now = self._as_before(failed) if isinstance(failed, CorosyncError) else reading.result()
        except CorosyncError as error:
            self._session.lose(f"{self.farewell}: {error.head()}")
            return
        except Exception as error:  # noqa: BLE001 (passed on)
            self._session.fail(error)
            return
        self._session.resume(self._cmap)
        self._session.resume(self._cfg)
        self._unread = failed is not None
        before, self._configuration = self._configuration, now
        if now.event_fields != before.event_fields:
            self._session.emit(Configured(*now.event_fields))
        self._watch_cuts()
        self._retry()

    def _as_before(self, error: CorosyncError) -> Configuration:
        """Return the previous configuration with a warning, after a failed read. Reraises if corosync has exited.

        A corosync that is short of memory, or busy for a long time, still knows the membership, so no mount group needs
        to stop.
        """
        if error.error in EXITED:
            raise error
        notes = (each for each in self._configuration.notes if not each.startswith(_UNREAD))
        return replace(self._configuration, notes=(*notes, f"{_UNREAD}: {error.sentence()}"))

    def _retry(self) -> None:
        """Schedule another read while a host name is unresolved or the last read has failed."""
        incomplete = self._configuration.unresolved or self._unread
        self._schedule_retry(RETRY_SECONDS if incomplete and self._attached else None)

    def _schedule_retry(self, seconds: float | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
        loop = asyncio.get_running_loop()
        self._timer = None if seconds is None else loop.call_later(seconds, self._start_reread)

    def _start_reread(self) -> None:
        self._session.pause(self._cmap)
        self._session.pause(self._cfg)
        self._reread()

    def _watch_cuts(self) -> None:
        """Start or stop the link watch; a reload can add or remove a link."""
        now = self._configuration if self._attached else None  # a connection that failed to open has read none
        wanted = now is not None and (now.redundant or any(node.ring_address for node in now.nodes))
        if self._attached and not wanted:
            self._tell_links([PeerLinks(node.number, node.address, ()) for node in self._peers()])
        if wanted and self._watch is None and self.of_cuts is not None:
            self._watch = asyncio.create_task(link_monitor.watch(self._poll_links, self.of_cuts), name="cuts")
        elif not wanted and self._watch is not None:
            self._watch.cancel()
            self._watch = None

    def _peers(self) -> list[ConfiguredNode]:
        return [node for node in self._configuration.nodes if node.number not in {0, self._local}]

    def _poll_links(self) -> "asyncio.Future[frozenset[Cut]]":
        peers = self._peers()
        cuts: asyncio.Future[frozenset[Cut]] = asyncio.get_running_loop().create_future()

        def polled(poll: "asyncio.Future[list[PeerLinks]]") -> None:
            if poll.cancelled() or poll.exception():
                cuts.cancel()
            else:
                cuts.set_result(link_monitor.cuts_in(poll.result()))
                self._tell_links(poll.result())

        self._call_cfg(lambda: link_monitor.read_links(self._cfg, peers)).add_done_callback(polled)
        return cuts

    def _tell_links(self, peers: list[PeerLinks]) -> None:
        own = next((node.address for node in self._configuration.nodes if node.number == self._local), None)
        if self.of_links is not None and own is not None and self._attached:
            self.of_links(Network(own, tuple(peers)))

    def _call_cfg(self, function: Callable[[], T]) -> "asyncio.Future[T]":
        self._session.pause(self._cfg)
        call = self._session.worker.call(function)
        call.add_done_callback(self._on_called)
        return call

    def _on_called(self, call: "asyncio.Future[T]") -> None:
        if not call.cancelled():
            call.exception()  # best effort: the descriptor shows if corosync is gone
        if self._attached:
            self._session.resume(self._cfg)


def _ignore(_: object) -> None:
    """Do nothing: the handler for a source that has no events."""
