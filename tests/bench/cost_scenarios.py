"""The scenarios of cost.py: `cost_scenarios.py SCENARIO COUNTS` prints the rows of one as JSON.

This file is run on the code of other commits too, so it keeps to names that the previous release has.
"""

import asyncio
import json
import os
import runpy
import signal
import socket
import struct
import subprocess
import sys
import time
import tomllib
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from importlib import import_module
from io import FileIO
from itertools import chain, pairwise, product
from pathlib import Path
from statistics import median
from types import SimpleNamespace

from libo2cb.ctl.parser import SUBCOMMANDS
from libo2cb.engine.corosync.channel import CorosyncChannel
from libo2cb.engine.port import ChannelMember
from libo2cb.sandbox import power
from libo2cb.sandbox.homes import NodeSettings
from libo2cb.sandbox.kernel.dlm import programs
from ocfs2_controld import controller
from ocfs2_controld.core.actions import Multicast
from ocfs2_controld.core.events import MessageDelivered
from ocfs2_controld.plugins.health import monitor
from ocfs2_controld.plugins.health.kernel import KernelReader
from ocfs2_controld.plugins.plocks.journal import Journal
from ocfs2_controld.plugins.plocks.records import RESULT
from ocfs2_controld.plugins.plocks.service import LockService
from protocol.group import Assembler, encode
from tests.cluster.dlm.simulated import DlmSimulatedCluster
from tests.cluster.simulated import OCFS2
from tests.plocks.kernel import FSID, record
from tests.process.lab import DAEMONS, Lab
from tests.real.corosync.cluster import Cluster, Settings
from tests.unit.ocfs2_controld.plugin_support import state_of

COUNTER = Path(__file__).with_name("counter")
VOLUMES = 20
GFS2_STATUS = "Other flag: 0\n" * 40 + "FS Freeze Initiator: 0\nFS Frozen: 0\n"
WARM_UP, ROUNDS = 30, 300
SLOWED = (("service", "LINGER_MS"), ("service", "MAX_STAY"), ("lane", "CHECK_INTERVAL"), ("device", "CHECK_SECONDS"))
"""Times of the lock service that are stretched, so that counting and load do not make its timers fire more often."""
scenario, counts, *arguments = sys.argv[1:]


def counted(*command):
    return ("env", f"PYTHONPATH={COUNTER}:{Path.cwd()}", f"COST_COUNTS={counts}", *map(str, command))


def calls(pid):
    return struct.unpack("Q", Path(counts, str(pid)).read_bytes())[0]


def at_rest(*pids):
    """The call count of these processes, once it has stopped growing."""
    before = -1
    while before != (before := sum(map(calls, pids))):
        time.sleep(0.25)
    return before


def sandbox():
    with Lab.up(2, NodeSettings(driver="dlm")) as lab:
        n1, n2 = lab["n1"], lab["n2"]
        volume = lab.volume("cost")
        n1.mount(volume, "/mnt/cost")
        return {**_mounts(lab, n1, n2), **_commands(n1, volume)}


def _mounts(lab, n1, n2):
    pids = []
    for daemon in reversed(DAEMONS):
        n2.kill(daemon)
    for daemon in DAEMONS:
        process = power.start_daemon(n2.home, daemon, counted(sys.executable, "-m", daemon, "--config", n2.home.config))
        lab.keep(process)
        pids.append(process.pid)
    n2.ready()
    programs.join(n1.home.root, "cost")
    alone = _join_and_leave(n2, pids)
    for node in (n1, n2):
        programs.join(node.home.root, "other")
    return {"mount and unmount": alone, "the same beside another lockspace": _join_and_leave(n2, pids)}


def _join_and_leave(n2, pids):
    totals = []
    for _ in range(7):
        programs.join(n2.home.root, "cost")
        at_rest(*pids)
        programs.leave(n2.home.root, "cost")
        totals.append(at_rest(*pids))
    return int(median(after - before for before, after in pairwise(totals)))


def _commands(node, volume):
    scripts = tomllib.loads(Path("pyproject.toml").read_text())["project"]["scripts"]
    helps = [name for name in SUBCOMMANDS if not any(other.startswith(f"{name} ") for other in SUBCOMMANDS)]
    lines = {line: line.split() for line in ("ocfs2_ctl status", *(f"ocfs2_ctl {name} --help" for name in helps))}
    lines |= {"umount.ocfs2": ["umount.ocfs2", "/mnt/cost"], "mount.ocfs2": ["mount.ocfs2", volume.path, "/mnt/cost"]}
    rows = {}
    for row, (name, *words) in lines.items():
        start = f"import sys; from {scripts[name].partition(':')[0]} import main; sys.exit(main())"
        environment = {**os.environ, "OCFS2_CONTROLD_CONFIG": str(node.home.config)}
        command = counted(sys.executable, "-c", start, *words)
        with subprocess.Popen(command, env=environment, stdout=subprocess.DEVNULL) as process:
            assert process.wait() == 0, row
        rows[row] = calls(process.pid)
    return rows


