"""Runs in a guest: takes requests from the host over a serial port, and answers each.

Both are JSON, one a line. A request has an id and an "op":

    run    argv, env, cwd, input, seconds   answered once the command has ended: code, out (stdout and stderr as they
                                            came), kernel (messages since the last answer), seconds, memory
    preload  argv, env, cwd                 start a process that has imported what calls need (fork_server.py)
    call   module, function, arguments, seconds   have it call a function, in a fork; answered as run
    sweep                                   kill whatever runs in the guest but this agent and the fork server
    off                                     exit, which powers the guest off

`code` is an exit code, negative for a signal, or None if the command was killed at its time-out. A command leads its
own session, and whatever it leaves running stays until a sweep.
"""

import fcntl
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
import tty
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import IO, Any, BinaryIO, Final

PORT: Final = "agent"
SHARE: Final = "/out"
"""The directory that is shared with the host, which can read a call's output there while it runs."""
REQUESTS: Final = "requests"
"""Below SHARE. With a terminal as its argument, the agent reads only the names of requests from that."""
MOST_OUTPUT: Final = 4 << 20
"""Bytes that are returned from the end of a command's output."""
RECORD: Final = 8192
PF_EXITING: Final = 0x4
PF_KTHREAD: Final = 0x200000
"""Flags in /proc/PID/stat, from the kernel's sched.h."""

Request = dict[str, Any]


