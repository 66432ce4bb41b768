"""A sandbox cluster of real daemons for tests and the demo: directories, hub, processes and invariant checks.

    with Lab.up(3) as lab:                       a short directory, a hub, nodes n1 n2 n3 with both daemons
        volume = lab.volume("vm")                an image with a UUID of its own
        lab["n1"].mount(volume, "/vm")           mount.ocfs2, as a process
        lab.hold("n1", "ocfs2_controld.membership")
        ...
        lab.rest()                               until REPORT shows that the cluster has settled
        assert not lab.violations()

With `NodeSettings(driver="dlm")` the kernels have fs/dlm: `Node.dlm`, `Node.begin_lockspace`.

No race is forced by sleeping. An order is forced by the hub (`order`, `hold`), by stopping a process, or by a stop at a
kernel call (`Node.stop_at`). Every wait polls, with a deadline that only limits how long a broken test takes.

Every process is a child of this one, which is a subreaper, and leads its own session. `close` powers the nodes off,
ends the hub, and looks for processes that still refer to the directory. If this process is killed, a keeper process
does the same.
"""

import ctypes
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self

import psutil

from libo2cb.kernel.tasks.processes import Process
from libo2cb.sandbox import power
from libo2cb.sandbox.engine.wire import Json
from libo2cb.sandbox.homes import NodeSettings, Sandbox, read_record, write_config
from libo2cb.sandbox.hub_client import HubUnreachable, ask
from libo2cb.sandbox.plan import Plan
from tests.invariants import check_invariants, report
from tests.invariants.loading import load
from tests.process.node import CLUSTER, DAEMONS, O2CB, OCFS2, TRUSTED, Daemon, Node, Tool, Volume, exit_code
from tests.sandbox_cleanup import cleaned_up
from tests.support.waiting import NotWithinError, until

if TYPE_CHECKING:
    from libo2cb.status.schema import Group

__all__ = [
    "CLUSTER",
    "DAEMONS",
    "KEEP",
    "O2CB",
    "OCFS2",
    "TRUSTED",
    "Daemon",
    "Lab",
    "Node",
    "NotWithinError",
    "Tool",
    "Volume",
    "exit_code",
    "until",
]

KEEP: Final = "OCFS2_LAB_KEEP"
"""Environment variable: keep the directories after the test, for inspection."""

_VOLUME: Final = Path(power.__file__).with_name("volume.img")
_SUPERBLOCK: Final = 2 * 4096
_LABEL: Final = slice(_SUPERBLOCK + 0x110, _SUPERBLOCK + 0x150)
_UUID: Final = slice(_SUPERBLOCK + 0x150, _SUPERBLOCK + 0x160)
_STACK: Final = slice(_SUPERBLOCK + 0x160, _SUPERBLOCK + 0x164)
_SLOTS: Final = slice(_SUPERBLOCK + 0x100, _SUPERBLOCK + 0x102)
_SOURCE: Final = Path(__file__).resolve().parents[2]
_PR_SET_CHILD_SUBREAPER: Final = 36