def locks():
    # No real-time priority and no spinning token, which would only take CPU time from the other scenarios.
    settings = Settings(token=30000, system=("sched_rr: no",), totem=("seqno_unchanged_const: 2",))
    with Cluster.up(2, settings) as cluster:
        return {"local lock": _ping_pong(cluster, 1), "hand-over": _ping_pong(cluster, 2)}


def _ping_pong(cluster, nodes):
    """Act as the kernel of each node, and return the calls that the first node's service makes per round."""
    with ExitStack() as stack:
        kernels = []
        for node in range(1, nodes + 1):
            kernel, device = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
            stack.enter_context(kernel).settimeout(60)
            program = counted(sys.executable, "-P", __file__, "service", counts, node, nodes)
            with device:
                service = subprocess.Popen((*cluster.machines.prefix(node), *program), stdin=device)
            stack.enter_context(service)
            stack.callback(service.kill)
            kernels.append(kernel)
        pids = [int(kernel.recv(64)) for kernel in kernels]
        for byte, kernel in enumerate(kernels):
            _call(kernel, "W", byte)
        if nodes == 1:
            return _bursts(*kernels, *pids)
        with ThreadPoolExecutor() as pool:
            return list(pool.map(_rounds, kernels, pids, range(nodes), [nodes + 1] * nodes))[0]  # noqa: RUF015


def _call(kernel, kind, byte):
    kernel.send(record(kind, os.getpid(), byte, byte))
    assert RESULT.unpack(kernel.recv(64)) == (0,)


def _bursts(kernel, pid):
    """Without a partner to wait for, the passes of the event loop would depend on who gets the processor first."""
    totals = []
    for _ in range(5):
        os.kill(pid, signal.SIGSTOP)
        for kind in "Wu" * WARM_UP:
            kernel.send(record(kind, os.getpid(), 1, 1))
        os.kill(pid, signal.SIGCONT)
        assert {RESULT.unpack(kernel.recv(64)) for _ in range(2 * WARM_UP)} == {(0,)}
        totals.append(at_rest(pid))
    return (totals[-1] - totals[0]) // (4 * WARM_UP)


def _rounds(kernel, pid, first, size):
    totals = []
    for at in range(first, first + WARM_UP + ROUNDS):
        _call(kernel, "W", (at + 1) % size)
        _call(kernel, "u", at % size)
        totals.append(calls(pid))
    kernel.send(record("c", os.getpid()))
    return (totals[-4] - totals[WARM_UP - 4]) // ROUNDS


async def service(node, nodes):
    """One node of `locks`. Its standard input replaces the device, and it first sends its pid there."""
    for module, name in SLOWED:
        with suppress(ImportError, AttributeError):
            found = import_module(f"ocfs2_controld.plugins.plocks.{module}")
            setattr(found, name, 200 * getattr(found, name))
    os.set_blocking(0, False)
    journal = Journal(Path(counts, f"journal{node}"), "boot")
    locks = LockService(FileIO(0, "r+"), journal, CorosyncChannel(f"cost{nodes}"), bool, bool)
    await locks.run(locks.device.create())
    serving = asyncio.create_task(locks.serve(node, {FSID: tuple({*range(1, nodes + 1)} - {node})}, refusing=False))
    while len(locks.present) < nodes:  # noqa: ASYNC110 (nothing signals it)
        await asyncio.sleep(0.01)
    os.write(0, b"%d" % os.getpid())
    raise await serving


def _kernel_files(root):
    """Write what the kernel shows of the volumes, which are GFS2. Return their names."""
    files, names = {}, [f"volume{number}" for number in range(VOLUMES)]
    for number, name in enumerate(names):
        gfs2, disk = f"sys/fs/gfs2/demo:{name}", f"sys/block/disk{number}"
        files |= {f"sys/kernel/dlm/{name}/recover_status": "ff", f"sys/kernel/dlm/{name}/recover_nodeid": "0"}
        files |= {f"{gfs2}/id": f"8:{number}", f"{gfs2}/lock_module/block": "0", f"{gfs2}/withdraw": "0"}
        files |= {f"{gfs2}/lock_module/first": "0", f"{gfs2}/status": GFS2_STATUS}
        files |= {f"{disk}/stat": "0 " * 17, f"{disk}/inflight": "0 0", f"disk{number}": " " * 4096}
    mounts = (f"{40 + n} 1 8:{n} / /srv/{name} rw - gfs2 /dev/disk{n} rw\n" for n, name in enumerate(names))
    files["proc/self/mountinfo"] = "".join(mounts)
    for path, text in files.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
    (root / "sys/dev/block").mkdir(parents=True)
    for number in range(VOLUMES):
        (root / f"sys/dev/block/8:{number}").symlink_to(root / f"sys/block/disk{number}")
    return names


