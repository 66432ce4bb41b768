"""The plugin for POSIX locks: follows the lockspaces, reports to status, and decides what happens after a failure.

Unlike other plugins it cannot simply stop, because processes would hang in the kernel for ever. It steps down instead:

1. Normal service.
2. After an exception the table is reloaded from the journal. New locks fail with ENOLCK; all else goes on.
3. After a second one, or if the journal is damaged, nobody knows which locks are held. `Fallback` serves until this
   node has no filesystem mounted, and then normal service begins again.
"""

import asyncio
import traceback
from collections.abc import Collection, Iterable, Iterator
from io import FileIO
from itertools import chain
from math import inf
from time import monotonic
from typing import Final

from libo2cb.events import Event, log
from libo2cb.kernel.dlm.lockspaces import lockspace_id
from libo2cb.status.process import reported_wait
from libo2cb.status.reason import action, waiting
from libo2cb.status.schema import FailedPlugin, Ocfs2Report, Wait
from libo2cb.wording import os_error_text
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.plocks import listing
from ocfs2_controld.plugins.plocks.deadlock_watch import LONG_SECONDS, DeadlockWatch, describe
from ocfs2_controld.plugins.plocks.device import SPARE_SLOTS, open_device
from ocfs2_controld.plugins.plocks.fallback import Fallback
from ocfs2_controld.plugins.plocks.journal import Journal, JournalDamaged, JournalMissing
from ocfs2_controld.plugins.plocks.listing import ListedLock
from ocfs2_controld.plugins.plocks.procfs import Volumes
from ocfs2_controld.plugins.plocks.records import LocalRequest
from ocfs2_controld.plugins.plocks.remote_deadlocks import Blocked, between_nodes
from ocfs2_controld.plugins.plocks.service import Groups, LockService
from ocfs2_controld.plugins.plocks.table import LockTable
from ocfs2_controld.status.reasons import engine_title, title
from protocol.group import Group

NAME: Final = "plocks"
CHANNEL: Final = "ocfs2_controld.plocks"
JOURNAL: Final = "plocks.journal"
POLL_SECONDS: Final = 1.0
"""The time between two checks of what waits for a daemon, for room, or for an unmount."""
QUIET_SECONDS: Final = 60.0
"""The least time between two log lines about refused locks."""
MAX_SEARCHED: Final = 16
"""The most volumes whose locks one search for a deadlock lists. Those on which this node has locks come first."""

_REFUSED: Final = "new POSIX locks fail with ENOLCK on this node"
_ALL_REFUSED: Final = f"{_REFUSED}, and other nodes get no new ones on its filesystems"
_RESTART: Final = "restart ocfs2_controld (mounts and locks stay): ocfs2_ctl replace ocfs2_controld"
_UNMOUNT: Final = "unmount all OCFS2 and GFS2 filesystems on this node and mount them again, or reboot it"


def peers_of(state: State, group: Group) -> tuple[int, ...] | None:
    """Return the other nodes that may hold locks in a group, or None unless this node is a member."""
    if state.table is None or state.me not in group.members or state.reset is not None:
        return None
    boots = (*group.members, *(boot for boot in group.lost if boot not in state.table.fenced))
    return tuple(sorted({boot.node for boot in boots} - {state.engine.local}))


def may_hold_locks(state: State) -> bool:
    """Return whether this node has a lockspace with files in it. Those of LVM have none."""
    return any(local.region and not name.startswith("lvm_") for name, local in state.locals.items())


def in_recovery(state: State) -> bool:
    """Return whether a membership change, a fence or a stopped lockspace needs the daemon's time."""
    stopped = any(local.region and not local.running for local in state.locals.values())
    return stopped or bool(state.fences) or not state.complete


