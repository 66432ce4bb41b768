"""The shell of POSIX locks: it connects their mind to device, channel, group table and timers."""

import asyncio
import os
import traceback
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from time import monotonic
from typing import Final

from libo2cb.engine.port import ChannelEvent, ChannelMembers, ChannelRing, Delivered
from libo2cb.events import Event, log
from libo2cb.kernel.dlm.lockspaces import lockspace_id
from libo2cb.status.schema import Ocfs2Report, Wait
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.plocks import listing
from ocfs2_controld.plugins.plocks.device import LockDevice, open_device
from ocfs2_controld.plugins.plocks.file import GAP
from ocfs2_controld.plugins.plocks.journal import LockJournal
from ocfs2_controld.plugins.plocks.listing import ListedLock
from ocfs2_controld.plugins.plocks.manager import LockMind
from ocfs2_controld.status.reasons import title
from protocol.group import Group
from protocol.plocks import BadLockMessage, LockWord, Verb, decode, encode

CHANNEL: Final = "ocfs2_controld.plocks"
JOURNAL: Final = "plocks.journal"
LIST_SECONDS: Final = 2.0
"""How long other nodes' lists are waited for."""
WATCH_SECONDS: Final = 1.0
"""How often it is looked at what waits for a daemon, or for room."""


def peers_of(state: State, group: Group) -> tuple[int, ...] | None:
    """The other nodes that may hold locks in a group; None unless this node is a member."""
    if state.table is None or state.me not in group.members or state.reset is not None:
        return None
    lives = (*group.members, *(life for life in group.lost if life not in state.table.fenced))
    return tuple(sorted({life.node for life in lives} - {state.engine.local}))


@dataclass(slots=True)
class _Survey:
    """A LIST that is under way."""

    silent: set[int]
    locks: dict[int, list[ListedLock]] = field(default_factory=dict)
    done: asyncio.Event = field(default_factory=asyncio.Event)


