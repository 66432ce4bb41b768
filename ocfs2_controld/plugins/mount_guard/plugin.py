"""Screens each join of this node, and keeps the notes of notes.py on the local disk."""

import asyncio
import time
from contextlib import closing, suppress
from errno import EBUSY, EUCLEAN
from functools import partial
from typing import Final

from libo2cb.config import STATE_DIR
from libo2cb.daemon.event_loop import next_change
from libo2cb.errors import O2cbError
from libo2cb.events import Event, log
from libo2cb.files import store
from libo2cb.kernel.mounts import KernelMounts
from libo2cb.status.findings_kernel import crash_loop_reason
from libo2cb.status.lockspaces import owner
from libo2cb.status.schema import CrashLoop, Ocfs2Report
from libo2cb.threads import in_thread
from ocfs2_controld.core.events import JoinScreened, ScreeningOffered
from ocfs2_controld.core.filesystem import Usage
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.mount_guard import kernel, notes
from ocfs2_controld.plugins.mount_guard.kernel import Panics
from ocfs2_controld.plugins.mount_guard.notes import Note
from protocol.damage import Place
from protocol.frozen import replace

FILE: Final = STATE_DIR / "panic-mounts.json"
JOIN_SHARE: Final = 0.5
"""The part of timeouts.join for which a mount waits for its note. A slow local disk must not make it fail."""
DISK_SECONDS: Final = 2.0
TICK_SECONDS: Final = 5.0


