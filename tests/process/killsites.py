"""Finds the call sites of a running daemon with strace, and kills it before one of them.

A site is a system call, its subject with numbers normalized, and the scenario. The subject is a path in the node's
directory, or a socket's role and, for a send, the first word. A kill at a path is selected by that path (`-P`), at the
first call of any thread. A socket that existed before the scenario is selected by its inode, which -P also accepts. A
connection made during the scenario is selected by the count of the call.

strace counts an injection for each thread and each name of a call, and does not execute the call that it kills at.
"""

import ctypes
import errno
import os
import re
import signal
import socket
import subprocess
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Self

from tests.process.node import Daemon, Node, Volume
from tests.support.waiting import until

PATH_CALLS: Final = (
    *("openat", "read", "pread64", "write", "ftruncate", "close", "flock", "fcntl", "getdents64", "newfstatat"),
    *("readlink", "mkdir", "rmdir", "rename", "symlink", "unlink", "unlinkat", "utimensat"),
)
"""lseek and terminal ioctls are left out: they neither change nor read anything outside the process."""
SOCKET_CALLS: Final = ("accept4", "getsockopt", "sendto", "sendmsg", "recvfrom", "recvmsg", "close")
_TRACED: Final = ",".join(dict.fromkeys((*PATH_CALLS, *SOCKET_CALLS, "execve")))
_WATCHED: Final = re.compile(r"kernel/|mounts/|log/kernel\.jsonl$|run/.*\.lock$")
"""In the node's directory: the kernel's tree with its lock and journal, the mount table, the node locks."""

_ENTRY: Final = re.compile(r"^(\d+) +([a-z0-9_]+)\((.*)$")
_DESCRIPTOR: Final = re.compile(r"^(?:\d+)<([^>]*)>")
_STRING: Final = re.compile(r'"((?:[^"\\]|\\.)*)"')
_WORD: Final = re.compile(r'"(?:\{\\"op\\":\\")?([A-Za-z_]{2,})')
_SOCKET: Final = re.compile(r"^socket:\[\d+\]$")
_KILLED: Final = re.compile(r"^(\d+) +\+\+\+ killed by SIGKILL")
_UUID: Final = re.compile(r"[0-9A-F]{32}")
PATIENCE: Final = 2.0
"""Seconds for strace to detach. Killing it too early is harmless, because it writes its output line by line."""
_SYS_PIDFD_GETFD: Final = 438
_SO_ACCEPTCONN: Final = 30


@dataclass(frozen=True, slots=True, order=True)
class Site:
    """Where a daemon can be killed.

    Attributes:
        scenario: the scenario's name.
        daemon: which one is killed.
        call: the system call.
        about: its subject, with numbers normalized.
    """

    scenario: str
    daemon: Daemon
    call: str
    about: str

    def __str__(self) -> str:
        return f"{self.scenario} {self.daemon} {self.call} {self.about}"


@dataclass(frozen=True, slots=True)
class KillPlan:
    """How a site is hit.

    Attributes:
        site: the target.
        path: the path with {home} and {fs} for -P; or a socket's role; "" where the count alone decides.
        when: the ordinal of the call among a thread's matching calls.
    """

    site: Site
    path: str
    when: int


@dataclass(frozen=True, slots=True)
class Call:
    """The start of one system call.

    Attributes:
        thread: the calling thread.
        name: of the call.
        path: the argument for -P, with {home} and {fs}; "" for a connection made during the scenario.
        about: its subject, with numbers normalized.
        nth: its ordinal among the thread's calls of this name, on any subject.
    """

    thread: int
    name: str
    path: str
    about: str
    nth: int