class PlockPlugin(Plugin):
    """Serves fcntl(2) locks, from the moment this node's number is known."""

    _file: FileIO
    _state: State

    def __init__(self, context: PluginContext) -> None:
        super().__init__(context)
        self._log = context.logger.write
        self._journal = Journal(context.config.sockets.run / JOURNAL, context.logger.origin.boot)
        self._service: LockService | None = None
        self._last_resort: Fallback | None = None
        self._opened = False
        self._node_known, self._groups_known = asyncio.Event(), asyncio.Event()
        self._groups: dict[str, tuple[Group, int, tuple[int, ...] | None]] = {}
        self._peers: Groups | None = None
        self._failure: FailedPlugin | None = None
        self._failed_at = 0.0
        self._no_room_since: float | None = None
        self._poll_timer: asyncio.TimerHandle | None = None
        self._logged_waits: set[tuple[str, str]] = set()
        self._logged_garbled: set[int] = set()
        self._limit_logged_at = -inf
        self._deadlocks = DeadlockWatch(self._waiters, self._search_deadlock)
        self._watching: asyncio.Task[None] | None = None
        self._signals: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Open the device. Loading the journal may take seconds, so it does not delay the daemon's start."""
        self._file, self._opened = open_device(), True
        self.context.spawn(self._supervise())

    def update(self, state: State) -> None:
        """Follow the lockspaces and their members."""
        if not state.engine.local:
            return
        before, self._state = self._state if self._node_known.is_set() else None, state
        self._node_known.set()
        if self._service and self._service.manager:
            # corosync may come back with another node number while nothing is mounted.
            self._service.manager.local_node = state.engine.local
        if state.table is None:
            return
        self._groups_known.set()
        if before is None or before.table is None or before.table.fenced != state.table.fenced or state.reset:
            self._groups = {}
        elif before.table is state.table and before.locals.keys() == state.locals.keys():
            return
        self._update_groups(state)

    def _update_groups(self, state: State) -> None:
        known, self._groups = self._groups, {}
        for name in state.locals:
            group, had = state.group(name), known.get(name)
            self._groups[name] = had if had and had[0] is group else (group, lockspace_id(name), peers_of(state, group))
        # Of two names with the same id the kernel has only one: the other's join is refused.
        peers = dict.fromkeys(fsid for _, fsid, _ in self._groups.values())
        for _, fsid, nodes in self._groups.values():
            if nodes is not None:
                peers[fsid] = nodes if peers[fsid] is None else tuple(sorted({*nodes, *(peers[fsid] or ())}))
        if peers != self._peers:
            self._peers = peers
            if self._service and self._service.manager:
                self._service.set_groups(peers)

    def _volumes(self) -> Volumes:
        return {fsid: (name, self._state.local(name).mount_points) for name, (_, fsid, _) in self._groups.items()}

    def extend_report(self, report: Ocfs2Report) -> Ocfs2Report:
        """Add the counts of this node's locks, what they have long waited for, and a failure."""
        if self._failure:
            failure = self._failure.model_copy(update={"seconds": monotonic() - self._failed_at})
            report = report.model_copy(update={"failed_plugins": (*report.failed_plugins, failure)})
        if not self._service or not (manager := self._service.manager):
            return report
        counts = [listing.counts(manager, fsid, name) for name, (_, fsid, _) in self._groups.items()]
        waits = (*report.waits, *(w for w in self._waits() if w.seconds >= self._state.settings.report_after))
        waits += tuple(self._deadlock())
        return report.model_copy(update={"posix_locks": tuple(filter(None, counts)), "waits": waits})

    async def on_failure(self) -> None:
        """Refuse all locks until the daemon is restarted. The plugin itself has failed, and follows no lockspace."""
        if self._opened and self._node_known.is_set():
            unanswered = _unanswered(self._service.device.table if self._service else LockTable())
            self._last_resort = self._fallback(may_hold=True)
            self._journal.invalidate()
            await self._last_resort.start(unanswered)

    async def close(self) -> None:
        """Stop serving. Locks stay, and requests wait for the next daemon."""
        if self._poll_timer:
            self._poll_timer.cancel()
        if self._last_resort:
            await self._last_resort.close()
        if self._opened:
            self._file.close()

    async def list_locks(self, name: str) -> tuple[list[ListedLock], tuple[int, ...]]:
        """Return the locks and waiters of all nodes in a lockspace, and the nodes whose locks are missing."""
        _, fsid, nodes = self._groups.get(name, (None, lockspace_id(name), ()))
        if not (service := self._service) or not service.manager:
            return [], (self._state.engine.local, *(nodes or ())) if name in self._groups else ()
        locks, silent = await service.list_remote(fsid, set(nodes or ()))
        locks += listing.local_locks(service.manager, fsid)
        return sorted(locks, key=lambda x: (x.number, x.waiting, x.start, x.node)), tuple(sorted(silent))

    # Stepping down and up again.

    async def _supervise(self) -> None:
        await self._node_known.wait()
        fresh = False
        while True:
            error, table = await self._serve(fresh=fresh, refusing=False)
            if fresh and isinstance(error, OSError) and not self._journal.path.exists() and not table.usage:
                why = f"{self._journal.path} cannot be created: {os_error_text(error)}"
                self._report_failure(why, _REFUSED, f"make room in {self._journal.path.parent}")
                await self._wait_for_room()
                continue
            if not isinstance(error, JournalMissing | JournalDamaged):
                self._report_failure(self._describe(error), _REFUSED, _RESTART)
                error, table = await self._serve(fresh=False, refusing=True)
            await self._groups_known.wait()
            fresh = True
            if may_hold_locks(self._state) and not self._journal.was_never_written():
                self._report_failure(self._describe(error), _ALL_REFUSED, _UNMOUNT)
                await self._wait_for_unmount(table)
            elif self._failure:
                await asyncio.sleep(POLL_SECONDS)  # nothing is mounted, but the error may come again at once

    async def _serve(self, *, fresh: bool, refusing: bool) -> tuple[Exception, LockTable]:
        """Run a service until it fails. Return why, and its table as it was then."""
        channel = self.context.channel(CHANNEL)
        service = LockService(
            self._file, self._journal, channel, lambda: in_recovery(self._state), self._poll_soon, volumes=self._volumes
        )
        self._service = service
        try:
            await service.run(service.device.create() if fresh else service.device.take_over())
            if not refusing:
                self._failure = None
            error = await service.serve(self._state.engine.local, self._peers, refusing=refusing)
        except Exception as raised:  # noqa: BLE001 (returned)
            error = raised
        finally:
            await service.close()
        self._service = None
        return error, service.device.table

    async def _wait_for_room(self) -> None:
        fallback = self._fallback(may_hold=False)
        try:
            await fallback.start(())
            while True:
                await asyncio.sleep(POLL_SECONDS)
                if self._journal.has_room(SPARE_SLOTS):
                    return
        finally:
            await fallback.close()

    async def _wait_for_unmount(self, table: LockTable) -> None:
        self._journal.invalidate()  # unlocks are not recorded from here on
        fallback = self._fallback(may_hold=True)
        try:
            await fallback.start(_unanswered(table))
            while may_hold_locks(self._state):  # noqa: ASYNC110 (only after a failure)
                await asyncio.sleep(POLL_SECONDS)
        finally:
            await fallback.close()

    def _fallback(self, *, may_hold: bool) -> Fallback:
        return Fallback(self._file, self.context.channel(CHANNEL), self._state.engine.local, may_hold=may_hold)

    def _describe(self, error: Exception) -> str:
        """Return the cause for status. The details of a bug go to the log only."""
        if isinstance(error, JournalMissing):
            return f"{self._journal.path} is missing or was set aside, so it is not known which locks are held"
        if isinstance(error, JournalDamaged):
            return f"{self._journal.path} {error}, so it is not known which locks are held"
        if isinstance(error, OSError):
            return str(error)
        self._log(log(Event.PLUGIN_FAILED, "error", plugin=NAME, cause="".join(traceback.format_exception(error))))
        return f"internal error ({type(error).__name__}); please report it"

    def _report_failure(self, why: str, impact: str, do: str) -> None:
        if self._failure and (self._failure.why, self._failure.impact) == (why, impact):
            return
        self._log(log(Event.PLUGIN_FAILED, "error", plugin=NAME, cause=f"{why}; {impact}: {do}"))
        self._failure, self._failed_at = FailedPlugin(name=NAME, seconds=0, why=why, impact=impact, do=do), monotonic()

    # Deadlocks between nodes.

    def _waiters(self) -> Collection[LocalRequest]:
        return self._service.device.table.waiters.values() if self._service else ()

    async def _search_deadlock(self) -> tuple[Blocked, ...] | None:
        if not (service := self._service) or in_recovery(self._state):
            return None
        usage = service.device.table.usage
        shared = {
            name: fsid for name, (_, fsid, nodes) in self._groups.items() if nodes and not name.startswith("lvm_")
        }
        locks: list[tuple[str, ListedLock]] = []
        for name in sorted(shared, key=lambda name: shared[name] not in usage)[:MAX_SEARCHED]:
            locks += ((name, lock) for lock in (await self.list_locks(name))[0])
            if len(locks) > listing.MAX_LISTED:
                break
        return between_nodes(locks, self._state.engine.local)

    def _deadlock(self) -> Iterator[Wait]:
        """Describe a deadlock between nodes for status, unless one of its waits on this node has ended."""
        cycle, local = self._deadlocks.found, self._state.engine.local
        if cycle and {it.pid for it in cycle if it.node == local} <= {waiter.pid for waiter in self._waiters()}:
            reason, seconds = describe(self._state, cycle), monotonic() - self._deadlocks.since + LONG_SECONDS
            what = "a deadlock of POSIX locks between nodes"
            yield reported_wait(what, seconds, reason)

    def _log_deadlock(self) -> None:
        for wait in self._deadlock():
            cause = f"{wait.why}: {wait.do}"
            self._log(log(Event.WAITING, "warning", what=wait.what, seconds=round(wait.seconds, 1), cause=cause))

    # What requests wait for.

    def _waits(self) -> Iterator[Wait]:
        """Yield for status what requests wait for, other than locks: a daemon, or room for the journal."""
        if not (service := self._service) or not service.manager:
            return
        now = monotonic()
        self._no_room_since = (self._no_room_since or now) if service.device.no_room else None
        if self._no_room_since:
            why, do = f"{service.device.no_room}, so {_REFUSED}", f"make room in {self._journal.path.parent}"
            reason = action("lock_journal_full", why, do)
            yield reported_wait("the journal of POSIX locks", now - self._no_room_since, reason)
        unanswered = listing.unanswered(service.manager, service.present)
        names = {lockspace_id(name): name for name in self._state.locals} if unanswered else {}
        for (fsid, node), since in sorted(unanswered.items()):
            if name := names.get(fsid):
                why, do = self._explain(service, node)
                reason = action("lock_unanswered", why, do) if do else waiting("lock_unanswered", why)
                what = f"POSIX locks on {title(self._state, name)}"
                yield reported_wait(what, now - since, reason, fs=name, node=node)

    def _explain(self, service: LockService, node: int) -> tuple[str, str]:
        name = self._state.engine.name(node)
        if not service.present:
            engine = engine_title(self._state)
            return f"this daemon is not connected to {engine}", f"make sure that {engine} is running on this node"
        if not node:
            return "it is not known yet which nodes have the volume", ""
        if node in service.garbled:
            return f"{name} sent an invalid message: {service.garbled[node]}", "run the same release on both nodes"
        if node in service.present:
            return f"ocfs2_controld on {name} has not answered", f"run ocfs2_ctl status on {name}"
        # The advice for a failed node, or one whose daemon is down, is shown with its group.
        return f"{name} may hold locks: they wait until its ocfs2_controld answers, or it is fenced", ""

    def _poll_soon(self) -> None:
        if self._poll_timer is None:
            self._poll_timer = asyncio.get_running_loop().call_later(POLL_SECONDS, self.context.guard(self._poll))

    def _poll(self) -> None:
        """Log each long wait once (invariant 17). Requests that wait only for locks keep no timer running."""
        waits = list(self._waits())
        if service := self._service:
            service.poll()
            self._log_refusals(service)
            if service.device.table.waiters and (self._watching is None or self._watching.done()):
                self._watching = self.context.spawn(self._deadlocks.run(self._log_deadlock))
            if service.device.table.waiters and (self._signals is None or self._signals.done()):
                self._signals = self.context.spawn(service.watch_signals())
        threshold = self._state.settings.report_after - POLL_SECONDS
        long = {(wait.what, wait.why): wait for wait in waits if wait.seconds >= threshold}
        for key in sorted(long.keys() - self._logged_waits):
            wait = long[key]
            cause = f"{wait.why}: {wait.do}" if wait.do else wait.why
            self._log(log(Event.WAITING, "warning", what=wait.what, seconds=round(wait.seconds, 1), cause=cause))
        self._logged_waits, self._poll_timer = set(long), None
        if waits:
            self._poll_soon()

    def _log_refusals(self, service: LockService) -> None:
        for node in service.garbled.keys() - self._logged_garbled:
            self._log(log(Event.VIOLATION, "error", peer=self._state.engine.name(node), cause=service.garbled[node]))
        self._logged_garbled = set(service.garbled)
        quota = service.device.table.quota
        why = quota.exceeded
        if service.manager:
            why, service.manager.refusal = why or service.manager.refusal, ""
        if why and monotonic() - self._limit_logged_at >= QUIET_SECONDS:
            self._limit_logged_at = monotonic()
            self._log(log(Event.NOTE, "warning", cause=f"POSIX locks fail with ENOLCK: {why}"))
        quota.exceeded = ""


def _unanswered(table: LockTable) -> Iterable[bytes]:
    """Return the requests of a table that the kernel may still wait for, oldest first."""
    return chain(chain.from_iterable(table.writes), (request.raw for request in table.open_requests()))