class MountGuard(Plugin):
    """Refuses harmful mounts.

    Attributes:
        checks: the volumes that are being checked, each with its node's name. The plugin `damage` sets this.
    """

    _state: State

    def __init__(self, context: PluginContext) -> None:
        super().__init__(context)
        self.checks: list[tuple[str, Place]] = []
        self._notes: dict[tuple[str, bool], Note] = {}
        self._saved: dict[tuple[str, bool], Note] = {}
        self._saving: asyncio.Task[None] | None = None
        self._unsaved = ""
        self._join: tuple[str, float] | None = None
        self._mounts: object = None
        self._ocfs2_needs_notes = True
        self._has_state, self._loaded, self._mounts_changed = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def start(self) -> None:
        """Make joins wait for this plugin, and read the notes in the background."""
        self.context.post(ScreeningOffered(offered=True))
        self.context.spawn(self._run())

    def update(self, state: State) -> None:
        """Screen a new join, and bring the notes up to date."""
        self._state, before, self._join = state, self._join, state.driver.waiting_join(state)
        self._has_state.set()
        if state.mounts is not self._mounts:
            self._mounts = state.mounts
            self._mounts_changed.set()
        if self._join is not None and self._join != before:
            if self._needs_a_look(self._join[0]):
                self.context.spawn(self._screen(*self._join))
            else:
                self.context.post(JoinScreened(*self._join))
        if self._notes:
            self._advance()

    def extend_report(self, report: Ocfs2Report) -> Ocfs2Report:
        """Add the volumes that are kept unmounted."""
        if not self._notes:
            return report
        loops = tuple(_shown(note) for note in self._notes.values() if note.is_held)
        unsaved = (
            [f"{self._unsaved}; a volume's panics could reboot this node again and again"] if self._unsaved else []
        )
        return report.model_copy(update={"crash_loops": loops, "notes": (*report.notes, *unsaved)})

    def release(self, volume: Place) -> None:
        """Forget the crashes of a volume that has been checked, or for which the operator has waived that."""
        for note in self._notes.values():
            if volume.may_be(note.volume, self._state.settings.same_disks):
                self._set(replace(note, crashes=()))

    def excuse(self, boot: str) -> None:
        """Do not count a boot that another node has fenced while it was running."""
        for note in self._notes.values():
            self._set(note.without(boot))

    async def flush(self) -> str:
        """Wait briefly until the notes are on the disk. Return why they cannot be written; empty if they can."""
        if self._saving is not None:
            await asyncio.wait([self._saving], timeout=DISK_SECONDS)
        return self._unsaved

    async def before_reset(self) -> None:
        """Let the note of the fence reach the disk."""
        await self.flush()

    async def on_failure(self) -> None:
        """Stop holding joins up. Nobody will note the end of the present mounts, so they must not count."""
        self.context.post(ScreeningOffered(offered=False))
        for note in self._notes.values():
            self._set(replace(note, counts=False))
        await self.close()

    async def close(self) -> None:
        """Let the last unmount of a shutdown reach the disk."""
        self._save()
        await self.flush()

    # Joins.

    def _needs_a_look(self, fs: str) -> bool:
        """A mount of OCFS2 that needs a note unexpectedly gets it once it has succeeded."""
        engine = self._state.engine
        if owner(fs) == "LVM" or any(it.lockspace == fs and on == engine.name(engine.local) for on, it in self.checks):
            return False  # the second is the join of ocfs2_ctl fsck itself
        is_noted = any(it == fs for it, _ in self._notes)
        return owner(fs) != "OCFS2" or self._ocfs2_needs_notes or is_noted or bool(self.checks)

    async def _screen(self, fs: str, asked_at: float) -> None:
        until = asyncio.get_running_loop().time() + JOIN_SHARE * self.context.config.timeouts.join
        volume, panics, reboots = Place(fs, ""), None, False
        with suppress(O2cbError, OSError):  # TimeoutError is one
            async with asyncio.timeout_at(until):
                await self._loaded.wait()
                reboots = await in_thread(kernel.reboots_after_a_panic, "mount guard")
                volume, panics = await in_thread(partial(kernel.joining, fs), "mount guard")
        if self._join != (fs, asked_at):
            return
        refusal = self._admit(replace(volume, lockspace=fs), self._risk(fs, panics, reboots=reboots))
        if self._saving is not None:
            await asyncio.wait([self._saving], timeout=until - asyncio.get_running_loop().time())
        self.context.post(JoinScreened(fs, asked_at, *refusal) if refusal else JoinScreened(fs, asked_at))

    def _risk(self, fs: str, found: Panics | None, *, reboots: bool) -> Panics:
        """What a mount counts as. If its options are unknown, they are taken to be those of the last one."""
        if found is None:
            unknown = Panics.ON_ABORT if owner(fs) == "OCFS2" else Panics.NEVER
            found = Panics.ON_ERROR if (fs, False) in self._notes else unknown
        is_held = (timed := self._notes.get((fs, True))) is not None and timed.is_held
        return Panics.NEVER if found == Panics.ON_ABORT and not (reboots or is_held) else found

    def _admit(self, volume: Place, panics: Panics) -> tuple[int, str, str] | None:
        """Note a mount, or return the errno, the reason and the remedy of its refusal."""
        for node, checked in self.checks:
            if checked.may_be(volume, self._state.settings.same_disks):
                return EBUSY, f"ocfs2_ctl fsck is checking the volume on {node}", "wait until that has ended"
        for kind, blank in ((Panics.ON_ERROR, Note(volume)), (Panics.ON_ABORT, Note(volume, timed=True))):
            note = self._notes.get(blank.key, blank)
            if panics == kind:
                note = replace(note, volume=volume) if volume.device else note  # a device can have a new name
                self._set(note if note.is_held else note.mounting(self._state.settings.boot, time.monotonic()))
                if note.is_held:
                    reason = crash_loop_reason(_shown(note))
                    return EBUSY if note.timed else EUCLEAN, reason.why, reason.do
            elif not note.is_held:
                self._notes.pop(note.key, None)
                self._save()
        return None

    # The notes.

    async def _run(self) -> None:
        await self._has_state.wait()
        await self._load()
        with closing(KernelMounts()) as table:
            table.watch(asyncio.get_running_loop(), self._mounts_changed.set)
            while True:
                with suppress(OSError):
                    await self._find_mounts()
                self._advance()
                self._save()
                now = time.monotonic()
                has_timer = any(it.until > now or it.counts or it.held_in for it in self._notes.values())
                is_due = has_timer or self._notes != self._saved
                await next_change(self._mounts_changed, TICK_SECONDS if is_due else None)

    async def _load(self) -> None:
        found: tuple[Note, ...] | None = None
        try:
            found = notes.decode(await in_thread(FILE.read_bytes, "mount guard"))
        except OSError as error:
            found = () if isinstance(error, FileNotFoundError) else None
        if found is None:
            cause = f"{FILE} cannot be read, so the crashes after a mount are counted anew"
            self.context.logger.write(log(Event.NOTE, "warning", cause=cause))
        self._saved = {note.key: note for note in found or ()}
        self._notes = {key: note.found_in(self._state.settings.boot) for key, note in self._saved.items()}
        self._advance()
        self._loaded.set()
        with suppress(OSError):
            self._ocfs2_needs_notes = await in_thread(kernel.ocfs2_needs_notes, "mount guard")

    async def _find_mounts(self) -> None:
        if not self._state.locals:
            return
        known = {key for key, note in self._notes.items() if note.mounted}
        for blank in await in_thread(partial(kernel.new_mounts, self._state.mounts, known), "mount guard"):
            if self._state.local(blank.volume.lockspace).usage is Usage.USED:
                note = self._notes.get(blank.key, blank)
                self._set(note.seen_mounted(self._state.settings.boot, time.monotonic()))

    def _advance(self) -> None:
        state, now = self._state, time.monotonic()
        for (fs, _), note in self._notes.items():
            in_use = state.local(fs).usage is Usage.USED or (self._join is not None and self._join[0] == fs)
            present = note.at(now, in_use=in_use, fenced=notes.expects_fence(state, fs))
            self._set(present.waited(state.settings.boot, now))

    def _set(self, note: Note) -> None:
        if note != self._notes.get(note.key):
            self._notes[note.key] = note
            self._mounts_changed.set()  # its trial may need the timer
            self._save()

    def _save(self) -> None:
        if self._saving is None and self._notes != self._saved:
            # It is not spawned, because it has to outlive the cancelling of this plugin's tasks at an exit.
            self._saving = asyncio.create_task(self._write(), name="mount guard")

    async def _write(self) -> None:
        try:
            while (latest := dict(self._notes)) != self._saved:
                await in_thread(partial(store, FILE, notes.encode(latest.values())), "mount guard")
                self._saved, self._unsaved = latest, ""
        except OSError as error:
            self._unsaved = f"cannot write {FILE}: {error.strerror}"
        finally:
            self._saving = None


def _shown(note: Note) -> CrashLoop:
    it, crashes = note.volume, len(note.crashes)
    ends_in = round(max(0.0, note.until - time.monotonic()), 1) if note.timed else None
    return CrashLoop(lockspace=it.lockspace, label=it.label, device=it.device, crashes=crashes, ends_in=ends_in)
