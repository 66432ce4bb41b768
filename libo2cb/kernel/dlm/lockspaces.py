"""Control of fs/dlm lockspaces, for ocfs2_controld."""

import asyncio
import contextlib
import errno as errnos
import math
import os
import select
import threading
import time
import zlib
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from libo2cb.errors import AlreadyThere, BadValue, KernelRefusal, Kind, NotEmpty, NotThere, Pinned
from libo2cb.kernel.dlm.calls import LOCKSPACES, SPACES, Calls, DlmFs
from libo2cb.kernel.dlm.handover import NOTE, SOCKET, EventNote
from libo2cb.kernel.dlm.journals import JournalWatch
from libo2cb.kernel.dlm.port import DlmNode, Journals, Lockspace, Running, Waits
from libo2cb.kernel.dlm.slot_guard import SlotGuard, gfs2_table
from libo2cb.kernel.dlm.tracker import ACTIONS, LockspaceTracker
from libo2cb.kernel.tree import path_to

DONE: Final = 0x40
"""Bit in recover_status: this node has finished recovery."""
START_SECONDS: Final = 10.0
"""Seconds to wait for the kernel thread to act on a START. It takes a millisecond on an idle machine."""
LOG_INTERVAL: Final = 0.5
"""Seconds for which the kernel log may stay unread."""
POLL_SECONDS: Final = 0.002
"""Polling interval in seconds, in case another thread consumes the awaited log line."""


def lockspace_id(lockspace: str) -> int:
    """Return the global lockspace id as dlm_controld computes it: CRC-32 of "dlm:ls:", the name and a NUL."""
    return zlib.crc32(b"dlm:ls:" + os.fsencode(lockspace) + b"\0")


