"""A guest, as the host drives it: commands go in, and exit codes, output and kernel messages come back.

    with Guest(Hardware("n1"), directory) as guest:
        guest.run("modprobe ocfs2").check()
        with guest.scenario("links"):          fails on a kernel warning; kills what is left running
            guest.python("libo2cb.ctl.hb_ctl", "--help").check()

A guest takes several commands at once, from several threads. It dies with the thread that made it.
"""

import json
import re
import shutil
import socket
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Future
from concurrent.futures import TimeoutError as FutureTimeoutError
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, Self

from tests.real.vm.lab.machine import SOURCE, Boot, Hardware
from tests.real.vm.lab.qemu import QemuMachine
from tests.real.vm.lab.uml import UmlMachine

BOOT_SECONDS: Final = 300.0
"""Seconds after which a guest that does not answer counts as hung. A boot takes 5 s on an idle host."""
SECONDS: Final = 120.0
"""The default time-out of a command."""
SHOWN_MESSAGES: Final = 40
"""The number of kernel messages that are printed for a failed scenario."""
SPARE: Final = 120.0
"""How much longer than the command's own time we wait for the guest's answer."""
COMPLAINTS: Final = re.compile(
    r"BUG:|Oops|WARNING:|kernel BUG at|general protection fault|Call Trace|blocked for more than|"
    r"detected buffer overflow|refcount_t:|list_(add|del) corruption|possible recursive locking|"
    r"unregister_netdevice: wait"
)
HARMLESS: Final = re.compile(r"WARNING: .* at fs/dlm/requestqueue\.c:\d+ dlm_add_requestqueue")
"""Linux 6.1 warns once when a message arrives for a stopped lockspace: a false alarm of its memcpy check."""


def complaints(messages: Sequence[str]) -> list[str]:
    """The kernel messages that indicate a fault."""
    found, excused = [], False
    for line in messages:
        if HARMLESS.search(line):
            excused = True
        elif excused and "Call Trace" in line:
            excused = False
        elif COMPLAINTS.search(line):
            found.append(line)
    return found


class GuestDied(AssertionError):
    """A guest has died, or no longer answers."""


class KernelComplained(AssertionError):
    """The guest's kernel has logged a fault."""


@dataclass(frozen=True, slots=True)
class Done:
    """The result of a command.

    Attributes:
        command: the command line.
        code: its exit code; negative for a signal; None after a time-out.
        out: stdout and stderr, interleaved.
        seconds: how long it took in the guest.
    """

    command: str
    code: int | None
    out: str
    seconds: float

    def check(self) -> str:
        """Its output.

        Raises:
            AssertionError: its exit code is not 0.
        """
        assert self.code == 0, f"{self.command}: {self.code} after {self.seconds:.1f} s\n{self.out}"
        return self.out


@dataclass(frozen=True, slots=True)
class Cost:
    """The cost of a scenario.

    Attributes:
        scenario: its name, and the guest's.
        seconds: wall clock.
        processor: seconds that its machine computed.
        memory: megabytes that its machine has.
        available: megabytes that are free in the guest.
    """

    scenario: str
    seconds: float
    processor: float
    memory: float
    available: float

    def __str__(self) -> str:
        return (
            f"{self.scenario:<60} {self.seconds:6.1f} s, {self.processor:6.1f} s of processor, "
            f"{self.memory:4.0f} MB; {self.available:4.0f} MB free inside"
        )


@dataclass(slots=True)
class _Waiting:
    """Requests that wait for their answer; None once there will be none."""

    futures: dict[int, Future[dict[str, Any]]] = field(default_factory=dict)
    last: int = 0
    over: bool = False


