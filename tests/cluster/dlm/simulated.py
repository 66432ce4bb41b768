"""The simulated cluster with the dlm driver: programs join and leave in the kernels, and the daemon answers uevents.

It adds two choices per node: ("kernel", N) advances the first program by one step, and ("uevent", N) lets the daemon
read the pending uevent. The monitor device is held as in ocfs2_controld/drivers/dlm/monitor.py.
"""

from collections.abc import Iterable
from dataclasses import replace
from errno import ESHUTDOWN
from errno import errorcode as errno_names
from typing import Any

from libo2cb.daemon.replacement import EXIT_REPLACED
from libo2cb.errors import KernelRefusal
from libo2cb.kernel.dlm.port import Waits
from libo2cb.sandbox.engine.model import Activity
from ocfs2_controld.core import actions as ocdo
from ocfs2_controld.core import events as ev
from ocfs2_controld.core.events import Call
from ocfs2_controld.drivers.dlm.kernel import LockspaceCalls
from protocol.client import MountResult
from tests.cluster.dlm.kernel import Program, StockKernel
from tests.cluster.dlm.port import ModelPort
from tests.cluster.machines import short
from tests.cluster.simulated import OCFS2, PORT, Choice, Client, SimNode, SimulatedCluster, uuid

_CALL_LINES = {
    Call.MAKE_REGION: "{fs} gets its id",
    Call.LINK: "link {fs}/n{number}",
    Call.UNLINK: "unlink {fs}/n{number}",
    Call.STOP: "{fs} control=0",
    Call.START: "{fs} control=1",
    Call.ANSWER: "{fs} event_done={result}",
    Call.READ_JOURNALS: "{fs} has its journals looked at",
}


