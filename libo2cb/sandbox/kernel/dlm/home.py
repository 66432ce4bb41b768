"""Storage of a sandbox node's simulated fs/dlm: one state file, and a directory tree that mirrors it.

A node's directory contains:

    kernel/dlm/state     symlink to state.NUMBER: the kernel state (model.py), and the programs blocked in it
    kernel/dlm/sys/      what a real kernel would show in /sys, for find and cat
    kernel/dlm/monitor   holding a lock on it simulates having /dev/dlm-monitor open
    log/dlm.jsonl        the journal: each call, its errno, and the kernel's messages; "breaks" marks a call that a real
                         kernel would accept and that would break the cluster

**Each call is atomic for readers and against kills**: it takes effect with one rename(2) of the symlink, under a lock.
The daemons read the state file. sys/ is updated right afterwards; if the caller is killed first, the next call does it.

NUMBER is the sequence number of the call's journal line. A newer line had no effect because its writer was killed; the
next caller marks it as undone. The mtime of sys/, in seconds, is the NUMBER of the state that it shows.
"""
# Every call of the daemons passes through here, and a Path costs more than the system call.
# ruff: noqa: PTH105, PTH108, PTH115, PTH123, PTH208, PTH211

import contextlib
import errno
import fnmatch
import json
import os
import signal
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from io import FileIO
from pathlib import Path
from typing import Any

from libo2cb.kernel.dlm.calls import CLUSTERS, LOCKSPACES, STACK
from libo2cb.kernel.tasks.processes import Process
from libo2cb.sandbox.kernel.dlm import lease, tree
from libo2cb.sandbox.kernel.dlm.model import DlmKernel, UnsafeCall
from libo2cb.sandbox.kernel.dlm.parts import Monitor
from libo2cb.sandbox.kernel.dlm.state import execute, from_text, kernel_output, to_text
from libo2cb.sandbox.kernel.home import SandboxHome, read_faults, read_short, read_stops
from libo2cb.sandbox.kernel.journal import Entry, Journal
from libo2cb.sandbox.kernel.mounts import SandboxMounts
from libo2cb.sandbox.kernel.rules import refuse
from protocol.frozen import replace


@dataclass(frozen=True, slots=True)
class StoredKernel:
    """Contents of the state file.

    Attributes:
        boot: id of the boot that it belongs to.
        number: sequence number of its journal line.
        begin: sequence number of the first journal line of that boot.
        kernel: the state of fs/dlm.
        programs: (lockspace, process) for each process that is in a join or leave.
    """

    boot: str
    number: int = 0
    begin: int = 0
    kernel: DlmKernel = field(default_factory=DlmKernel)
    programs: tuple[tuple[str, Process], ...] = ()