@dataclass(slots=True)
class Places:
    """Maps the paths and sockets of one run to names that are the same in all runs.

    Attributes:
        home: the node's directory.
        fs: the scenario's volume.
        sockets: the roles of the sockets that existed before the scenario, by "socket:[INODE]".
    """

    home: Path
    fs: str
    sockets: dict[str, str] = field(default_factory=dict)

    @classmethod
    def of(cls, node: Node, daemon: Daemon, volume: Volume) -> "Places":
        """Read the current ones."""
        return cls(node.home.root, volume.uuid, dict(socket_roles(node.process(daemon).pid)))

    def call(self, thread: int, name: str, arguments: str, nth: int = 0) -> Call | None:
        """Parse a line of strace; None if the call is of no interest."""
        at = _DESCRIPTOR.match(arguments)
        if at and _SOCKET.match(at[1]):
            role = self.sockets.get(at[1], "connection")
            # There are too many closes to select one by count.
            if name not in SOCKET_CALLS or role == "wake-up" or (role == "connection" and name == "close"):
                return None
            word = _WORD.search(arguments) if name.startswith("send") else None
            path = "" if role == "connection" else role
            return Call(thread, name, path, f"{role} {word[1]}" if word else role, nth)
        if name not in PATH_CALLS:
            return None
        texts = [at[1]] if at else _STRING.findall(arguments)
        ours = [p for t in texts if (p := self._watched(t))]
        if not ours:
            return None
        # In rename(aside, tree) the second path is more informative, but -P matches only the first.
        telling = next((p for p in ours if "/aside/" not in p), ours[-1])
        path = ours[0] if name == "rename" else telling
        return Call(thread, name, path, re.sub(r"\d+", "N", telling.removeprefix("{home}/").replace("{fs}", "FS")), nth)

    def _watched(self, text: str) -> str | None:
        inside = text.removeprefix(f"{self.home}/")
        if inside == text or not _WATCHED.match(inside) or text.endswith(" (deleted)"):
            return None
        inside = inside.replace(self.fs, "{fs}")
        # Ignore a region that an earlier scenario has left.
        return None if _UUID.search(inside) else f"{{home}}/{inside}"

    def real(self, path: str) -> list[str]:
        """The arguments for -P in this run. Each of a daemon's channels is a socket with the same role."""
        inodes = [inode for inode, role in self.sockets.items() if role == path]
        return inodes or [path.replace("{home}", str(self.home)).replace("{fs}", self.fs)]


def socket_roles(pid: int) -> Iterator[tuple[str, str]]:
    """The role of each socket of a process, found by querying a copy of its descriptor."""
    whose = os.pidfd_open(pid)
    try:
        for entry in Path(f"/proc/{pid}/fd").iterdir():
            try:
                if _SOCKET.match(entry.readlink().name):
                    yield _role(whose, int(entry.name))
            except OSError as error:
                # The process runs on: it may have closed the descriptor, reused it, or not connected it yet.
                if error.errno not in {errno.ENOENT, errno.EBADF, errno.ENOTSOCK, errno.ENOTCONN}:
                    raise
    finally:
        os.close(whose)


def _role(pidfd: int, descriptor: int) -> tuple[str, str]:
    copy = ctypes.CDLL(None, use_errno=True).syscall(_SYS_PIDFD_GETFD, pidfd, descriptor, 0)
    if copy < 0:
        raise OSError(ctypes.get_errno(), f"cannot copy descriptor {descriptor} of the daemon")
    try:
        it = socket.socket(fileno=copy)
    except OSError:
        os.close(copy)
        raise
    with it:
        name, own = f"socket:[{os.fstat(copy).st_ino}]", Path(str(it.getsockname())).name
        if it.getsockopt(socket.SOL_SOCKET, _SO_ACCEPTCONN):
            return name, f"listening {own}"
        return name, Path(str(it.getpeername())).name or own or "wake-up"


