"""Whether full-sized packets get from this node to the array's portals, as those of a write must.

A read proves only the other direction, and many switches limit the size of a frame only where it enters. The test is a
padded SYN, which the array never takes for a login.
"""

import asyncio
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing
from typing import Final, NamedTuple

from libo2cb.ctl.check.san_login import tcp_controllers
from libo2cb.ctl.validation.network import Path, probe_sizes
from libo2cb.fence.scsi.iscsi_wait import session_of
from libo2cb.kernel.disks import block
from libo2cb.kernel.network.syn_probe import SynProbe
from libo2cb.status.check_line import CheckLine, failed, note
from libo2cb.wording import os_error_text

CHECK_MTU: Final = (
    "a switch port may drop large frames: give this node and the array the same MTU, and each port between them at"
    " least that plus the Ethernet header; `ping -M do -s 8972 PORTAL` tests an MTU of 9000"
)


class Connection(NamedTuple):
    """A TCP connection of this node's kernel to an array.

    Attributes:
        interface: the network interface to which it is bound, if any.
    """

    here: str
    there: str
    port: int
    interface: str = ""


def connections(paths: Iterable[str]) -> list[Connection]:
    """Return those of these paths to disks. An adapter with its own TCP, or with RDMA, has none."""
    found = (each for path in paths for each in _connections(path))
    return sorted({Connection(here, there, int(port), bound) for here, there, port, bound in found if here and port})


def _connections(path: str) -> Iterator[tuple[str, str, str, str]]:
    if (disk := block.in_sysfs(path)) is None:
        return
    if session := session_of(disk):
        host = session.parents[2]
        if block.attribute(host / "scsi_host" / host.name, "proc_name") == "iscsi_tcp":
            here, bound = (block.attribute(host / "iscsi_host" / host.name, it) for it in ("ipaddress", "netdev"))
            for each in session.parents[1].glob("connection*/iscsi_connection/*"):
                there, port = block.attribute(each, "address"), block.attribute(each, "port")
                yield here, there, port, "" if bound in {"(null)", "<NULL>"} else bound
    for controller in tcp_controllers(disk):
        # The kernel shows src_addr only while the controller is connected.
        fields = defaultdict(str, re.findall(r"(\w+)=([^,]+)", block.attribute(controller, "address")))
        yield fields["src_addr"], fields["traddr"], fields["trsvcid"], fields["host_iface"]


async def probe_portals(node: str, found: Iterable[Connection]) -> list[CheckLine]:
    """Return a line for each connection on which large packets are lost, or cannot be tested."""

    async def line_of(connection: Connection) -> CheckLine | None:
        try:
            return judge(node, connection, await _probe(connection))
        except OSError as error:
            return _untested(node, connection, os_error_text(error))

    return [line for line in await asyncio.gather(*map(line_of, found)) if line]


async def _probe(connection: Connection) -> Path:
    with ExitStack() as stack:

        def probe() -> SynProbe:
            return stack.enter_context(closing(SynProbe(*connection)))

        first = probe()
        if not await first.send(listening=True):
            return Path(first.mtu, frozenset())
        # An array with a smaller MTU than this node's works well, because TCP sends it no more than it asks for.
        return await probe_sizes(probe, first.peers_limit)


def judge(node: str, connection: Connection, path: Path) -> CheckLine | None:
    """Return the line for one connection; None if it has passed. Pure."""
    if path.mtu in path.passing:
        return None
    if not any(path.passing):
        return _untested(node, connection, "it does not answer the test packets, which are SYNs with data")
    way = f"from {node} to the array at {connection.there}"
    what = f"packets of {path.mtu} bytes are lost {way}, so writes hang; those of {max(path.passing)} bytes arrive"
    return failed("latency", what, CHECK_MTU)


def _untested(node: str, connection: Connection, why: str) -> CheckLine:
    what = f"{node} cannot test whether large packets reach the array at {connection.there}: {why}"
    return note("latency", what, f"on {node}, with an MTU of 9000: ping -M do -s 8952 {connection.there}")