async def idle():
    root, tasks, started, samples = Path(counts, "kernel"), [], [], []
    names = _kernel_files(root)
    monitor.device_node = lambda name: str(root / name)
    context = SimpleNamespace(spawn=lambda work: tasks.append(asyncio.create_task(work)), now=time.monotonic)
    watcher = monitor.Monitor(
        context, KernelReader(root), monitor.PortTester(print), lambda *_: samples.append(calls(os.getpid()))
    )
    if hasattr(watcher, "listener"):  # as with timeouts.stuck
        watcher.listener = import_module("ocfs2_controld.plugins.stuck.machine").Machine(60).observe
    watcher.update(state_of(ChannelMember(1, 1), **dict.fromkeys(names, (1,))))
    sys.addaudithook(lambda event, _: event == "subprocess.Popen" and started.append(len(samples)))
    os.environ["COST_COUNTS"] = counts
    runpy.run_path(str(COUNTER / "sitecustomize.py"))
    context.spawn(watcher.run())
    last = round(60 / monitor.INTERVAL)
    while len(samples) <= last:  # noqa: ASYNC110 (nothing signals it)
        await asyncio.sleep(monitor.INTERVAL)
    return {"idle minute": samples[last] - samples[0], "idle minute: processes": sum(at <= last for at in started)}


class CountedCluster(DlmSimulatedCluster):
    """Counts the calls of n1's controller, with the decoding of what it receives and the encoding of what it sends."""

    total = 0
    counts = False

    def _count(self, _frame, event, _argument):
        self.total += event in ("call", "c_call")

    def _ocfs2_step(self, state, taken):
        if not self.counts or state.settings.pid != self.nodes[1].ocfs2_pid:
            return super()._ocfs2_step(state, taken)
        received = [encode(event.envelope, 1) for event in taken if isinstance(event, MessageDelivered)]
        assembler = Assembler()
        sys.setprofile(self._count)
        for piece in chain.from_iterable(received):
            assembler.feed(piece)
        after, actions = controller.step(state, self.now, taken)
        for action in actions:
            if isinstance(action, Multicast):
                encode(action.envelope, 1)
        sys.setprofile(None)
        return after, actions

    def settle_in_batches(self):
        """A daemon takes all its pending events in one step, as a busy one does."""
        while choices := self.choices():
            others = [choice for choice in choices if choice[0] != "ocfs2 reads" and OCFS2 not in choice]
            if others or not self.read_all(int(choices[0][1])):
                self.do((others or choices)[0])

    def cost_of(self, *steps):
        self.total, self.counts = 0, True
        for step in steps:
            step()
            self.settle_in_batches()
        self.counts = False
        return self.total


def _rows_with(count):
    it = CountedCluster(2, two_node=True)
    for number in it.nodes:
        it.power_on(number)
    it.settle()
    for name, number in product(range(count), it.nodes):
        it.join(number, f"F{name:04}")
        it.settle()
    rows = {
        "mount and unmount": it.cost_of(lambda: it.join(1, "G"), lambda: it.umount(1, "G", silent=True)),
        "a peer's update": it.cost_of(lambda: it.kill_ocfs2(2), lambda: it.start_ocfs2(2)),
        "its own update": it.cost_of(lambda: it.kill_ocfs2(1), lambda: it.start_ocfs2(1)),
        "a recovery": it.cost_of(lambda: it.power_off(2), lambda: it.wait(1)),
    }
    assert all(map(it.nodes[1].kernel.runs, it.nodes[1].ocfs2.locals))
    return {f"{count:,} lockspaces: {row}": calls for row, calls in rows.items()}


def lockspaces(*counts):
    return {row: calls for count in counts or (VOLUMES, 1000) for row, calls in _rows_with(count).items()}


rows = {"idle": idle, "lockspaces": lockspaces, "locks": locks, "sandbox": sandbox, "service": service}[scenario](
    *map(int, arguments)
)
print(json.dumps(asyncio.run(rows) if asyncio.iscoroutine(rows) else rows))
