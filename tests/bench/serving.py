"""A process for `tests.bench`: both daemons over an engine and a kernel in the same process, and a bare echo server.

`python -m tests.bench.serving DIR` serves until its standard input is closed, and prints "ready" once the daemons are
ready. It runs the daemons' real code, except for what is behind the ports. The log goes to a file, as JSON.
"""

import asyncio
import os
import sys
from pathlib import Path

from libo2cb.config import parse
from libo2cb.daemon.logs import Logger, Origin
from libo2cb.engine.port import ConfiguredNode
from libo2cb.kernel.locks import LockDirectory
from libo2cb.kernel.node_tree import O2cbTree
from libo2cb.sandbox.engine.model import Cluster
from libo2cb.sandbox.kernel.mounts import SandboxMounts
from o2cb_controld.runtime import daemon as o2cb
from o2cb_controld.runtime.kernel import KernelExecutor as O2cbExecutor
from ocfs2_controld.drivers.links.port import LinksPort
from ocfs2_controld.runtime import daemon as ocfs2
from ocfs2_controld.runtime.mount_table import SandboxVolumes
from ocfs2_controld.runtime.ports import Ports
from tests.bench.inside import CLUSTER, Channel, Engine, Kernel, Membership

O2CB, OCFS2 = "o2cb_controld", "ocfs2_controld"
CONFIG = """
[engine]
kind = "sandbox"
hub = "{home}/hub"
node = "n1"
[kernel]
driver = "sandbox"
root = "{home}/kernel"
[sockets]
ordering = "{home}/o.sock"
clients = "{home}/c.sock"
run = "{home}/run"
[fencing]
command = ["/bin/true"]
[log]
format = "json"
"""


class Echo(asyncio.Protocol):
    """The floor: a server that echoes what it receives."""

    transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Accept a connection."""
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        """Echo the data."""
        self.transport.write(data)


async def serve(home: Path, until: int = 0) -> None:
    """Serve until EOF on this descriptor, which is standard input by default."""
    loop = asyncio.get_running_loop()
    (home / "run").mkdir()
    (home / "mounts").mkdir()
    config = parse(CONFIG.format(home=home))
    cluster = Cluster([ConfiguredNode(1, "n1", "10.0.0.1")], name=CLUSTER)
    cluster.start_engine(1)
    engine, kernel, mounts = Engine(loop, cluster, 1), Kernel(), SandboxMounts(home / "mounts")
    log = os.open(home / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
    loggers = [Logger(Origin(name, "1", "b1", "n1"), form="json", descriptor=log) for name in (O2CB, OCFS2)]
    locks, trusted = LockDirectory(home / "run"), frozenset({0, os.geteuid()})
    nodes = o2cb.Daemon(
        config, o2cb.Ports(Membership(engine, O2CB), O2cbExecutor(O2cbTree(kernel), mounts, locks), trusted), loggers[0]
    )
    groups = ocfs2.Daemon(
        config,
        Ports(
            membership=Membership(engine, OCFS2),
            channel=Channel(engine, OCFS2, os.getpid()),
            driver=LinksPort(kernel),
            volumes=SandboxVolumes(mounts),
            locks=locks,
            trusted=trusted,
        ),
        loggers[1],
    )
    echo = await loop.create_unix_server(Echo, str(home / "e.sock"))
    ended = asyncio.Event()
    loop.add_reader(until, ended.set)
    running = [loop.create_task(each.run()) for each in (nodes, groups)]
    waiting = loop.create_task(ended.wait())
    done, _ = await asyncio.wait([waiting, *running], return_when=asyncio.FIRST_COMPLETED)
    if waiting not in done:
        sys.exit("a daemon ended; see its log")
    echo.close()
    os._exit(0)  # a benchmark needs no clean shutdown


if __name__ == "__main__":
    asyncio.run(serve(Path(sys.argv[1])))
