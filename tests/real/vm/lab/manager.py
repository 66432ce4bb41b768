"""In a guest: a minimal service manager for our daemons, which also runs our tools without their import time.

It has imported all our programs, and forks for each. The guest's command `ours` (ours.sh) is its client:

    ours start DAEMON [traced [OPTION...]]   with NOTIFY_SOCKET and its stored descriptors; optionally under strace
    ours replace DAEMON                      the same from its files, in a new interpreter, as after an update
    ours replace DAEMON from DIRECTORY       the same from other files, such as those of an earlier release
    ours stop DAEMON SIGNAL                  answers once it has ended
    ours park yes|no                         whether descriptors are kept (FDSTORE); "no" closes those that are
    ours parked DAEMON                       their names
    ours mount.ocfs2|umount.ocfs2|ocfs2_hb_ctl ARGUMENT...

No daemon is restarted automatically. /out/DAEMON.ready exists from its READY=1 until it exits.
"""

import ctypes
import fcntl
import gc
import os
import select
import signal
import socket
import subprocess
import sys
import time
import traceback
from collections.abc import Callable, Sequence
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Final

from tests.real.vm.lab import trace
from tests.real.vm.lab.fork_server import end_with

PORT: Final = 7001
SHARE: Final = Path("/out")
DAEMONS: Final = ("o2cb_controld", "ocfs2_controld")
PROGRAMS: Final = {
    **{name: f"{name}.__main__" for name in DAEMONS},
    "mount.ocfs2": "libo2cb.tools.mount",
    "umount.ocfs2": "libo2cb.tools.umount",
    "ocfs2_hb_ctl": "libo2cb.ctl.hb_ctl",
    "ocfs2-cluster": "libo2cb.tools.admitted",
    "boot-mounts": "tests.real.vm.lab.boot_mounts",
    "ocfs2_grow": "libo2cb.ctl.grow",
    "ocfs2_ctl": "libo2cb.ctl.__main__",
}
CHOSEN: Final = (
    *(f"libo2cb.engine.corosync.{name}" for name in ("membership", "channel")),
    *(f"libo2cb.kernel.dlm.{name}" for name in ("real", "node_tree", "lockspaces")),
    "ocfs2_controld.plugins.health.plugin",
)
_KCMP: Final = 312
"""The system call that compares two descriptors."""
_MCL_FUTURE: Final = 2
_FIRST: Final = 3
"""The number of the first descriptor that is handed over (sd_listen_fds(3))."""


def _fork(run: Callable[[], object], output: int, handed: Sequence[int] = ()) -> int:
    if pid := os.fork():
        return pid
    try:
        os.setsid()
        os.chdir("/")
        os.dup2(output, 1)
        os.dup2(output, 2)
        last = _FIRST + len(handed)
        for number, copy in enumerate([fcntl.fcntl(each, fcntl.F_DUPFD, last) for each in handed], _FIRST):
            os.dup2(copy, number)
        os.closerange(last, os.sysconf("SC_OPEN_MAX"))
        end_with(run)
    finally:
        os._exit(70)  # a child must never continue in its parent's code


def _program(*argv: str) -> object:
    sys.argv = list(argv)
    return import_module(PROGRAMS[argv[0]]).main()


def _answer(asker: socket.socket, code: int = 0, text: str = "") -> None:
    with asker, suppress(OSError):
        asker.sendall(f"{text}\0{code % 256}\n".encode())


