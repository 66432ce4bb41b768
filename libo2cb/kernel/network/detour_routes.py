"""Keeps the rules and routes of the detour in the kernel, through iproute2. Whatever runs `ip` blocks."""

import json
import os
import socket
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final, TypeAlias

from libo2cb.kernel.network.detour import ACTIVE_TABLE, STANDBY_TABLE, Hop, Route
from libo2cb.programs import run_program

Routes: TypeAlias = Mapping[tuple[int, str], Hop]
"""By table and destination."""

FIRST_PRIORITY: Final = 7770
_TABLES: Final = (ACTIVE_TABLE, STANDBY_TABLE)
_SECONDS: Final = 10.0
_CHANGES: Final = sum(1 << (group - 1) for group in (1, 5, 7, 8, 9, 11, 19))
"""The groups of rtnetlink(7) for interfaces, and for the addresses, routes and rules of both IP versions."""


def _rules(port: int) -> dict[int, tuple[str, int]]:
    """The detour's policy rules: the selector and the routing table of each, by priority.

    Each rule also has this node's address as its source, which leaves forwarded packets alone, such as those of guests.
    `iif lo` would do that too, but the reverse path filter then does not look at a packet's ports.
    """
    ports, standby = f"{Route.ACTIVE.source_port}-65534", Route.STANDBY.source_port
    rules = (
        (f"ipproto 6 sport {ports} dport {port}", ACTIVE_TABLE),
        (f"ipproto 6 sport {port} dport {ports}", ACTIVE_TABLE),
        (f"fwmark {Route.ACTIVE.mark}", ACTIVE_TABLE),
        (f"ipproto 6 sport {standby} dport {port}", STANDBY_TABLE),
        (f"ipproto 6 sport {port} dport {standby}", STANDBY_TABLE),
        (f"fwmark {Route.STANDBY.mark}", STANDBY_TABLE),
    )
    return dict(enumerate(rules, FIRST_PRIORITY))


class DetourRoutes:
    """The rules and routes for one IP version.

    Args:
        address: this node's, for the DLM.

    Attributes:
        routes: those that the kernel had at the last `read`, with the changes made since.
    """

    def __init__(self, address: str, port: int) -> None:
        self.routes: Routes = {}
        self._address, self._port, self._version = address, port, "-6" if ":" in address else "-4"
        self._present: set[tuple[int, int]] = set()
        self._outdated: set[tuple[int, int]] = set()

    def read(self, hops: Collection[str] = ()) -> dict[str, str]:
        """Read our rules and routes. Return the interface of each of these addresses that is on a local network.

        Raises:
            OSError: `ip` cannot be run.
        """
        ours = [rule for rule in self._ask(["rule show"]) if int(rule.get("table", 0)) in _TABLES]
        ours = [rule for rule in ours if rule["priority"] in _rules(self._port)]
        fitting = [x for x in ours if "fwmark" in x or self._port in (x.get("sport"), x.get("dport"))]
        fitting = [rule for rule in fitting if rule.get("src") == self._address]
        self._present = {(rule["priority"], int(rule["table"])) for rule in fitting}
        self._outdated = {(rule["priority"], int(rule["table"])) for rule in ours if rule not in fitting}
        self.routes = {
            (table, route["dst"]): Hop(route["gateway"], route["dev"])
            for table in _TABLES
            for route in self._ask([f"route show table {table}"])
            if "gateway" in route
        }
        found = self._ask([f"route get {hop}" for hop in hops]) if hops else ()
        return {route["dst"]: route["dev"] for route in found if not route.keys() & {"gateway", "via", "type"}}

    def write(self, wanted: Routes | None) -> None:
        """Make the kernel have these routes and all rules; with None, neither.

        Raises:
            OSError: `ip` cannot be run, or has refused a change. The other changes are made.
        """
        rules = {} if wanted is None else _rules(self._port)
        needed, routes = {(priority, table) for priority, (_, table) in rules.items()}, dict(wanted or {})
        commands = [
            *(f"rule del priority {at} table {table}" for at, table in self._outdated | (self._present - needed)),
            *(
                f"rule add priority {at} from {self._address} {rules[at][0]} table {table}"
                for at, table in sorted(needed - self._present)
            ),
            *(f"route del {peer} table {table}" for table, peer in self.routes.keys() - routes.keys()),
            *(
                f"route replace {peer} via {hop.address} dev {hop.device} table {table}"
                for (table, peer), hop in sorted(routes.items())
                if self.routes.get((table, peer)) != hop
            ),
        ]
        self.routes, self._present, self._outdated = routes, needed, set()
        if commands and (errors := self._run(commands)[1]):
            raise OSError(f"ip: {errors.splitlines()[0]}")

    def _ask(self, commands: list[str]) -> Iterator[dict[str, Any]]:
        """Run these queries of `ip`, and return the entries that it prints.

        A routing table that does not exist, and an address without a route, give an error and no entry.
        """
        for line in self._run(commands)[0].splitlines():
            with suppress(ValueError):
                yield from json.loads(line)

    def _run(self, commands: list[str]) -> tuple[str, str]:
        """Run commands in one process. They are passed in memory, since a full /run must not prevent a detour."""
        with open(os.memfd_create("ip"), "w", encoding="utf-8") as batch:  # noqa: PTH123 (a descriptor)
            batch.writelines(f"{command}\n" for command in commands)
            batch.flush()
            command = ("ip", self._version, "-Numeric", "-json", "-force", "-batch", f"/proc/self/fd/{batch.fileno()}")
            done = run_program(command, _SECONDS, descriptors=(batch.fileno(),))
        return done.stdout, done.stderr.strip() if done.code else ""


class RoutingChanges:
    """Notices that anything has changed the interfaces, addresses, routes or rules. It never blocks.

    Raises:
        OSError: the socket cannot be opened.
    """

    def __init__(self) -> None:
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.NETLINK_ROUTE)
        self._socket.bind((0, _CHANGES))

    def happened(self) -> bool:
        """Whether there was a change since the last call."""
        changed = False
        for _ in range(256):
            try:
                self._socket.recv(1)
            except BlockingIOError:
                break
            except OSError:  # ENOBUFS: there were too many to queue
                pass
            changed = True
        return changed

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()
