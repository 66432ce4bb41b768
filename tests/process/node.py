"""One node of a lab (lab.py): its daemons, reports, logs, kernel and commands."""

import json
import os
import select
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Literal, TypeVar

import psutil

from libo2cb.client.connection import Connection
from libo2cb.client.report import Unanswered, ask_report
from libo2cb.kernel.tasks.processes import Process
from libo2cb.kernel.tree import TreeKernel
from libo2cb.sandbox import power
from libo2cb.sandbox.homes import NodeHome, read_record
from libo2cb.sandbox.kernel import journal
from libo2cb.sandbox.kernel.dlm.home import DlmHome
from libo2cb.sandbox.kernel.dlm.model import DlmKernel
from libo2cb.sandbox.kernel.mounts import SandboxMounts
from libo2cb.sandbox.kernel.tree import SandboxFs, clear_fault, clear_stop, set_fault, set_stop
from libo2cb.status.schema import Group, O2cbReport, Ocfs2Report, TreeNode, parse
from protocol import client, lists, ordering
from tests.support.kernel_journal import read_journal
from tests.support.waiting import DEADLINE, NotWithinError, until

if TYPE_CHECKING:  # lab.py makes nodes, and a node knows its lab
    from tests.process.lab import Lab

O2CB: Final = "o2cb_controld"
OCFS2: Final = "ocfs2_controld"
Daemon = Literal["o2cb_controld", "ocfs2_controld"]
DAEMONS: Final[tuple[Daemon, ...]] = ("o2cb_controld", "ocfs2_controld")
CLUSTER: Final = "demo"
"""The cluster name in the sandbox's image, and so of every lab."""
TRUSTED: Final = frozenset({0, os.geteuid()})

T = TypeVar("T")
Line = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Volume:
    """An image file with an OCFS2 superblock."""

    path: Path
    uuid: str
    label: str


@dataclass(slots=True)
class Tool:
    """A command that runs on a node."""

    process: subprocess.Popen[str]
    output: Path

    def wait(self) -> int:
        """Wait for its exit, and return the exit code."""
        return self.process.wait(DEADLINE)

    def ended(self) -> bool:
        """Whether it has ended."""
        return self.process.poll() is not None

    def printed(self) -> str:
        """What it has written so far."""
        return self.output.read_text()

    def check(self) -> None:
        """Wait for its exit, and assert that it succeeded."""
        assert self.wait() == 0, self.printed()

    def stopped(self) -> None:
        """Wait until it is stopped by SIGSTOP."""
        until(f"{self.process.args!r} is stopped", lambda: is_stopped(self.process.pid))


def is_stopped(pid: int) -> bool:
    """Whether a process is stopped by a signal, traced or not."""
    with suppress(psutil.Error):
        process = psutil.Process(pid)
        # A tracer also stops it briefly at each call, so only a lasting stop counts.
        for _ in range(10):
            if (status := process.status()) != psutil.STATUS_TRACING_STOP:
                return bool(status == psutil.STATUS_STOPPED)
            time.sleep(0.01)
        return True
    return False