class DlmHome(SandboxHome):
    """The simulated fs/dlm in a node's directory.

    Args:
        home: the directory of a booted node.
    """

    def __init__(self, home: Path) -> None:
        super().__init__(home)
        self.kernel = self.kernel / "dlm"
        self.tree = self.kernel / "sys"
        self.state = self.kernel / "state"
        self.monitor = self.kernel / "monitor"
        self.journal = home / "log" / "dlm.jsonl"
        self._aside, self._lock = self.kernel / "aside", self.kernel / "lock"
        self.root, self._beside = os.fspath(self.tree), os.fspath(self._aside)
        # Strings, as in SandboxHome.
        self._boot_id, self._state, self._faults = map(os.fspath, (self.boot_id, self.state, self.faults))
        self._known = StoredKernel("")
        self._mounts = SandboxMounts(home / "mounts")

    def mounted(self, lockspace: str) -> bool:
        """Return whether the lockspace's volume is in the mount table."""
        return any(entry.uuid == lockspace for entry in self._mounts.entries())

    def current(self) -> DlmKernel:
        """Return the current kernel state, after applying anything that is overdue."""
        state = self.load()
        if self._overdue(state):
            with self.locked() as journal:
                state = self._settle(journal, self.load())
        return state.kernel

    def load(self) -> StoredKernel:
        """Return the stored state, or an empty one after a reboot."""
        boot = read_short(self._boot_id).decode().strip()
        while (number := self.number()) not in {0, self._known.number}:
            with contextlib.suppress(FileNotFoundError):  # replaced by a newer state meanwhile
                with FileIO(f"{self._state}.{number}") as file:
                    plain = json.loads(file.readall())
                programs = tuple((name, Process(*who)) for name, *who in plain["programs"])
                self._known = StoredKernel(plain["boot"], number, plain["begin"], from_text(plain["kernel"]), programs)
        return self._known if number and self._known.boot == boot else StoredKernel(boot)

    def number(self) -> int:
        """Return the sequence number of the journal line that produced the state; 0 if there is no state."""
        try:
            return int(os.readlink(self._state).rpartition(".")[2])
        except FileNotFoundError:
            return 0

    def change(self, call: str, path: str, first: Callable[[], None] | None = None, **more: Any) -> DlmKernel:
        """Execute one call.

        Args:
            call: mkdir, rmdir, write; open_monitor; join, took, unmounting, leave, end.
            path: relative to /sys; for the last five calls, the lockspace.
            first: run under the lock before the call.
            more: further arguments of the call.

        Returns:
            The kernel state after the call.

        Raises:
            OSError: the kernel's error; EDEADLK for a call that would never return on a real kernel.
        """
        if not os.path.lexists(self._state):
            self.make()
        with self.locked() as journal:
            state = self._settle(journal, self.load())
            entry: Entry = {"call": call, "path": path, "errno": 0, **more}
            try:
                if first is not None:
                    first()
                state = self._settle(journal, self._make(journal, state, entry))
            except OSError as refusal:
                if refusal.errno != errno.EAGAIN:
                    journal.append(entry | {"errno": refusal.errno or errno.EIO})
                raise
        if any(c == call and fnmatch.fnmatchcase(path, p) for c, p in read_stops(self.stops)):
            os.kill(os.getpid(), signal.SIGSTOP)
        return state.kernel

    def fault(self, call: str, path: str) -> None:
        """Raise the error that a test has injected for this call, if any."""
        for of_call, pattern, code in read_faults(self._faults):
            if of_call == call and fnmatch.fnmatchcase(path, pattern):
                raise refuse(code)

    def clear(self) -> None:
        """Discard all state, as a power-off does."""
        if not self.number():
            return
        with self.locked() as journal:
            journal.append({"call": "clear", "path": "", "errno": 0})
            self.state.unlink()
            self.settle(journal)
            if self.tree.exists():
                self.move_out(self.root)

    # Every call changes the state through _make.

    def _make(self, journal: Journal, state: StoredKernel, entry: Entry) -> StoredKernel:
        """Compute the new state, journal the call, commit the state, and update sys/."""
        if not state.begin:
            journal.append({"call": "boot", "path": "", "errno": 0, "boot": state.boot})
            state = replace(state, begin=_number(journal))
        try:
            after = execute(state.kernel, entry["call"], entry["path"], entry)
        except UnsafeCall as broken:
            entry["breaks"] = str(broken)
            if broken.after is None:
                raise refuse(errno.EDEADLK) from broken
            after = broken.after
        self.fault(entry["call"], entry["path"])
        events, log = kernel_output(state.kernel, after)
        journal.append(entry | ({"events": events} if events else {}) | ({"log": log} if log else {}))
        programs = _programs(state.programs, entry, after)
        new = StoredKernel(state.boot, _number(journal), state.begin, after, programs)
        self._write(new)
        self._show(state, new)
        return new

    def _write(self, state: StoredKernel) -> None:
        plain = {
            "boot": state.boot,
            "begin": state.begin,
            "kernel": to_text(state.kernel),
            "programs": [[name, who.pid, who.started] for name, who in state.programs],
        }
        # Write a new file: replacing a regular file makes the filesystem wait until the new data is on disk.
        with open(f"{self._state}.{state.number}", "wb") as file:
            file.write(json.dumps(plain, separators=(",", ":")).encode())
        link = f"{self._beside}/new"
        os.symlink(f"state.{state.number}", link)
        os.replace(link, self._state)
        self._known = state

    def settle(self, journal: Journal) -> None:
        """Remove old state files, and mark the last journal line as undone if it had no effect."""
        last, number = journal.last, self.number()
        for name in os.listdir(self.kernel):
            if name.startswith("state.") and name != f"state.{number}":
                os.unlink(f"{self.kernel}/{name}")
        if not last or last["errno"] or last["call"] in {"boot", "undone"}:
            return
        if number != (0 if last["call"] == "clear" else last["seq"]):
            journal.append({"call": "undone", "path": last["path"], "errno": 0, "undoes": last["seq"]})

    # What the kernel does on its own.

    def _overdue(self, state: StoredKernel) -> tuple[str, str] | None:
        """Return the (call, path) that a real kernel would have executed by now, if any."""
        if state.kernel.monitor is Monitor.HELD and not lease.taken(self.monitor):
            return "close_monitor", ""
        for name, program in state.programs:
            space = state.kernel.spaces.get(name)
            if space is None or program.alive() or space.waits:
                continue
            if space.ending:
                return "end", name
            if not space.stack or self.mounted(name):
                return "took", name  # the lockspace outlives its creator
            # A mount killed during its join still gets the lockspace, and leaves it when its turn comes.
            if not state.kernel.blocked:
                return "leave", name
        return None

    def _settle(self, journal: Journal, state: StoredKernel) -> StoredKernel:
        while overdue := self._overdue(state):
            call, path = overdue
            state = self._make(journal, state, {"call": call, "path": path, "errno": 0})
        return state

    # The mirror in sys/.

    def _show(self, old: StoredKernel, new: StoredKernel) -> None:
        """Update the files under sys/ to match the new state."""
        shown = int(self.tree.stat().st_mtime) if os.path.lexists(self.root) else -1
        for path in _changed(old.kernel, new.kernel) if shown == old.number else [()]:
            self._show_path(new.kernel, path)
        os.utime(self.root, (new.number, new.number))

    def _show_path(self, kernel: DlmKernel, path: tuple[str, ...]) -> None:
        full = "/".join((self.root, *path))
        try:
            files = tree.directory(kernel, path)
        except FileNotFoundError:
            if os.path.lexists(full):
                self.move_out(full)
            return
        if not path or not os.path.lexists(full):
            new = self._aside / "new"
            _fill(new, kernel, path)
            if not path and self.tree.exists():
                self.move_out(full)
            new.replace(full)
            return
        for name, content in files.items():
            at = f"{full}/{name}"
            if content is not None and read_short(at) != content:
                self.prepare_file(content).replace(at)