class DlmLockspaces:
    """A DlmLockspacesPort over the primitive calls. It receives events from construction on.

    Args:
        fs: the primitive calls.
        kept: descriptors by name. This object takes ownership of those from a predecessor's `to_keep`.
    """

    def __init__(self, fs: DlmFs, kept: Mapping[str, int] | None = None) -> None:
        kept = kept or {}
        self._calls = Calls(fs)
        self._tracker = LockspaceTracker()
        self._tracker.doubt(self._calls.directories(*LOCKSPACES))  # the log may no longer have their last recovery
        self._doubts_checked_at = -math.inf
        self._slots = SlotGuard(self._calls, self._listen)
        self._slots.take_over()
        self._journals = JournalWatch(self._calls, self._slots.known)
        self._changes = 0
        """Counts the calls after which GFS2 may replay a journal, so that an older reading of sysfs is recognised."""
        self._lock = threading.RLock()
        """Protects `_tracker` and `_journals`. Never block while holding it."""
        self._events = self._calls.run("open", Kind.OTHER, "uevents", partial(fs.open_events, kept.get(SOCKET)))
        self._log = self._calls.run("open", Kind.OTHER, "kmsg", fs.open_log)
        self._made: dict[str, dict[int, DlmNode]] = {}
        """By lockspace, the nodes whose member entries we created. An entry pins its node, so it needs no rereading."""
        self._monitor: int | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._changed: Callable[[str], object] | None = None
        self._note = EventNote(kept.get(NOTE))
        if SOCKET in kept:
            self._take_over()

    # Handover between runs of the daemon.

    def to_keep(self) -> dict[str, int]:
        """Return, by name, the descriptors that a successor needs to miss no event. This object still owns them."""
        return {SOCKET: self._events.to_keep(), NOTE: self._note.descriptor}

    def _take_over(self) -> None:
        """Find the event that the predecessor left unanswered. The kernel sends no event while another is pending."""
        queued = [(name, ACTIONS[action]) for action, name in self._events.read()[0] if action in ACTIONS]
        event = queued[-1] if queued else self._note.event
        if event is None or event[0] not in self._calls.directories(*LOCKSPACES):
            return
        # A release that does not use the stored socket may have run meanwhile and answered the queued events.
        if event == self._note.event or event[1] is Waits.LEAVE or not self._id(event[0]):
            self._tracker.expect(event)
            self._note.set(event)

    # Queries.

    def lockspaces(self) -> list[Lockspace]:
        """Return all lockspaces, sorted by name."""
        standing = self._calls.directories(*LOCKSPACES)
        self._listen()
        found = []
        for name in sorted({*standing, *self._calls.directories(*SPACES)}):
            running = self._running(name)
            links = self._links(name)
            if links or running is not Running.GONE:
                held = running is Running.STOPPED and self._slots.is_held(name)
                gfs2 = name in self._slots.known
                found.append(Lockspace(name, self._id(name), links, running, self._waits(name), held, gfs2))
        return found

    def waiting(self) -> tuple[str, Waits] | None:
        """Return the lockspace name and kind of the pending event. Does not read sysfs."""
        with self._lock:
            self._listen()
            return self._tracker.waits

    def leaves_cleanly(self, lockspace: str) -> bool:
        """Return whether the pending leave is known not to be a GFS2 withdraw."""
        with self._lock:
            self._listen()
            return self._tracker.leaves_cleanly(lockspace)

    def removing(self) -> frozenset[tuple[str, int]]:
        """Return the lockspace and node of each former member that a running recovery has yet to remove."""
        with self._lock:
            if not (members := self._tracker.removing()):
                return members
            self._listen()
            self._check_doubts()
            return self._tracker.removing()

    def _check_doubts(self) -> None:
        """Find out without the log which recoveries have ended. recover_status says so before their last step."""
        if not self._tracker.doubted or time.monotonic() < self._doubts_checked_at + LOG_INTERVAL:
            return
        self._doubts_checked_at = time.monotonic()
        done = [name for name in self._tracker.doubted if self._has_passed_the_barriers(name)]
        if done and not self._calls.fs.is_recovery_computing():
            for name in done:
                self._tracker.at_rest(name)

    def _has_passed_the_barriers(self, name: str) -> bool:
        try:
            return bool(int(self._calls.read(*LOCKSPACES, name, "recover_status"), 16) & DONE)
        except KernelRefusal:  # it is gone
            return True

    def journals(self, lockspace: str) -> Journals | None:
        """Return the state of a GFS2 volume's journals; None, without any I/O, for any other lockspace."""
        if lockspace not in self._slots.known:
            return None
        recovering = self._journals.is_recovering(lockspace)
        with self._lock:
            self._listen()  # GFS2 logs a replay before it ends its recovery
            return self._journals.journals(lockspace, time.monotonic(), recovering=recovering)

    def _links(self, name: str) -> tuple[int, ...]:
        return tuple(sorted(int(node) for node in self._calls.directories(*SPACES, name, "nodes") if node.isdecimal()))

    def _id(self, name: str) -> int:
        try:
            return int(self._calls.read(*LOCKSPACES, name, "id"))
        except NotThere:
            return 0

    def _waits(self, name: str) -> Waits | None:
        with self._lock:
            event = self._tracker.waits
        return event[1] if event is not None and event[0] == name else None

    def _running(self, name: str) -> Running:
        with self._lock:
            ending, recovering = self._tracker.ending(name), self._tracker.recovering(name)
        try:
            status = int(self._calls.read(*LOCKSPACES, name, "recover_status"), 16)
        except NotThere:
            return Running.GONE
        if ending:
            return Running.ENDING
        if status & DONE and not recovering:
            return Running.RUNNING
        return Running.STARTING if status or recovering else Running.STOPPED

    # Uevents and the kernel log.

    def watch(self, changed: Callable[[str], None]) -> None:
        """Have the running loop call `changed` with a lockspace's name when it has a pending event."""
        if self._changed is not None:
            raise RuntimeError("the lockspaces are already being watched")
        loop = self._loop = asyncio.get_running_loop()
        with self._lock:
            self._listen()
            self._changed = lambda name: loop.call_soon_threadsafe(changed, name)
            if self._tracker.waits is not None:
                self._changed(self._tracker.waits[0])
        loop.add_reader(self._events.fileno(), self._listen)
        self._watch_log(loop)

    def _watch_log(self, loop: asyncio.AbstractEventLoop) -> None:
        """Read the log at most every LOG_INTERVAL.

        Events and calls read it anyway, and waking for each line would slow recovery down.
        """

        def later() -> None:
            loop.remove_reader(self._log.fileno())
            loop.call_later(LOG_INTERVAL, self._watch_log, loop)

        if self._loop is loop:  # otherwise it was closed meanwhile
            loop.add_reader(self._log.fileno(), later)
            self._listen()
            self._find_volumes_at_rest()

    def _find_volumes_at_rest(self) -> None:
        """Notice the end of a mount or a recovery of GFS2. Each logs a line, so this follows within LOG_INTERVAL."""
        with self._lock:
            busy, changes = self._journals.busy(), self._changes
        for name in filter(self._journals.is_at_rest, busy):
            with self._lock:
                self._listen()  # what has been lost so far may have been a replay
                if changes == self._changes:
                    self._journals.came_to_rest(name)

    def _listen(self) -> None:
        """Read new uevents and log lines, and notify the watcher. Any thread may call this."""
        with self._lock:
            events, all_events = self._events.read()
            heard = [self._tracker.note_uevent(*event) for event in events]
            self._tracker.end_uevents()
            texts, all_texts = self._log.read()
            heard += [self._tracker.logged(text) for text in texts]
            self._slots.logged(texts)
            self._journals.logged(texts, time.monotonic(), whole=all_texts)
            self._note.set(self._tracker.waits)
            names = [event[0] for event in heard if event is not None]
            if not (all_events and all_texts):
                names = self._calls.directories(*LOCKSPACES)
                self._tracker.lost(set(names))
            if self._changed is not None:
                for name in dict.fromkeys(names):
                    self._changed(name)

    # Member entries.

    def link(self, lockspace: str, number: int) -> None:
        """Add a member entry; the node is a member from the next START on."""
        place = (*SPACES, lockspace, "nodes", str(number))
        node = self._calls.node(number)
        if node is None or not node.complete:
            why = f"the kernel has no {('complete ' if node else '')}node {number}, and would wait for it forever"
            raise NotThere("mkdir", path_to("mkdir", *place), errnos.ENOENT, kind=Kind.LINK, why=why)
        with contextlib.suppress(AlreadyThere):
            self._calls.mkdir(Kind.REGION, *SPACES, lockspace)
        try:
            self._calls.mkdir(Kind.LINK, *place)
        except AlreadyThere:
            if self._linked(lockspace, number):
                raise  # otherwise its creation was interrupted: finish it
        self._calls.write(number, *place, "nodeid")
        self._made.setdefault(lockspace, {})[number] = node
        self._slots.linked(lockspace, number)

    def _linked(self, lockspace: str, number: int) -> bool:
        """Return whether a member entry is complete."""
        return self._calls.read(*SPACES, lockspace, "nodes", str(number), "nodeid") == str(number)

    def unlink(self, lockspace: str, number: int, *, recover: bool = False) -> None:
        """Remove a member entry; the node is no longer a member from the next START on."""
        self._listen()
        place = (*SPACES, lockspace, "nodes", str(number))
        if (running := self._running(lockspace)) in {Running.STARTING, Running.RUNNING}:
            path = path_to("rmdir", *place)
            raise Pinned("rmdir", path, errnos.EBUSY, kind=Kind.LINK, why=f"it is {running.value}", do="STOP it first")
        # OCFS2 and md-cluster would treat release_recover as the failure of a node that may already be back.
        if recover and gfs2_table(self._calls, lockspace):
            self._slots.failed(lockspace, number)
            with contextlib.suppress(NotThere):  # a kernel before 6.18; the rmdir reports a missing entry
                self._calls.write(1, *place, "release_recover")
        if lockspace in self._slots.known:
            hidden = self._journals.hides_withdraws(lockspace)
            with self._lock:
                self._changes += 1
                self._journals.unlinked(lockspace, failed=recover, may_have_withdrawn=hidden)
        made = self._made.get(lockspace, {})
        made.pop(number, None)
        self._calls.rmdir(Kind.LINK, *place)
        with self._lock:
            self._tracker.unlinked(lockspace, number)
        if not made:
            self._made.pop(lockspace, None)
            with contextlib.suppress(NotEmpty, NotThere):
                self._calls.rmdir(Kind.REGION, *SPACES, lockspace)

    # STOP and START.

    def identify(self, lockspace: str) -> int:
        """Set the lockspace's global id, and return it."""
        number = lockspace_id(lockspace)
        for other in self._calls.directories(*LOCKSPACES):
            if other != lockspace and lockspace_id(other) == number and self._id(other) == number:
                path = path_to("write", *LOCKSPACES, lockspace, "id")
                why = f"lockspace {other} also has id {number}, and would receive its messages"
                raise AlreadyThere("write", path, errnos.EEXIST, kind=Kind.REGION, why=why)
        self._calls.write(number, *LOCKSPACES, lockspace, "id")
        self._slots.created(lockspace)
        if lockspace in self._slots.known:
            with self._lock:
                self._changes += 1
                self._journals.created(lockspace)
        return number

    def stop(self, lockspace: str) -> None:
        """STOP the lockspace. Returns once no more locks are granted."""
        self._listen()
        if self._running(lockspace) is Running.ENDING:
            self._refuse(
                lockspace, "control", errnos.EBUSY, "its leave event has been answered: the kernel would never return"
            )
        with self._slots.stopping(lockspace):
            self._calls.write(0, *LOCKSPACES, lockspace, "control")
        with self._lock:
            self._tracker.stopped(lockspace)

    def start(self, lockspace: str) -> None:
        """START the lockspace with its member entries. Returns once the kernel has begun recovery."""
        self._listen()
        if (running := self._running(lockspace)) is not Running.STOPPED:
            self._refuse(lockspace, "control", errnos.EBUSY, f"it is {running.value}, not stopped")
        if why := self._why_unsafe(lockspace):
            self._refuse(lockspace, "control", errnos.EINVAL, why)
        with self._lock:
            taken, unused = self._tracker.taken(lockspace), self._tracker.unused(lockspace)
        with self._slots.starting(lockspace):
            self._calls.write(1, *LOCKSPACES, lockspace, "control")
        until = time.monotonic() + START_SECONDS
        log = select.poll()
        log.register(self._log.fileno(), select.POLLIN)
        while self._taken(lockspace) == taken and self._running(lockspace) is Running.STOPPED:
            if time.monotonic() > until:
                why = f"the kernel has not begun recovery after {START_SECONDS:.0f} s, and has logged nothing"
                self._refuse(lockspace, "control", errnos.EIO, why)
            log.poll(POLL_SECONDS * 1000)
        with self._lock:
            self._listen()  # sysfs may have shown the recovery first, and `removing` has to know of it
            if self._tracker.unused(lockspace) != unused:
                why = "the kernel never acted on the previous START, and has lost its list of departed members"
                self._refuse(lockspace, "control", errnos.EIO, why)

    def _taken(self, lockspace: str) -> int:
        self._listen()
        with self._lock:
            return self._tracker.taken(lockspace)

    def _why_unsafe(self, lockspace: str) -> str:
        """Return why a START would do nothing or hang, or "" if it is safe."""
        links, made = self._links(lockspace), self._made.get(lockspace, {})
        found = (made.get(number) or self._calls.node(number) for number in links)
        nodes = {node.number: node for node in found if node is not None}
        if not any(number in nodes and nodes[number].local for number in links):
            return "this node has no member entry"
        for number in links:
            if number not in nodes or not nodes[number].complete:
                return f"node {number} has a member entry, but the kernel has no such node"
            if number not in made and not self._linked(lockspace, number):
                return f"the member entry of node {number} is incomplete"
        return "" if self._id(lockspace) else "it has no id"

    # Events.

    def answer(self, lockspace: str, errno: int = 0) -> None:
        """Answer the pending event. Call it exactly once per event."""
        self._listen()
        with self._lock:
            waits, running = self._waits(lockspace), self._running(lockspace)
            stands = running in {Running.STARTING, Running.RUNNING}
            if waits is None:
                self._refuse(lockspace, "event_done", errnos.EALREADY, "it has no pending event")
            # A recovery that fails immediately leaves the lockspace stopped. The kernel still needs the answer, and
            # then leaves.
            if waits is Waits.JOIN and errno == 0 and not stands and not self._tracker.taken(lockspace):
                self._refuse(lockspace, "event_done", errnos.EBUSY, "mount(2) would hang: START it first")
            if stands and (waits is Waits.LEAVE or errno):
                self._refuse(lockspace, "event_done", errnos.EBUSY, f"it is {running.value}: STOP it first")
            if waits is Waits.LEAVE or errno:
                self._slots.ended(lockspace)
                self._journals.ended(lockspace)
                with contextlib.suppress(NotEmpty, NotThere):  # left by a daemon killed after its last unlink
                    self._calls.rmdir(Kind.REGION, *SPACES, lockspace)
            # Clear the note first: a forgotten event can still be found in the log, but a second answer does harm.
            self._note.set(None)
            self._calls.write(-errno, *LOCKSPACES, lockspace, "event_done")
            self._tracker.answered(-errno)

    @staticmethod
    def _refuse(lockspace: str, attribute: str, errno: int, why: str) -> None:
        raise KernelRefusal(
            "write", path_to("write", *LOCKSPACES, lockspace, attribute), errno, kind=Kind.REGION, why=why
        )

    # The monitor.

    def hold_monitor(self, kept: int | None = None) -> int:
        """Open /dev/dlm-monitor, which tells the kernel that its daemon is alive, and hold it until close_monitor."""
        if self._monitor is None:
            fs, run = self._calls.fs, self._calls.run
            if kept is None:
                kept = run("open", Kind.OTHER, "dlm-monitor", fs.open_monitor)
            elif not run("stat", Kind.OTHER, "dlm-monitor", partial(fs.is_monitor, kept)):
                raise BadValue("adopt", "dlm-monitor", errnos.EINVAL, why=f"descriptor {kept} refers to another file")
            self._monitor = kept
        return self._monitor

    def close_monitor(self) -> None:
        """Close /dev/dlm-monitor permanently."""
        if standing := self._calls.directories(*LOCKSPACES):
            why = f"lockspace {standing[0]} exists, and would be stopped"
            raise Pinned("close", "dlm-monitor", errnos.EBUSY, why=why)
        if self._monitor is not None:
            os.close(self._monitor)
            self._monitor = None

    def close(self) -> None:
        """Stop watching; the monitor stays open."""
        for source in (self._events, self._log):
            if self._loop is not None and not self._loop.is_closed():
                self._loop.remove_reader(source.fileno())
            source.close()
        self._note.close()
        self._loop = self._changed = None