@dataclass(slots=True)
class Node:
    """One node of the lab."""

    lab: "Lab"
    home: NodeHome
    _marks: dict[str, int] = field(default_factory=dict)

    @property
    def name(self) -> str:
        """Its name."""
        return self.home.name

    # Processes.

    def start(self, daemon: Daemon, *, parks: bool = True, source: Path | None = None) -> Process:
        """Start one daemon without waiting for it. Without `parks` it has no descriptor store.

        `source` is another source tree, such as that of an earlier release.
        """
        python = ("env", f"PYTHONPATH={source}", sys.executable, "-P") if source else (sys.executable,)
        command = (*self.lab.prefix(self.name), *python, "-m", daemon, "--config", str(self.home.config))
        process = power.start_daemon(self.home, daemon, command, parks=parks)
        if store := read_record(self.home.processes / "store.json"):
            self.lab.keep(store)
        self.lab.keep(process)
        return process

    def start_again(self, daemon: Daemon) -> "Tool":
        """Start a second instance beside the first, as a separate command."""
        return self.lab.run(self, [sys.executable, "-m", daemon, "--config", str(self.home.config)], {})

    def process(self, daemon: Daemon) -> Process:
        """The daemon's process, which may have ended."""
        process = read_record(self.home.processes / f"{daemon}.json")
        assert process is not None, f"{daemon} was never started on {self.name}"
        return process

    def lives(self, daemon: Daemon) -> bool:
        """Whether a daemon runs."""
        process = read_record(self.home.processes / f"{daemon}.json")
        return process is not None and process.alive()

    def signal(self, daemon: Daemon, number: signal.Signals) -> None:
        """Send a signal to a running daemon."""
        assert self.process(daemon).kill(number), f"{daemon} on {self.name} is not running"

    def kill(self, daemon: Daemon) -> None:
        """SIGKILL, and wait for the end."""
        process = self.process(daemon)
        assert process.kill(), f"{daemon} on {self.name} is not running"
        until(f"{process} is gone", lambda: not process.alive())

    def freeze(self, daemon: Daemon) -> None:
        """Send SIGSTOP, and wait until the daemon is stopped."""
        self.signal(daemon, signal.SIGSTOP)
        self.frozen(daemon)

    def frozen(self, daemon: Daemon) -> None:
        """Wait until the daemon is stopped."""
        until(f"{daemon} on {self.name} is stopped", lambda: is_stopped(self.process(daemon).pid))

    def thaw(self, daemon: Daemon) -> None:
        """SIGCONT."""
        self.signal(daemon, signal.SIGCONT)

    def exit_code(self, daemon: Daemon) -> int:
        """Wait until a daemon exits, and return its exit code, which is negative for a signal."""
        return exit_code(self.process(daemon))

    # Reports.

    def o2cb(self) -> O2cbReport | None:
        """o2cb_controld's report; None if it does not answer."""
        with suppress(Unanswered):
            return ask_report(O2cbReport, str(self.home.ordering), TRUSTED)
        return None

    def ocfs2(self) -> Ocfs2Report | None:
        """ocfs2_controld's report; None if it does not answer."""
        with suppress(Unanswered):
            return ask_report(Ocfs2Report, str(self.home.clients), TRUSTED)
        return None

    def until_o2cb(self, what: str, holds: Callable[[O2cbReport], bool]) -> O2cbReport:
        """Wait until o2cb_controld's report satisfies the condition."""
        last: list[O2cbReport | None] = [None]

        def found() -> O2cbReport | None:
            last[0] = self.o2cb()
            return last[0] if last[0] is not None and holds(last[0]) else None

        return self._until(what, found, last)

    def until_ocfs2(self, what: str, holds: Callable[[Ocfs2Report], bool]) -> Ocfs2Report:
        """Wait until ocfs2_controld's report satisfies the condition."""
        last: list[Ocfs2Report | None] = [None]

        def found() -> Ocfs2Report | None:
            last[0] = self.ocfs2()
            return last[0] if last[0] is not None and holds(last[0]) else None

        return self._until(what, found, last)

    def _until(self, what: str, found: Callable[[], T | None], last: list[Any]) -> T:
        try:
            return until(f"{what} on {self.name}", found)
        except NotWithinError as late:
            shown = last[0].model_dump_json(indent=1) if last[0] is not None else "no report"
            raise NotWithinError(f"{late}; its last report: {shown}") from late

    def ready(self) -> None:
        """Wait until both daemons are ready."""
        self.until_o2cb("o2cb_controld is ready", lambda r: r.ready)
        self.until_ocfs2("ocfs2_controld is ready", lambda r: r.ready and r.o2cb)

    def group(self, volume: Volume, state: str = "running", **wanted: object) -> Group:
        """Wait until a group is in this state, with these attributes; members: names, in order."""
        return until_group(self, volume, state, wanted)

    def tree(self, name: str) -> TreeNode | None:
        """A node of the tree, as o2cb_controld reports it."""
        found = self.o2cb()
        return next((n for n in found.nodes if n.name == name), None) if found else None

    def queued(self, name: str) -> TreeNode:
        """Wait until a change of a node is queued here."""
        self.until_o2cb(f"a change of {name} is queued", lambda r: any(n.name == name and n.queue for n in r.nodes))
        node = self.tree(name)
        assert node is not None
        return node

    def look_again(self, number: int) -> O2cbReport:
        """Make o2cb_controld recheck a node's change now, by UNLOCKED, and return its report right afterwards.

        Both requests use one connection, so that the report cannot come before the check.
        """
        reader = lists.ListReader()
        with closing(Connection(str(self.home.ordering), TRUSTED)) as connection:
            connection.send(ordering.encode(ordering.Unlocked(number)))
            connection.send(client.encode(client.Report()))
            while (items := reader.feed(connection.wait("REPORT", DEADLINE))) is None:
                pass
        return parse("".join(items), O2cbReport)

    # Logs.

    def log(self, daemon: Daemon) -> Path:
        """The file that a daemon's log lines are in."""
        return self.home.log / f"{daemon}.jsonl"

    def mark(self) -> None:
        """Make `lines` and `event` ignore everything that was logged so far."""
        for daemon in DAEMONS:
            with suppress(FileNotFoundError):
                self._marks[daemon] = self.log(daemon).stat().st_size

    def lines(self, daemon: Daemon, event: str | None = None, /, **fields: object) -> list[Line]:
        """The log lines since `mark`, of this event, with these fields."""
        try:
            with self.log(daemon).open("rb") as file:
                file.seek(self._marks.get(daemon, 0))
                text = file.read()
        except FileNotFoundError:
            return []
        raw = text[: text.rfind(b"\n") + 1].splitlines()
        lines = [json.loads(line) for line in raw if line.startswith(b"{")]
        return [
            line
            for line in lines
            if (event is None or line["event"] == event) and all(line.get(k) == v for k, v in fields.items())
        ]

    def event(self, daemon: Daemon, event: str, /, **fields: object) -> Line:
        """Wait until an event is logged; the first such line since `mark`."""
        what = " ".join([event, *(f"{k}={v}" for k, v in fields.items())])

        def found() -> Line | None:
            return next(iter(self.lines(daemon, event, **fields)), None)

        return until(f"{daemon} on {self.name} logs {what}", found)

    # Kernel and mounts.

    @property
    def kernel(self) -> TreeKernel:
        """The kernel's tree."""
        return TreeKernel(SandboxFs(self.home.root))

    @property
    def dlm(self) -> DlmKernel:
        """The current state of the kernel's fs/dlm."""
        return DlmHome(self.home.root).current()

    @property
    def mounts(self) -> SandboxMounts:
        """The mount table."""
        return SandboxMounts(self.home.mounts)

    def links(self, volume: Volume) -> list[str]:
        """Names of the nodes that are linked into a filesystem's region; none without a region."""
        with suppress(FileNotFoundError):
            return sorted(e.name for e in self._region(volume).iterdir() if e.is_symlink())
        return []

    def addresses(self) -> dict[str, str]:
        """The name and address of each node in the tree."""
        found = {}
        for node in (self.home.root / "kernel" / "tree").glob("*/node/*"):
            with suppress(FileNotFoundError):  # it is being removed
                found[node.name] = (node / "ipv4_address").read_text().strip()
        return found

    def is_empty(self) -> bool:
        """Whether the tree is empty."""
        return not any((self.home.root / "kernel" / "tree").iterdir())

    def _region(self, volume: Volume) -> Path:
        return self.home.root / "kernel" / "tree" / CLUSTER / "heartbeat" / volume.uuid

    def calls(self, *names: str) -> list[str]:
        """The changes to the kernel's tree in order, such as "rmdir demo/node/n3"; these calls, or all."""
        done = journal.effects(read_journal(self.home.log / "kernel.jsonl"))
        return [f"{e['call']} {e['path']}".rstrip() for e in done if not names or e["call"] in names]

    def refuse(self, call: str, path: str, code: int) -> None:
        """Make the kernel refuse a call from now on. The path is relative to the cluster "demo"."""
        set_fault(self.home.root, call, f"{CLUSTER}/{path}", code)

    def allow(self, call: str, path: str) -> None:
        """Undo `refuse`."""
        clear_fault(self.home.root, call, f"{CLUSTER}/{path}")

    @contextmanager
    def stop_at(self, call: str, path: str) -> Iterator[None]:
        """Within the block, a process that makes this call is stopped right after it, before it sees the result."""
        set_stop(self.home.root, call, f"{CLUSTER}/{path}")
        try:
            yield
        finally:
            clear_stop(self.home.root, call, f"{CLUSTER}/{path}")

    # Commands.

    def tool(self, tool: str, *arguments: str, environ: Mapping[str, str] | None = None) -> Tool:
        """Start one of our tools (mount, umount, hb_ctl) on this node."""
        package = "ctl" if tool == "hb_ctl" else "tools"
        command = [sys.executable, "-m", f"libo2cb.{package}.{tool}", *arguments]
        return self.lab.run(self, command, environ or {})

    def begin_mount(self, volume: Volume, point: str, environ: Mapping[str, str] | None = None) -> Tool:
        """Start a mount."""
        return self.tool("mount", str(volume.path), point, environ=environ)

    def mount(self, volume: Volume, point: str) -> None:
        """Mount, and wait for it."""
        self.begin_mount(volume, point).check()

    def umount(self, point: str) -> None:
        """Unmount, and wait for it."""
        self.tool("umount", point).check()

    def begin_lockspace(self, word: Literal["join", "leave"], name: str) -> Tool:
        """Start to join or leave a lockspace as LVM does, without asking for admission."""
        return self.lab.command(word, self.name, name)

    def fenced(self, name: str) -> None:
        """Acknowledge, as the operator, that a failed node is off."""
        self.tool("hb_ctl", "--fenced", name, "--yes-i-am-sure").check()

    def status(self) -> int:
        """The exit code of ocfs2_ctl status."""
        return self.tool("hb_ctl", "-I").wait()