class Lab:
    """A sandbox cluster. Made by `up`.

    Attributes:
        sandbox: its directory.
        nodes: by name.
    """

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox = sandbox
        self.nodes: dict[str, Node] = {}
        self._tools: list[Tool] = []
        self._started: list[Process] = []
        self._kept = ExitStack()

    @classmethod
    @contextmanager
    def up(
        cls, count: int, settings: NodeSettings | None = None, *, daemons: bool = True, seed: int = 0
    ) -> Iterator[Self]:
        """A lab whose nodes are ready. It is closed and its directory removed at the end.

        Args:
            count: the number of nodes.
            settings: of each node.
            daemons: start both daemons on each node; otherwise the nodes are only powered on.
            seed: of the skew between the engine's streams.
        """
        become_subreaper()
        lab = cls(Sandbox(Path(tempfile.mkdtemp(prefix="lab"))))
        try:
            lab._build(count, settings or NodeSettings(), seed)
            if daemons:
                for node in lab.nodes.values():
                    for daemon in DAEMONS:
                        node.start(daemon)
                for node in lab.nodes.values():
                    node.ready()
            yield lab
        finally:
            lab.close()

    def _build(self, count: int, settings: NodeSettings, seed: int) -> None:
        # With two nodes, each has quorum once it has seen both, so that one may die.
        plan = Plan(Plan.of(count).nodes, cluster=CLUSTER, two_node=count == 2, seed=seed)
        self.nodes = {n.name: Node(self, self.sandbox.node(n.name)) for n in plan.nodes}
        for name in self.nodes:
            write_config(self.sandbox, name, settings)
        plan.write(self.sandbox.plan)
        self._kept.enter_context(cleaned_up(self.sandbox.root))
        command = (sys.executable, "-m", "libo2cb.sandbox.hub", "--home", str(self.sandbox.root))
        hub = power.spawn(command, self.sandbox.root / "hub.log", self.sandbox.hub_record)
        self.keep(hub)
        until("the hub answers", self._hub_answers)
        assert hub.alive()
        for name in self.nodes:
            power.start(self.sandbox, name, [])

    def _hub_answers(self) -> bool:
        with suppress(HubUnreachable):
            return bool(ask(self.sandbox.hub, "status"))
        return False

    def __getitem__(self, name: str) -> Node:
        return self.nodes[name]

    # Volumes and commands.

    def keep(self, process: Process) -> None:
        """Remember a child of this process, to be reaped at the end."""
        self._started.append(process)

    def volume(self, label: str, *, stack: str = "cman", slots: int = 16) -> Volume:
        """A new image, of the lab's cluster, with a UUID of its own."""
        path, number = self.sandbox.root / f"{label}.img", uuid.uuid4()
        image = bytearray(_VOLUME.read_bytes())
        image[_LABEL] = label.encode().ljust(_LABEL.stop - _LABEL.start, b"\0")
        image[_UUID] = number.bytes
        image[_STACK] = stack.encode()
        image[_SLOTS] = slots.to_bytes(2, "little")
        path.write_bytes(image)
        return Volume(path, number.hex.upper(), label)

    def prefix(self, _name: str) -> tuple[str, ...]:
        """The command prefix for running on a node. It is empty, because all nodes are this machine."""
        return ()

    def run(self, node: Node, command: list[str], environ: Mapping[str, str]) -> Tool:
        """Start a command on a node, in its own session. It is killed with the lab."""
        return self._begin(
            [*self.prefix(node.name), *command], {"OCFS2_CONTROLD_CONFIG": str(node.home.config), **environ}
        )

    def command(self, *arguments: str) -> Tool:
        """Start `o2cb_sandbox` with these arguments."""
        home = ("--home", str(self.sandbox.root))
        return self._begin([sys.executable, "-m", "libo2cb.sandbox.cli", *home, *arguments], {})

    def _begin(self, command: list[str], environ: Mapping[str, str]) -> Tool:
        output = self.sandbox.root / f"tool{len(self._tools)}.out"
        variables = {**os.environ, "PYTHONPATH": str(_SOURCE), **environ}
        with output.open("w") as out:
            process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=out,
                env=variables,
                text=True,
                start_new_session=True,
            )
        tool = Tool(process, output)
        self._tools.append(tool)
        return tool

    # The hub and the power.

    def hub(self, op: str, **fields: Any) -> Json:
        """Send a control request to the hub."""
        return ask(self.sandbox.hub, op, **fields)

    def order(self, node: str, *listeners: str) -> None:
        """Deliver events on a node to the first listener before the others. No listeners removes the order."""
        self.hub("order", node=node, listeners=listeners)

    def hold(self, node: str, what: str) -> None:
        """Hold back the events for LISTENER, LISTENER.membership or LISTENER.channel."""
        self.hub("hold", node=node, what=what)

    def release(self, node: str, what: str) -> None:
        """Resume their delivery."""
        self.hub("release", node=node, what=what)

    def power_off(self, name: str) -> None:
        """Cut a node's power."""
        power.power_off(self.sandbox, name)

    def power_on(self, name: str, address: str | None = None, *, daemons: bool = True) -> None:
        """Switch a node on, with both daemons; they need not be ready when this returns."""
        power.start(self.sandbox, name, [], address)
        for daemon in DAEMONS if daemons else ():
            self[name].start(daemon)

    def is_on(self, name: str) -> bool:
        """Whether a node is on."""
        return self[name].home.mark.exists()

    # Settling, and the invariants.

    def rest(self) -> None:
        """Wait until the cluster has settled: all running nodes are ready, all groups run, nothing is queued.

        Raises:
            NotWithinError: it does not settle; the text says what is still changing.
        """
        moving: list[str] = []

        def is_at_rest() -> bool:
            moving[:] = self._moving()
            return not moving

        try:
            until("the cluster is stable", is_at_rest)
        except NotWithinError as late:
            raise NotWithinError(f"{late}; still changing: {'; '.join(moving)}") from late

    def _undelivered(self) -> list[str]:
        """The events that the engine has not delivered yet, if it can report them."""
        return [
            f"{node['name']} has {node['pending']} events undelivered"
            for node in self.hub("status")["nodes"]
            if node["pending"] and node["listeners"]
        ]

    def _moving(self) -> list[str]:
        found = self._undelivered()
        on = [node for node in self.nodes.values() if self.is_on(node.name)]
        members: dict[str, set[int]] = {}
        groups: list[tuple[Node, Group]] = []
        for node in on:
            o2cb, ocfs2 = node.o2cb(), node.ocfs2()
            if o2cb is None or ocfs2 is None:
                found.append(f"{node.name}: a daemon is silent")
                continue
            found += [f"{node.name}: {r.daemon} is not ready, {r.reason}" for r in (o2cb, ocfs2) if not r.ready]
            found += [f"{node.name}: {n.name} is {n.tree}, {n.queue}" for n in o2cb.nodes if n.queue or n.tree != "ok"]
            found += [f"{node.name}: LOCK of {r.node.name}, {r.why}" for r in o2cb.requests]
            if not ocfs2.o2cb:
                found.append(f"{node.name}: the daemons are not connected")
            if ocfs2.local is not None:
                for group in ocfs2.groups:
                    groups.append((node, group))
                    if group.here:
                        members.setdefault(group.fs, set()).add(ocfs2.local)
        for node, group in groups:
            if group.state != "running" or group.queue or (group.change and not group.change.finished):
                found.append(f"{node.name}: {group.label or group.fs} is {group.state}, waits for {group.waits_for}")
            elif group.here and set(group.links) != members[group.fs]:
                found.append(f"{node.name}: {group.label or group.fs} links {group.links}, not {members[group.fs]}")
        return found

    def violations(self, *, at_rest: bool = False) -> str:
        """The checkers' report on the recorded history; "" if it was readable and no invariant was violated."""
        history = load(self.sandbox.root, at_rest=at_rest)
        verdicts = check_invariants(history)
        kept = all(verdict.kept for verdict in verdicts)
        # A daemon that never ran on a node has no log. Anything else that cannot be read is an error.
        unread = [p for p in history.problems if not re.fullmatch(r".*\.jsonl of .* is missing", p)]
        return "" if kept and not unread else report(history, verdicts)

    def final_violations(self) -> str:
        """The checkers' report at the end of a test. If the lab settles, it covers what must hold eventually too.

        A lab is not expected to settle if a daemon has exited on a running node.
        """
        on = [node for node in self.nodes.values() if self.is_on(node.name)]
        resting = all(node.lives(daemon) for node in on for daemon in DAEMONS)
        if resting:
            self.rest()
        return self.violations(at_rest=resting)

    # Teardown.

    def close(self) -> None:
        """Power everything off, and check that nothing is left behind.

        Raises:
            AssertionError: some process of the lab escaped its power-off; it has been killed now.
        """
        ours = [*self._started, *self._processes()]
        for tool in self._tools:
            with suppress(ProcessLookupError):
                os.killpg(tool.process.pid, signal.SIGKILL)
            tool.process.wait()
        # The hub first: without an engine, the last nodes do not begin to fence the first.
        if (hub := read_record(self.sandbox.hub_record)) is not None:
            power.end([hub])
        for name in self.nodes:
            if self[name].home.config.exists():
                power.power_off(self.sandbox, name)
        self._kept.close()
        # A node resets itself with a command that outlives the node, and may be under way just now.
        with suppress(NotWithinError):
            until("the resets have ended", lambda: not any(map(_is_power_switch, self._processes())))
        left = self._processes()
        named = [f"{process}: {_command_line(process)}" for process in left]
        power.end(left)
        _reap([*ours, *left])
        if KEEP not in os.environ:
            shutil.rmtree(self.sandbox.root, ignore_errors=True)
        # An interrupt can fall between the start of a command and our note of it.
        assert not left or isinstance(sys.exception(), KeyboardInterrupt), f"left behind: {'; '.join(named)}"

    def _processes(self) -> list[Process]:
        """The live descendants of this process with the lab's directory in their command line or environment.

        Only descendants, so that a developer's tool that inspects the directory is not killed. None escapes, because
        this process is a subreaper.
        """
        home, found = os.fsencode(self.sandbox.root), []
        for child in psutil.Process().children(recursive=True):
            with suppress(OSError):
                named = (Path(f"/proc/{child.pid}/{what}").read_bytes() for what in ("cmdline", "environ"))
                if any(home in text for text in named) and (process := Process.of(child.pid)):
                    found.append(process)
        return found


def become_subreaper() -> None:
    """Adopt the orphans of our children."""
    if ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "cannot become a subreaper")


def _command_line(process: Process) -> str:
    try:
        return " ".join(psutil.Process(process.pid).cmdline())
    except psutil.Error:
        return "it has exited"


def _is_power_switch(process: Process) -> bool:
    command = _command_line(process)
    return " -m libo2cb.sandbox.cli " in command and " kill " in command


def _reap(processes: Iterable[Process]) -> None:
    """Reap these children if they have exited, but no others, whose exit codes may still be needed."""
    for process in processes:
        with suppress(ChildProcessError):
            os.waitpid(process.pid, os.WNOHANG)