class Strace:
    """strace, attached to a daemon. It follows threads and children, and ends when all of them have.

    As a context manager it always detaches at the end.

    Args:
        pid: the daemon.
        output: where its lines go.
        options: what to trace, and what to inject.
    """

    def __init__(self, pid: int, output: Path, *options: str) -> None:
        self._output = output
        command = ("strace", "-f", "-y", "-s", "64", "-o", str(output), *options, "-p", str(pid))
        self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        assert self._process.stderr is not None
        messages = []
        for line in self._process.stderr:
            messages.append(line)
            if "attached" in line:
                return
        raise AssertionError(f"strace cannot attach: {''.join(messages)}")

    @classmethod
    def recorder(cls, pid: int, output: Path) -> "Strace":
        """Records each call that can be a site."""
        return cls(pid, output, "-e", f"trace={_TRACED}")

    @classmethod
    def killer(cls, pid: int, output: Path, shot: KillPlan, places: Places) -> "Strace":
        """Kills before the call."""
        call = shot.site.call
        chosen = [f"--trace-path={path}" for path in places.real(shot.path)] if shot.path else []
        return cls(pid, output, "-e", f"trace={call}", *chosen, "-e", f"inject={call}:signal=KILL:when={shot.when}")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._let_go()

    def ended(self) -> None:
        """Wait until strace exits. That includes children of a killed daemon, such as a fence command."""
        until("strace has exited with its tracees", lambda: self._process.poll() is not None)
        self._let_go()

    def stop(self) -> None:
        """Detach from the traced process, which may have died.

        strace detaches from one thread after the other, and waits for each to stop. If the daemon is killed meanwhile,
        that never ends: the kernel reports its main thread only after strace has reaped the others. So strace is killed
        after a time-out, and the kernel then releases its tracees.
        """
        self._process.send_signal(signal.SIGINT)
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(PATIENCE)
        self._let_go()

    def _let_go(self) -> None:
        self._process.kill()  # of no effect once it has ended
        self._process.wait()
        assert self._process.stderr is not None
        self._process.stderr.close()

    def lines(self) -> list[str]:
        """Its output so far."""
        return self._output.read_text(errors="surrogateescape").splitlines()


def calls(lines: Iterable[str], places: Places) -> Iterator[Call]:
    """The calls of a recording, without those of children that executed another program."""
    entries = [m for line in lines if (m := _ENTRY.match(line))]
    children = {m[1] for m in entries if m[2] == "execve"}
    nth: Counter[tuple[str, str]] = Counter()
    for thread, name, arguments in (m.groups() for m in entries):
        nth[thread, name] += 1
        if thread not in children and (call := places.call(int(thread), name, arguments, nth[thread, name])):
            yield call


def kill_plans(recording: Iterable[Call], scenario: str, daemon: Daemon, *, each: bool) -> list[KillPlan]:
    """How to hit each site of a recording once or, with `each`, for each of its paths and counts.

    A count above one applies to the first thread that reaches it.
    """
    count: Counter[tuple[int, str, str]] = Counter()
    found: dict[tuple[object, ...], KillPlan] = {}
    for call in recording:
        place = (call.thread, call.name, call.path)
        count[place] += 1
        site = Site(scenario, daemon, call.name, call.about)
        shot = KillPlan(site, call.path, count[place] if call.path else call.nth)
        found.setdefault((site, shot.path, shot.when) if each else (site,), shot)
    return list(found.values())


def killed_at(lines: list[str], places: Places) -> list[Call]:
    """The calls at which threads were killed: one, or more if others were blocked meanwhile."""
    last: dict[str, str] = {}
    dead: list[str] = []
    for line in lines:
        if m := _KILLED.match(line):
            dead.append(m[1])
        elif m := _ENTRY.match(line):
            last[m[1]] = line
        elif " resumed>" in line and not re.search(r"= \?$", line):
            last.pop(line.split(maxsplit=1)[0], None)
    unfinished = (m for t in dead if (m := _ENTRY.match(last.get(t, ""))) and re.search(r"(= \?$|<unfinished)", m[3]))
    return [call for m in unfinished if (call := places.call(int(m[1]), m[2], m[3]))]