def exit_code(process: Process) -> int:
    """Wait until a child of this process exits, and return its exit code."""
    try:
        descriptor = os.pidfd_open(process.pid)
    except ProcessLookupError as error:
        raise AssertionError(f"{process} has already been reaped") from error
    try:
        poll = select.poll()
        poll.register(descriptor, select.POLLIN)
        assert poll.poll(DEADLINE * 1000), f"{process} does not exit"
    finally:
        os.close(descriptor)
    return os.waitstatus_to_exitcode(os.waitpid(process.pid, 0)[1])


def until_group(node: Node, volume: Volume, state: str, wanted: Mapping[str, object]) -> Group:
    """Wait until a node reports a group in a state, with these attributes; members, lost, queue: names in order."""

    def of(group: Group) -> bool:
        return (
            group.fs == volume.uuid and group.state == state and all(_plain(group, k) == v for k, v in wanted.items())
        )

    report = node.until_ocfs2(f"{volume.label} is {state} {dict(wanted)}", lambda r: any(map(of, r.groups)))
    return next(g for g in report.groups if of(g))


def _plain(group: Group, key: str) -> object:
    value = getattr(group, key)
    if key in ("members", "lost", "queue"):
        return [it.name for it in value]
    return list(value) if isinstance(value, tuple) else value