def _number(journal: Journal) -> int:
    """Return the sequence number of the last journal line."""
    return int(journal.last["seq"]) if journal.last else 0


def _programs(now: tuple[tuple[str, Process], ...], entry: Entry, after: DlmKernel) -> tuple[tuple[str, Process], ...]:
    """Return the programs that are in a join or leave after this call."""
    name = entry["path"]
    if entry["call"] not in {"join", "took", "unmounting", "leave", "end"}:
        return now
    waits = entry["call"] == "unmounting" or (entry["call"] in {"join", "leave"} and after.blocked == name)
    who = Process(*entry["program"]) if "program" in entry else dict(now).get(name)
    others = tuple(each for each in now if each[0] != name)
    return (*others, (name, who)) if waits and who else others


def _changed(old: DlmKernel, new: DlmKernel) -> Iterator[tuple[str, ...]]:
    """Yield the paths of the directories whose contents changed."""
    if old.stack != new.stack:
        yield STACK[:-1]
    if old.cluster != new.cluster:
        yield (*CLUSTERS, old.cluster or new.cluster)
        return
    cluster = (*CLUSTERS, new.cluster)
    if (old.name, old.settings) != (new.name, new.settings):
        yield cluster
    for name in _differ(old.comms, new.comms):
        yield (*cluster, "comms", name)
    for space in _differ(old.links, new.links):
        if space in old.links and space in new.links:
            yield from ((*cluster, "spaces", space, "nodes", n) for n in _differ(old.links[space], new.links[space]))
        else:
            yield (*cluster, "spaces", space)
    for name in _differ(old.spaces, new.spaces):
        yield (*LOCKSPACES, name)


def _differ(old: Any, new: Any) -> list[str]:
    """Return the keys whose values differ. Tests identity first: of a thousand values, most are the same object."""
    if old is new:
        return []
    return [n for n in {**old, **new} if (was := old.get(n)) is not (now := new.get(n)) and was != now]


def _fill(at: Path, kernel: DlmKernel, path: tuple[str, ...]) -> None:
    at.mkdir()
    for name, content in tree.directory(kernel, path).items():
        if content is None:
            _fill(at / name, kernel, (*path, name))
        else:
            (at / name).write_bytes(content)