class KernelLog:
    """The kernel's messages, each returned once, with the level before the text: "4,WARNING: ..."."""

    def __init__(self) -> None:
        self._file = os.open("/dev/kmsg", os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        self._lock = threading.Lock()

    def new(self) -> list[str]:
        """The messages since the last call."""
        found: list[str] = []
        with self._lock:
            while True:
                try:
                    record = os.read(self._file, RECORD)
                except BlockingIOError:
                    return found
                except BrokenPipeError:
                    found.append("3,vm: kernel messages were overwritten before they were read")
                    continue
                head, _, text = record.decode("utf-8", "replace").partition(";")
                found.append(f"{int(head.split(',')[0]) & 7},{text.splitlines()[0]}")


class Agent:
    """Serves one port until it is told to stop."""

    def __init__(self, requests: Iterable[bytes], writer: BinaryIO) -> None:
        self._requests = requests
        self._writer = writer
        self._lock = threading.Lock()
        self._kernel = KernelLog()
        self._fork_server: subprocess.Popen[str] | None = None
        self._fork_server_lock = threading.Lock()

    def serve(self) -> None:
        """Serve requests. Commands run concurrently."""
        self._answer(0, {"ready": time.monotonic()})
        for line in self._requests:
            request: Request = json.loads(line)
            if request["op"] == "off":
                return
            threading.Thread(target=self._carry_out, args=(request,), daemon=True).start()

    def _carry_out(self, request: Request) -> None:
        try:
            does = {"run": self._run, "preload": self._start_fork_server, "call": self._call, "sweep": self._sweep}
            answer = does[request["op"]](request)
        except (OSError, LookupError, ValueError) as error:
            answer = {"code": 126, "out": f"{type(error).__name__}: {error}"}
        self._answer(request["id"], answer)

    def _answer(self, number: int, answer: dict[str, Any]) -> None:
        available = Path("/proc/meminfo").read_text().split("MemAvailable:")[1].split()[0]
        with self._lock:
            answer |= {"id": number, "kernel": self._kernel.new(), "available": int(available)}
            self._writer.write(json.dumps(answer).encode() + b"\n")
            self._writer.flush()

    def _run(self, request: Request) -> dict[str, Any]:
        begin = time.monotonic()
        # In memory, because a test may have filled the disk.
        with os.fdopen(os.memfd_create("output"), "w+b") as output:
            fcntl.fcntl(output, fcntl.F_SETFL, os.O_APPEND)  # concurrent writers of a memfd could overwrite each other
            process = subprocess.Popen(
                request["argv"],
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=output,
                cwd=request["cwd"],
                env={**os.environ, **request["env"]},
                start_new_session=True,
            )
            try:
                process.communicate(request["input"].encode(), timeout=request["seconds"])
                code: int | None = process.returncode
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
                code = None
            return {"code": code, "out": _end_of(output), "seconds": time.monotonic() - begin}

    def _start_fork_server(self, request: Request) -> dict[str, Any]:
        with self._fork_server_lock:
            if self._fork_server is None:
                self._fork_server = subprocess.Popen(
                    request["argv"],
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    text=True,
                    cwd=request["cwd"],
                    env={**os.environ, **request["env"]},
                )
                self._from_fork_server("ready")
        return {"code": 0}

    def _from_fork_server(self, key: str) -> Any:
        assert self._fork_server is not None
        assert self._fork_server.stdout is not None
        line = self._fork_server.stdout.readline()
        if not line:
            raise OSError(f"the fork server has ended: {self._fork_server.wait()}")
        return json.loads(line)[key]

    def _call(self, request: Request) -> dict[str, Any]:
        begin = time.monotonic()
        with self._fork_server_lock, tempfile.NamedTemporaryFile(dir=SHARE, prefix="call") as output:
            if self._fork_server is None or self._fork_server.stdin is None:
                raise ValueError("no fork server was started")
            call = {key: request[key] for key in ("module", "function", "arguments")}
            self._fork_server.stdin.write(json.dumps(call | {"out": output.name}) + "\n")
            self._fork_server.stdin.flush()
            pid, late = self._from_fork_server("pid"), threading.Event()

            def end() -> None:
                late.set()
                with suppress(ProcessLookupError):
                    os.killpg(pid, signal.SIGKILL)

            timer = threading.Timer(request["seconds"], end)
            timer.start()
            code = self._from_fork_server("code")
            timer.cancel()
            return {
                "code": None if late.is_set() else code,
                "out": _end_of(output),
                "seconds": time.monotonic() - begin,
            }

    def _sweep(self, _: Request) -> dict[str, Any]:
        """Kill everything except kernel threads, init, this process and the fork server."""
        spared = {1, os.getpid(), self._fork_server.pid if self._fork_server else 0}
        for _again in range(100):
            running = {int(each.name) for each in Path("/proc").iterdir() if each.name.isdigit()} - spared
            found = [pid for pid in running if _belongs_to_a_scenario(pid)]
            if not found:
                return {"code": 0}
            for pid in found:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            time.sleep(0.02)
        return {"code": 1, "out": f"these do not die: {found}"}


def _end_of(output: IO[bytes]) -> str:
    size = output.seek(0, os.SEEK_END)
    output.seek(max(0, size - MOST_OUTPUT))
    return output.read().decode("utf-8", "replace")


def _belongs_to_a_scenario(pid: int) -> bool:
    with suppress(OSError):
        if Path(f"/proc/{pid}/cmdline").read_bytes():
            return True
        # Kernel threads and zombies have no command line, but neither has a process in the middle of execve(2).
        flags = int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[6])
        return not flags & (PF_KTHREAD | PF_EXITING)
    return False


def _from_files(names: Iterable[bytes]) -> Iterator[bytes]:
    for name in names:
        file = Path(SHARE, REQUESTS, name.decode().strip())
        yield file.read_bytes()
        file.unlink()


def main() -> None:
    """Find the port, and serve it."""
    if sys.argv[1:]:
        port = os.open(sys.argv[1], os.O_RDWR | os.O_NOCTTY | os.O_CLOEXEC)
        tty.setraw(port)
        with os.fdopen(port, "rb", closefd=False) as reader, os.fdopen(port, "wb") as writer:
            Agent(_from_files(reader), writer).serve()
        return
    for name in Path("/sys/class/virtio-ports").glob("*/name"):
        if name.read_text().strip() == PORT:
            # It can be opened only once, and so its two directions share a descriptor.
            port = os.open(f"/dev/{name.parent.name}", os.O_RDWR | os.O_CLOEXEC)
            with os.fdopen(port, "rb", closefd=False) as reader, os.fdopen(port, "wb") as writer:
                Agent(reader, writer).serve()
            return
    sys.exit(f"there is no virtio port {PORT}")


if __name__ == "__main__":
    main()