class PlockPlugin(Plugin):
    """Answers fcntl(2) locks. It serves from when the engine has told this node's number."""

    _loop: asyncio.AbstractEventLoop
    _device: LockDevice
    _mind: LockMind
    _state: State

    def __init__(self, context: PluginContext) -> None:
        super().__init__(context)
        self._channel, self._note, self._open = context.channel(CHANNEL), context.logger.write, open_device
        self._journal = LockJournal(context.config.sockets.run / JOURNAL, context.logger.origin.boot)
        self._opened = self._serving = self._reading = False
        self._joining: asyncio.Task[None] | None = None
        self._turn: asyncio.TimerHandle | None = None
        self._watch: asyncio.TimerHandle | None = None
        self._paused_at = 0.0
        self._present: frozenset[int] = frozenset()
        self._groups: dict[str, tuple[Group, int, tuple[int, ...] | None]] = {}
        self._peers: dict[int, tuple[int, ...] | None] | None = None
        self._surveys: dict[int, _Survey] = {}
        self._garbled: dict[int, str] = {}
        self._named: set[tuple[str, str]] = set()

    async def start(self) -> None:
        """Open the device, and take over what a predecessor has left."""
        self._loop = asyncio.get_running_loop()
        self._device = LockDevice(self._open(), self._journal)
        self._opened = True
        self._device.take_over()

    def update(self, state: State) -> None:
        """Follow the groups."""
        if not self._opened or not state.engine.local:
            return
        before, self._state = self._state if self._serving else None, state
        if before is None:
            self._mind = LockMind(self._device.book, state.engine.local, int.from_bytes(os.urandom(7)), monotonic())
            self._serving = True
            self._joining = self._loop.create_task(self._channel.start(self._hear))
            self._act()
        self._mind.me = state.engine.local  # corosync may come back with another number, while nothing is mounted
        if state.table is None:
            return
        if before is None or before.table is None or before.table.fenced != state.table.fenced or state.reset:
            self._groups = {}
        elif before.table is state.table and before.locals.keys() == state.locals.keys():
            return
        known, self._groups = self._groups, {}
        for name in state.locals:
            group, had = state.group(name), known.get(name)
            self._groups[name] = had if had and had[0] is group else (group, lockspace_id(name), peers_of(state, group))
        # Of two names with one id the kernel has only one: the other's join is refused.
        peers = dict.fromkeys(fsid for _, fsid, _ in self._groups.values())
        for _, fsid, nodes in self._groups.values():
            if nodes is not None:
                peers[fsid] = nodes if peers[fsid] is None else tuple(sorted({*nodes, *(peers[fsid] or ())}))
        if peers != self._peers:
            self._peers = peers
            waited = bool(self._mind.book.undecided)
            self._mind.groups(peers, monotonic())
            self._act(send=waited)  # else there is time: a mount is under way, and shall have the engine to itself

    async def close(self) -> None:
        """End. Locks stay, and requests wait for the successor."""
        self._halt()
        if self._joining is not None:
            await self._joining
        await self._channel.close()

    # For status and dlm_tool.

    def extend_report(self, report: Ocfs2Report) -> Ocfs2Report:
        """The report with this node's locks counted, and what they have long waited for."""
        if not self._serving:
            return report
        counts = [listing.counts(self._mind, fsid, name) for name, (_, fsid, _) in self._groups.items()]
        waits = (*report.waits, *(w for w in self._waits() if w.seconds >= self._state.settings.naming_seconds))
        return report.model_copy(update={"posix_locks": tuple(filter(None, counts)), "waits": waits})

    def listed(self, name: str) -> list[ListedLock]:
        """The locks and waiters of this node's processes in a lockspace."""
        return list(listing.listed(self._mind, lockspace_id(name))) if self._serving else []

    async def everywhere(self, name: str) -> tuple[list[ListedLock], tuple[int, ...]]:
        """The locks and waiters of all nodes in a lockspace, by file; and the nodes that have not told theirs."""
        if not self._serving or name not in self._groups:
            return self.listed(name), ()
        _, fsid, nodes = self._groups[name]
        serial, survey = self._mind.out.serial(), _Survey(set(nodes or ()))
        if asked := survey.silent & self._present:
            self._surveys[serial] = survey
            try:
                for node in asked:
                    self._mind.out.say(LockWord(Verb.LIST, node, fsid, serial))
                self._act()
                with suppress(TimeoutError):
                    async with asyncio.timeout(LIST_SECONDS):
                        await survey.done.wait()
            finally:
                del self._surveys[serial]
        locks = [*self.listed(name), *(lock for told in survey.locks.values() for lock in told)]
        return sorted(locks, key=lambda x: (x.number, x.waiting, x.start, x.node)), tuple(sorted(survey.silent))

    def _waits(self) -> Iterator[Wait]:
        """What requests wait for, other than locks."""
        now = monotonic()
        if self._device.trouble:
            do = f"make room in {self._journal.path.parent}"
            yield Wait(what="POSIX locks", seconds=now - self._paused_at, why=self._device.trouble, do=do)
        unanswered = listing.unanswered(self._mind, self._present)
        names = {lockspace_id(name): name for name in self._state.locals} if unanswered else {}
        for (fsid, node), since in sorted(unanswered.items()):
            if name := names.get(fsid):
                what, (why, do) = f"POSIX locks on {title(self._state, name)}", self._why(node)
                yield Wait(what=what, seconds=now - since, why=why, do=do or None, fs=name, node=node or None)

    def _why(self, node: int) -> tuple[str, str]:
        name = self._state.engine.name(node)
        if not self._present:
            return "this daemon is not connected to the cluster engine", "see that corosync runs on this node"
        if not node:
            return "it is not known yet which nodes have the volume", ""
        if node in self._garbled:
            return f"what {name} says cannot be understood: {self._garbled[node]}", "run the same release on both nodes"
        if node in self._present:
            return f"ocfs2_controld on {name} has not answered", f"run ocfs2_hb_ctl -I on {name}"
        # What to do about a node that is lost, or whose daemon is away, stands with its group.
        return f"{name} may hold locks: they wait until its ocfs2_controld answers, or it is fenced", ""

    # Events.

    def _step(self, work: Callable[..., None], *arguments: object) -> None:
        """After a bug the mind is half changed, and processes would wait for ever. A successor has the journal."""
        if not self._serving:
            return
        try:
            work(*arguments)
            self._act()
        except Exception as error:
            self._halt()
            self._note(log(Event.EXITING, "error", cause=f"POSIX locks cannot be served: {traceback.format_exc()}"))
            raise SystemExit(1) from error

    def _requests(self) -> None:
        self._read(more=self._device.serve(self._mind, monotonic))

    def _hear(self, event: ChannelEvent) -> None:
        if not isinstance(event, Delivered):
            self._step(self._changed, event)
        elif event.sender.node != self._mind.me:
            self._step(self._message, event.sender.node, event.payload)

    def _changed(self, event: ChannelEvent) -> None:
        if isinstance(event, ChannelMembers):
            self._present = frozenset(member.node for member in event.members)
            self._garbled = {node: why for node, why in self._garbled.items() if node in self._present}
            self._mind.members(event, monotonic())
        elif isinstance(event, ChannelRing):
            self._mind.greet(monotonic())
        else:
            self._present = frozenset()
            self._mind.cut_off()

    def _message(self, node: int, payload: bytes) -> None:
        try:
            words = decode(payload)
        except BadLockMessage as error:
            if node not in self._garbled:
                self._note(log(Event.VIOLATION, "error", peer=self._state.engine.name(node), cause=str(error)))
            self._garbled[node] = str(error)
            return
        if self._reading and any(word.verb == Verb.ASK and not word.wait for word in words):
            # close(2) waits for no answer. A closes its file and tells B, whose F_SETLK must find the lock gone.
            self._requests()
        self._mind.hear(node, words, monotonic())
        for word in words:
            if word.verb >= Verb.LIST and word.to == self._mind.me:
                self._of_lists(node, word)

    def _of_lists(self, node: int, word: LockWord) -> None:
        if word.verb == Verb.LIST:
            listing.tell(self._mind, node, word)
        elif survey := self._surveys.get(word.serial):
            locks = survey.locks.setdefault(node, [])
            if word.verb == Verb.LISTED:
                locks.append(listing.told(node, word))
            elif word.verb == Verb.LIST_END and word.value == len(locks):
                survey.silent.discard(node)
                if not survey.silent & self._present:
                    survey.done.set()

    def _turn_over(self) -> None:
        self._turn = None
        self._mind.tick(monotonic())

    def _look_at_waits(self) -> None:
        """Log what has waited for long, once (law 17). Waiters for locks alone keep no timer running."""
        self._step(self._requests)  # the journal may have room again; words that were put off go now
        waits = list(self._waits())
        long = {(w.what, w.why): w for w in waits if w.seconds + WATCH_SECONDS >= self._state.settings.naming_seconds}
        for key in sorted(long.keys() - self._named):
            wait = long[key]
            cause = f"{wait.why}: {wait.do}" if wait.do else wait.why
            self._note(log(Event.WAITING, "warning", what=wait.what, seconds=round(wait.seconds, 1), cause=cause))
        self._named = set(long)
        self._watch = self._loop.call_later(WATCH_SECONDS, self._look_at_waits) if waits else None

    # Actions.

    def _act(self, *, send: bool = True) -> None:
        mind, device = self._mind, self._device
        device.flush()
        if mind.out.due and send:
            for message in encode(mind.out.take()):
                if self._present:  # else all is said anew when the channel is there
                    self._channel.send(message)
        if (mind.outdated or not self._reading) and not device.trouble:
            self._read(more=device.may_read(mind))
        if mind.turns and self._turn is None:
            self._turn = self._loop.call_later(GAP, self._step, self._turn_over)
        if self._watch is None and (mind.book.undecided or mind.out.due or device.trouble):
            self._watch = self._loop.call_later(WATCH_SECONDS, self._look_at_waits)

    def _read(self, *, more: bool) -> None:
        if more and not self._reading:
            self._loop.add_reader(self._device.fd, self._step, self._requests)
        elif self._reading and not more:
            self._loop.remove_reader(self._device.fd)
            self._paused_at = monotonic()
        self._reading = more

    def _halt(self) -> None:
        for timer in (self._turn, self._watch):
            if timer is not None:
                timer.cancel()
        if self._opened:
            self._read(more=False)
            self._device.close()
        self._opened = self._serving = False