class Guest:
    """A running guest.

    Args:
        hardware: its virtual hardware.
        within: a directory for its files, which the caller removes.
        boot: what it boots; None for the root file system of this machine.
    """

    def __init__(self, hardware: Hardware, within: Path, boot: Boot | None = None) -> None:
        self.name = hardware.name
        self.kernel: list[str] = []
        self.costs: list[Cost] = []
        self._home = Path(tempfile.mkdtemp(prefix=f"{hardware.name}-", dir=within))
        self._lock = threading.Lock()
        self._waiting = _Waiting()
        self._available = 0.0
        self._checked_lines = 0
        self._place, self._environ = (str(SOURCE), {"PYTHONPATH": str(SOURCE)}) if boot is None else ("/", {})
        try:
            self.machine = (
                UmlMachine(hardware, self._home) if hardware.kind == "uml" else QemuMachine(hardware, self._home, boot)
            )
        except BaseException:
            shutil.rmtree(self._home, ignore_errors=True)
            raise
        self._socket: socket.socket | None = None
        self._ready = self._expect()[1]
        self._reader = threading.Thread(target=self._read, name=f"guest {self.name}", daemon=True)
        try:
            self._connect()
            self._reader.start()
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Self:
        self.ready()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def out(self) -> Path:
        """The host's side of the directory /out in the guest."""
        return self._home

    def ready(self) -> None:
        """Wait until it accepts commands.

        Raises:
            GuestDied: it does not get that far.
        """
        self._answer(self._ready, "boot", BOOT_SECONDS)

    # Commands.

    def run(
        self,
        command: str | Sequence[str],
        *,
        seconds: float = SECONDS,
        text: str = "",
        environ: Mapping[str, str] | None = None,
    ) -> Done:
        """Run a command to its end: text is for bash, a sequence is a program with its arguments.

        Raises:
            GuestDied: the guest did not answer.
        """
        argv = ["/bin/bash", "-c", command] if isinstance(command, str) else list(command)
        answer = self._ask(
            seconds + SPARE,
            op="run",
            argv=argv,
            seconds=seconds,
            input=text,
            env={**self._environ, **(environ or {})},
            cwd=self._place,
        )
        shown = command if isinstance(command, str) else " ".join(command)
        return Done(shown, answer["code"], answer.get("out", ""), answer.get("seconds", 0.0))

    def python(self, module: str, *arguments: str, seconds: float = SECONDS) -> Done:
        """Run one of our modules, with the interpreter that runs this."""
        return self.run([sys.executable, "-m", module, *arguments], seconds=seconds)

    def call(self, module: str, function: str, *arguments: object, seconds: float = SECONDS) -> Done:
        """Call a function of one of our modules, in a process that is forked from one that has imported it already.

        Raises:
            GuestDied: the guest did not answer.
        """
        # What a test waits for is slow in an emulated processor on a busy host.
        environ = {"PYTHONPATH": str(SOURCE), "OCFS2_LAB_DEADLINE": str(int(seconds / 2))}
        fork_server = [sys.executable, "-m", "tests.real.vm.lab.fork_server"]
        self._ask(BOOT_SECONDS, op="preload", argv=fork_server, env=environ, cwd=str(SOURCE))
        answer = self._ask(
            seconds + SPARE, op="call", module=module, function=function, arguments=arguments, seconds=seconds
        )
        shown = f"{module}.{function}{arguments}"
        return Done(shown, answer["code"], answer.get("out", ""), answer.get("seconds", 0.0))

    def sweep(self) -> None:
        """Kill everything that scenarios have left running.

        Raises:
            GuestDied: the guest did not answer.
            AssertionError: something there cannot be killed.
        """
        answer = self._ask(SPARE, op="sweep")
        assert answer["code"] == 0, answer["out"]

    @contextmanager
    def scenario(self, name: str) -> Iterator[None]:
        """A scenario: the kernel must log no fault, and nothing is left running afterwards. Its cost is recorded.

        Raises:
            KernelComplained: the kernel has logged a fault.
        """
        begin, (computed, _) = time.monotonic(), self.machine.usage()
        self._checked_lines = len(self.kernel)
        try:
            yield
        except Exception as failure:
            failure.add_note(
                "\n".join([f"{self.name}'s kernel:", *self.kernel[self._checked_lines :][-SHOWN_MESSAGES:]])
            )
            raise
        finally:
            if self.machine.lives():
                with suppress(GuestDied):
                    self.sweep()
                with suppress(ProcessLookupError):
                    now, memory = self.machine.usage()
                    seconds = time.monotonic() - begin
                    self.costs.append(
                        Cost(f"{self.name}: {name}", seconds, now - computed, memory, self._available / 1024)
                    )
        self.check_kernel_log()

    def check_kernel_log(self) -> None:
        """Check whether the kernel has logged a fault since the scenario began.

        Raises:
            KernelComplained: it has.
        """
        new = self.kernel[self._checked_lines :]
        if bad := complaints(new):
            raise KernelComplained("\n".join([f"{self.name}: {bad[0]}", *new[-200:]]))

    def messages(self, pattern: str = "") -> list[str]:
        """The kernel's messages in this scenario so far that match the pattern, without their levels."""
        self._ask(SPARE, op="run", argv=["/bin/true"], seconds=SPARE, input="", env={}, cwd="/")
        lines = [line.partition(",")[2] for line in self.kernel[self._checked_lines :]]
        return [line for line in lines if re.search(pattern, line)]

    # Teardown.

    def power_off(self) -> None:
        """Cut its power without any warning to the guest."""
        self.machine.kill()

    def close(self) -> None:
        """End it, and remove what it has left. May be called again."""
        self.machine.kill()
        if self._socket is not None:
            self._socket.close()
        if self._reader.ident is not None:
            self._reader.join()
        shutil.rmtree(self._home, ignore_errors=True)

    # The port.

    def _connect(self) -> None:
        end = time.monotonic() + BOOT_SECONDS
        while (connection := self.machine.connect()) is None:
            if not self.machine.lives() or time.monotonic() > end:
                raise GuestDied(f"{self.name} does not start: {self.machine.console_tail()}")
            time.sleep(0.01)
        self._socket = connection

    def _expect(self) -> tuple[int, Future[dict[str, Any]]]:
        with self._lock:
            number = self._waiting.last
            self._waiting.last += 1
            future: Future[dict[str, Any]] = Future()
            if self._waiting.over:
                future.cancel()
            self._waiting.futures[number] = future
            return number, future

    def _ask(self, patience: float, /, **request: Any) -> dict[str, Any]:
        number, future = self._expect()
        line = json.dumps({"id": number, **request}).encode() + b"\n"
        with suppress(OSError), self._lock:
            self._socket.sendall(self.machine.encode(line))
        return self._answer(future, " ".join(request.get("argv", [request["op"]]))[:200], patience)

    def _answer(self, future: Future[dict[str, Any]], what: str, seconds: float) -> dict[str, Any]:
        try:
            return future.result(seconds)
        except FutureTimeoutError:
            raise GuestDied(f"{self.name}: no answer in {seconds:.0f} s: {what}\n{self._last_output()}") from None
        except BaseException as error:
            if not future.cancelled():
                raise
            raise GuestDied(f"{self.name} died: {what}\n{self._last_output()}") from error

    def _last_output(self) -> str:
        return "\n".join([*self.kernel[-50:], self.machine.console_tail()])

    def _read(self) -> None:
        """Give each answer to whoever waits for it, until the guest is gone."""
        try:
            with self._socket.makefile("rb") as lines:
                for line in lines:
                    answer = json.loads(line)
                    self.kernel += answer["kernel"]
                    self._available = answer["available"]
                    with self._lock:
                        future = self._waiting.futures.pop(answer["id"], None)
                    if future is not None:
                        future.set_result(answer)
        except (OSError, ValueError):
            pass
        with self._lock:
            self._waiting.over = True
            left = list(self._waiting.futures.values())
        for future in left:
            future.cancel()