class DlmSimulatedCluster(SimulatedCluster):
    """The cluster on stock kernels.

    Attributes:
        unparked: nodes on which no service manager keeps the monitor.
        withdrawing: nodes on which every unmount is a withdraw of GFS2.
        through: (node, lockspace) pairs whose recovery the kernels have finished, so that mount(2) can return.
    """

    driver = "dlm"
    booted = StockKernel()

    def __init__(self, size: int, **options: Any) -> None:
        super().__init__(size, **options)
        self.lock_protocols = dict.fromkeys(self.nodes, "tcp")
        self.unparked: frozenset[int] = frozenset()
        self.withdrawing: frozenset[int] = frozenset()
        self.through: frozenset[tuple[int, str]] = frozenset()

    def _choices_of_kernels(self) -> list[Choice]:
        found: list[Choice] = []
        for n, node in self.nodes.items():
            if node.kernel.programs and self._can_go_on(node, node.kernel.programs[0]):
                found.append(("kernel", str(n)))
            if node.kernel.uevent and node.ocfs2 is not None and OCFS2 not in node.paused and not node.ocfs2_todo:
                found.append(("uevent", str(n)))
        return found

    def do(self, choice: Choice) -> None:
        match choice:
            case ("kernel", n):
                self._go_on(self.nodes[int(n)])
            case ("uevent", n):
                self.ocfs2(int(n), *self._uevents(self.nodes[int(n)]))
            case _:
                super().do(choice)

    def read_all(self, number: int) -> bool:
        """Let ocfs2_controld take all pending events in one step, as a busy one does. Return whether it could."""
        node = self.nodes[number]
        hung = self.engine.engines[number].state is Activity.HUNG
        if node.ocfs2 is None or OCFS2 in node.paused or node.ocfs2_todo or hung:
            return False
        node.paused.add(OCFS2)
        while key := next((k for k in self.engine.pending() if (k.node, k.listener) == (number, OCFS2)), None):
            self._deliver(*key)
        while node.to_ocfs2:
            _, descriptor = node.to_ocfs2[0]
            self._ocfs2_reads(node)
            if descriptor is not None:
                break
        node.paused.discard(OCFS2)
        self.ocfs2(number, *(self._uevents(node) if node.kernel.uevent else ()))
        return True

    # Power and processes.

    def power_off(self, number: int, *, unreceived: Iterable[int] = ()) -> None:
        for fs in self.nodes[number].kernel.dlm.spaces:
            self._ended(self.nodes[number], fs)
        super().power_off(number, unreceived=unreceived)

    def start_ocfs2(self, number: int) -> None:
        """Take the service lock, then the monitor. While o2cb_controld is exiting, the daemon does not get that far."""
        node = self.nodes[number]
        if held := node.kernel.close_all("monitor").flock("service", False, "monitor"):
            node.kernel = held.having(held.dlm.open_monitor())
            super().start_ocfs2(number)

    def kill_ocfs2(self, number: int) -> None:
        if number in self.unparked:
            self._close_monitor(self.nodes[number])
        super().kill_ocfs2(number)

    def kill_o2cb(self, number: int) -> None:
        self.nodes[number].connection = -abs(self.nodes[number].connection)
        super().kill_o2cb(number)

    def _close_monitor(self, node: SimNode) -> None:
        ran = sorted(filter(node.kernel.runs, node.kernel.dlm.spaces))
        node.kernel = node.kernel.close_all("monitor").having(node.kernel.dlm.close_monitor())
        for fs in ran:
            self.narrate(f"n{node.number} kernel: nobody holds the monitor, {short(fs)} stops")
            self._stopped(node, fs)

    # Programs.

    def join(self, number: int, fs: str) -> None:
        """A program calls mount(2), with admission or without."""
        self._line_up(self.nodes[number], Program(fs, Waits.JOIN))

    def kill_mount(self, number: int, fs: str) -> bool:
        """Kill the process that is in mount(2). Return whether there was one."""
        node = self.nodes[number]
        before = node.kernel.programs
        after = tuple(replace(p, killed=True) if (p.fs, p.wants) == (fs, Waits.JOIN) else p for p in before)
        node.kernel = replace(node.kernel, programs=after)
        return after != before

    def mount_succeeds(self, number: int, connection: int, *, notify_daemon: bool = True) -> None:
        """The client is admitted; its mount(2) may still fail."""
        client = self.nodes[number].clients[connection]
        client.hold = not notify_daemon
        self.join(number, client.fs)

    def client_dies(self, number: int, connection: int) -> None:
        client = self.nodes[number].clients.get(connection)
        if client is not None and _in_mount(client):
            self.kill_mount(number, client.fs)
        super().client_dies(number, connection)

    def umount(self, number: int, fs: str, *, silent: bool = False, service: str = "ocfs2") -> None:
        node = self.nodes[number]
        if service == "ocfs2" and node.mounts.get(fs):
            # A mount(2) of the same volume waits for this umount, outside of fs/dlm.
            same = [p for p in node.kernel.programs if p.fs == fs]
            node.kernel = replace(node.kernel, programs=tuple(p for p in node.kernel.programs if p.fs != fs))
            self._line_up(node, Program(fs, Waits.LEAVE), *same)
        super().umount(number, fs, silent=silent, service=service)

    def _line_up(self, node: SimNode, *programs: Program) -> None:
        node.kernel = replace(node.kernel, programs=(*node.kernel.programs, *programs))

    def _replace_first(self, node: SimNode, *programs: Program) -> None:
        node.kernel = replace(node.kernel, programs=(*programs, *node.kernel.programs[1:]))

    def _can_go_on(self, node: SimNode, program: Program) -> bool:
        if not program.inside:
            return True
        space = node.kernel.dlm.spaces[uuid(program.fs)]
        return space.ending or (space.waits is None and (node.number, uuid(program.fs)) in self.through)

    def _go_on(self, node: SimNode) -> None:
        program, port = node.kernel.programs[0], ModelPort(node)
        fs = uuid(program.fs)
        if not program.inside:
            self._enter(node, program)
        elif (space := port.dlm.spaces[fs]).ending:
            self._ended(node, fs)
            port.dlm = port.dlm.end(fs)
            self._return(node, program, -space.result)
        elif program.killed:
            self.narrate(f"n{node.number} kernel: the mount of {program.fs} was killed")
            self._replace_first(node, Program(program.fs, Waits.LEAVE))
        else:
            self._return(node, program, 0)

    def _enter(self, node: SimNode, program: Program) -> None:
        port, joins = ModelPort(node), program.wants is Waits.JOIN
        if joins and node.mounts.get(program.fs):
            self._return(node, program, 0)
            return
        try:
            port.dlm = (port.dlm.join if joins else port.dlm.leave)(uuid(program.fs))
        except OSError as refusal:
            self._return(node, program, refusal.errno)
            return
        self._replace_first(node, replace(program, inside=True))
        if port.dlm.owed:
            node.kernel = replace(node.kernel, uevent=True)
            self.narrate(f"n{node.number} kernel: {'online' if joins else 'offline'} {program.fs}")

    def _return(self, node: SimNode, program: Program, errno: int) -> None:
        self._replace_first(node)
        name, output = program.fs, f"n{node.number} kernel:"
        if program.wants is Waits.LEAVE:
            self.narrate(f"{output} lockspace {name} is gone")
            return
        events: list[ev.Event] = []
        if errno:
            self.narrate(f"{output} mount of {name} fails: {errno_names[errno]}")
        else:
            self._mounted(node, name)
            events.append(self._mount_table(node))
        for connection, client in node.clients.items():
            if client.fs == name and _in_mount(client):
                client.mounted = True
                events.append(ev.ClientRequest(connection, MountResult("ocfs2", uuid(name), errno, client.service)))
        self.ocfs2(node.number, *events)

    # Lockspace life cycle.

    def _mounted(self, node: SimNode, name: str) -> None:
        node.mounts[name] = [f"/mnt/{name}"]
        self.narrate(f"n{node.number} kernel: {name} mounted")

    def _stopped(self, node: SimNode, fs: str) -> None:
        """A lockspace was stopped by its daemon, or by the kernel."""

    def _started(self, node: SimNode, fs: str) -> None:
        """The kernels' recovery ends when all members run with the same members."""
        members = node.kernel.members(fs)
        if all(self.nodes[n].kernel.runs(fs) and self.nodes[n].kernel.members(fs) == members for n in members):
            self._recovered(fs, members)

    def _recovered(self, fs: str, members: frozenset[int]) -> None:
        self.through |= {(n, fs) for n in members}

    def _ended(self, node: SimNode, fs: str) -> None:
        """A lockspace ended by a leave, by a refusal, or with its node."""
        self.through -= {(node.number, fs)}

    # The event loop of ocfs2_controld.

    def _executor(self, node: SimNode) -> LockspaceCalls:
        port = ModelPort(node)
        return LockspaceCalls(port, port, PORT, _never)

    def _found(self, node: SimNode) -> list[ev.Event]:
        """Only the uevent distinguishes a withdraw from an unmount, and a new daemon has missed it."""
        return [self._executor(node).found(), *(replace(event, clean=False) for event in self._uevents(node))]

    def _uevents(self, node: SimNode) -> list[ev.Event]:
        node.kernel = replace(node.kernel, uevent=False)
        event = ModelPort(node).waiting()
        if event is None:
            return []
        return [ev.LockspaceWaits(*event, event[1] is Waits.LEAVE and node.number not in self.withdrawing)]

    def _ocfs2_act(self, node: SimNode) -> None:
        action = node.ocfs2_todo[0]
        if isinstance(action, ocdo.CallKernel):
            node.ocfs2_todo.popleft()
            # The results of kernel calls are delivered before any event that has arrived since.
            results = sum(isinstance(event, ev.KernelDone) for event in node.ocfs2_inbox)
            node.ocfs2_inbox[results:results] = self._carry_out(node, action)
            return
        if isinstance(action, ocdo.Exit) and action.code != EXIT_REPLACED:
            self._withdraw(node)
        super()._ocfs2_act(node)

    def _carry_out(self, node: SimNode, call: ocdo.CallKernel) -> list[ev.KernelDone]:
        if call.call is Call.REMOVE_REGION:
            # Not a kernel call. The executor fails it together with the other calls of its job, which here run one by
            # one.
            errnos = (x.errno for x in node.ocfs2_inbox if isinstance(x, ev.KernelDone) and x.fs == call.fs)
            return [ev.KernelDone(call.call, call.fs, 0, max(errnos, default=0), "")]
        result = f"-{errno_names[call.number]}" if call.number else "0"
        what = _CALL_LINES[call.call].format(fs=short(call.fs), number=call.number, result=result)
        self.narrate(f"n{node.number} ocfs2: {what}")
        done = self._executor(node).carry_out("", [call])
        if done and done[0].errno:
            self.narrate(f"n{node.number} kernel: {errno_names[done[0].errno]}")
        elif call.call is Call.STOP:
            self._stopped(node, call.fs)
        elif call.call is Call.START:
            self._started(node, call.fs)
        return done

    def _withdraw(self, node: SimNode) -> None:
        """The daemon exits permanently, and leaves no join waiting."""
        port = ModelPort(node)
        if all(space.waits is Waits.JOIN and not space.links for space in port.lockspaces()):
            self._close_monitor(node)
        if (event := port.waiting()) is not None and event[1] is Waits.JOIN and not node.kernel.runs(event[0]):
            self._carry_out(node, ocdo.CallKernel(Call.ANSWER, event[0], ESHUTDOWN))


def _in_mount(client: Client) -> bool:
    return client.mounts and bool(client.answered) and not client.hold and not client.mounted


def _never(call: ocdo.CallKernel, refusal: KernelRefusal) -> None:
    raise AssertionError(f"the kernel executor would retry {call} forever: {refusal}")