class Unit:
    """A daemon, and its stored descriptors."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.pid = 0
        self.parks = True
        self.parked: list[tuple[str, int]] = []
        self.stoppers: list[socket.socket] = []
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.socket.bind(f"/run/{name}.notify")

    def start(self, strace: Sequence[str] | None, *, anew: bool, source: str = "") -> None:
        """Start it; under strace from its first call on, where options for that are given."""
        assert not self.pid, f"{self.name} runs"

        def run() -> object:
            os.environ["NOTIFY_SOCKET"] = f"/run/{self.name}.notify"
            if names := [name for name, _ in self.parked]:
                os.environ.update(
                    LISTEN_PID=str(os.getpid()), LISTEN_FDS=str(len(names)), LISTEN_FDNAMES=":".join(names)
                )
            while strace is not None and "TracerPid:\t0\n" in Path("/proc/self/status").read_text():
                time.sleep(0.05)
            if source:
                os.environ["PYTHONPATH"] = source
            if anew:
                os.execv(sys.executable, (sys.executable, "-m", self.name))  # noqa: S606 (our own program)
            return _program(self.name)

        with (SHARE / f"{self.name}.jsonl").open("ab") as log:
            self.pid = _fork(run, log.fileno(), [descriptor for _, descriptor in self.parked])
        if strace is not None:
            output = f"{SHARE}/strace.{self.name}.{self.pid}"
            subprocess.Popen(("strace", *trace.OPTIONS, "-b", "execve", *strace, "-o", output, "-p", str(self.pid)))

    def read_notifications(self) -> None:
        """Process its pending notifications."""
        with suppress(BlockingIOError):
            while True:
                text, descriptors, _, _ = socket.recv_fds(self.socket, 1 << 16, 253)
                output = dict(line.partition("=")[::2] for line in text.decode().splitlines())
                name = output.get("FDNAME", "stored")
                if output.get("FDSTOREREMOVE") == "1":
                    self.drop(name)
                for descriptor in descriptors:
                    if self.parks and output.get("FDSTORE") == "1" and not self._has(descriptor):
                        self.parked.append((name, descriptor))
                    else:
                        os.close(descriptor)
                if output.get("READY") == "1":
                    (SHARE / f"{self.name}.ready").touch()

    def _has(self, descriptor: int) -> bool:
        """Like systemd, we keep an open file once."""
        pid = os.getpid()
        return any(ctypes.CDLL(None).syscall(_KCMP, pid, pid, 0, descriptor, kept) == 0 for _, kept in self.parked)

    def drop(self, name: str | None = None) -> None:
        """Close the stored descriptors of this name, or all."""
        for entry in [entry for entry in self.parked if name in (None, entry[0])]:
            self.parked.remove(entry)
            os.close(entry[1])

    def ended(self, code: int) -> None:
        """Its process is gone."""
        self.read_notifications()
        self.pid = 0
        (SHARE / f"{self.name}.ready").unlink(missing_ok=True)
        print(f"{self.name} has ended with {code}", flush=True)
        while self.stoppers:
            _answer(self.stoppers.pop(), text=f"{code}\n")


class ServiceKeeper:
    """Serves `ours`, in one thread: it forks."""

    def __init__(self) -> None:
        self._units = {name: Unit(name) for name in DAEMONS}
        self._listener = socket.create_server(("127.0.0.1", PORT))
        self._readers: dict[int, Callable[[], None]] = {self._listener.fileno(): self._accept}
        self._readers |= {unit.socket.fileno(): unit.read_notifications for unit in self._units.values()}

    def serve(self) -> None:
        """Serve for as long as the guest runs."""
        (SHARE / "manager.ready").touch()
        while True:
            self._readers[select.select(list(self._readers), [], [])[0][-1]]()

    def _at_end(self, pid: int, then: Callable[[int], None]) -> None:
        descriptor = os.pidfd_open(pid)

        def reap() -> None:
            del self._readers[descriptor]
            os.close(descriptor)
            then(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))

        self._readers[descriptor] = reap

    def _accept(self) -> None:
        asker, _ = self._listener.accept()
        with asker.makefile() as lines:
            words = lines.readline().split("\0")[:-1]
        try:
            self._carry_out(asker, words)
        except (AssertionError, LookupError, OSError):
            _answer(asker, 1, traceback.format_exc())

    def _carry_out(self, asker: socket.socket, words: list[str]) -> None:
        match words:
            case ["start" | "replace" as how, name, *more]:
                unit, strace = self._units[name], more[1:] if more[:1] == ["traced"] else None
                unit.start(strace, anew=how == "replace", source=more[1] if more[:1] == ["from"] else "")
                self._at_end(unit.pid, unit.ended)
                _answer(asker)
            case ["stop", name, which] if self._units[name].pid:
                os.kill(self._units[name].pid, signal.Signals[f"SIG{which}"])
                self._units[name].stoppers.append(asker)
            case ["stop", _, _]:
                _answer(asker)
            case ["park", word]:
                for unit in self._units.values():
                    unit.parks = word == "yes"
                    if not unit.parks:
                        unit.drop()
                _answer(asker)
            case ["parked", name]:
                _answer(asker, text="".join(f"{each}\n" for each, _ in self._units[name].parked))
            case _:
                self._at_end(_fork(lambda: _program(*words), asker.fileno()), lambda code: _answer(asker, code))


def preload() -> None:
    """Import our programs, and what they import once they have read the configuration."""
    for module in (*PROGRAMS.values(), *CHOSEN):
        import_module(module)
        gc.freeze()


def main() -> None:
    """Import, and serve."""
    # Locked memory is mapped in batches instead of fault by fault, which saves User-Mode Linux a quarter of the time.
    libc = ctypes.CDLL(None)
    libc.mlockall(_MCL_FUTURE)
    preload()
    libc.munlockall()
    ServiceKeeper().serve()


if __name__ == "__main__":
    main()
