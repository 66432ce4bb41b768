"""`python -m tests.bench.floods [ROUNDS]`: recovery from a node failure while a user floods a surviving node.

Three sandbox nodes with the driver dlm share a volume. User nobody floods n1, n3 loses power, and the time is taken
until n1 has restarted the lockspace. The target is at most twice the time without a flood. It needs root.

n1 runs the real plugins for POSIX locks and dlm_tool. A socket replaces /dev/dlm_plock.
"""

import argparse
import json
import os
import signal
import socket
import threading
import time
from contextlib import contextmanager, suppress
from itertools import count, cycle
from statistics import median

from libo2cb.kernel.dlm.lockspaces import lockspace_id
from libo2cb.sandbox.homes import NodeSettings
from protocol import client, dlm_tool
from tests.plocks.kernel import record
from tests.process import with_plocks
from tests.process.lab import O2CB, OCFS2, Lab, until

NOBODY = 65534
WARM_UP = 3.0
"""Seconds for which a flood runs before the failure."""
CONNECTIONS = 990


def _connect(path):
    connection = socket.socket(socket.AF_UNIX)
    connection.connect(str(path))
    return connection


def _locks(_home, send):
    """Lock 100,000 files, close them, and begin again."""
    for kind in cycle("wc"):
        for number in range(100_000):
            send(kind, 1, 0, 0, number)


def _waiters(_home, send):
    """Let 40,000 readers wait for a writer, release them all, and begin again."""
    for _ in count():
        send("w", 0, 0, 9)
        for kind in "Rc":
            for owner in range(1, 40_000):
                send(kind, owner, 0, 9)
            send("c", 0)


def _ask(home, message):
    connections = [_connect(path) for path in (home.clients, home.ordering) for _ in range(CONNECTIONS)]
    for connection in cycle(connections):
        with suppress(OSError):
            connection.send(client.encode(message) * 8, socket.MSG_DONTWAIT)
        with suppress(OSError):
            connection.recv(1 << 20, socket.MSG_DONTWAIT)
        time.sleep(0.0002)  # it keeps every connection full, and should not take a whole processor for that


def _connections(home, _send):
    listing = dlm_tool.ToolCommand.LOCKSPACES
    request = dlm_tool.HEADER.pack(dlm_tool.MAGIC, dlm_tool.VERSION, listing, 0, dlm_tool.HEADER.size, 0, 0, 0, b"")
    for path in cycle((home.clients, home.ordering, home.root / "dlm_tool")):
        with suppress(OSError), _connect(path) as connection:
            connection.send(request.ljust(256, b"x"))


FLOODS = {
    "quiet": lambda *_: signal.pause(),
    "locks": _locks,
    "waiters": _waiters,
    "dumps": lambda home, _: _ask(home, client.Dump()),
    "status": lambda home, _: _ask(home, client.Report()),
    "connections": _connections,
}


@contextmanager
def _flooding(name, home, device, fsid):
    if not (pid := os.fork()):
        try:
            os.setuid(NOBODY)
            threading.Thread(target=lambda: all(iter(lambda: device.recv(1 << 16), b""))).start()
            FLOODS[name](home, lambda *call: device.send(record(*call, fsid=fsid)))
        finally:
            os._exit(1)
    try:
        time.sleep(WARM_UP)
        yield
    finally:
        os.kill(pid, signal.SIGKILL)
        status = os.waitpid(pid, 0)[1]
    assert os.WIFSIGNALED(status), f"the flood of {name} has failed"


def _recover(lab, volume):
    """Switch n3 off, and return the seconds until n1 has restarted the lockspace."""
    before = len(lab["n1"].lines(OCFS2, "group_started", fs=volume.uuid))
    began = time.monotonic_ns()
    lab.power_off("n3")
    started = until("recovery", lambda: lab["n1"].lines(OCFS2, "group_started", fs=volume.uuid)[before:] or None)
    return (started[0]["mono"] - began) / 1e9


def measure(rounds):
    """Return the median recovery time under each flood, and its ratio to the quiet one."""
    if os.geteuid():
        return {"skipped": "it needs root, to flood as another user"}
    times = {name: [] for name in FLOODS}
    with Lab.up(3, NodeSettings(driver="dlm"), daemons=False) as lab:
        n1, n3, shared, own = lab["n1"], lab["n3"], lab.volume("shared"), lab.volume("own")
        lab.sandbox.root.chmod(0o755)
        for node in lab.nodes.values():
            for daemon in (O2CB,) if node is n1 else (O2CB, OCFS2):
                node.start(daemon)
        with with_plocks.started(n1) as device:
            for node in lab.nodes.values():
                node.ready()
            for node in (n1, lab["n2"]):
                node.mount(shared, "/shared")
            n1.mount(own, "/own")
            for name in [*FLOODS] * rounds:
                n3.mount(shared, "/shared")
                lab.rest()
                with _flooding(name, n1.home, device, lockspace_id(own.uuid)):
                    times[name].append(_recover(lab, shared))
                lab.power_on("n3")
                n3.ready()
            assert not n1.lines(OCFS2, "plugin_failed")
    quiet = median(times["quiet"])
    return {
        name: {"ms": [round(each * 1e3) for each in runs], "ratio": round(median(runs) / quiet, 2), "target": 2}
        for name, runs in times.items()
    }


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rounds", nargs="?", type=int, default=5, metavar="ROUNDS", help="of each flood; default: 5")
    print(json.dumps(measure(parser.parse_args().rounds), indent=2))
