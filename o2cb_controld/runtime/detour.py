"""Runs the detour: probes the peers in rounds, and keeps the kernel's routes as o2cb_controld/detour.py decides."""

import asyncio
import os
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Final

from libo2cb.config import Config
from libo2cb.config.scope import why_unused
from libo2cb.engine.port import Network, PeerLinks
from libo2cb.events import Event, Log, log
from libo2cb.kernel.network.detour import ACTIVE_TABLE, STANDBY_TABLE, Hop
from libo2cb.kernel.network.detour_probe import PathProbe
from libo2cb.kernel.network.detour_routes import DetourRoutes, Routes, RoutingChanges
from libo2cb.status.schema import Detour, Detours
from libo2cb.threads import Worker
from libo2cb.wording import os_error_text
from o2cb_controld import detour
from o2cb_controld.detour import ROUND_SECONDS, Way
from o2cb_controld.status.detour import describe

MARKER: Final = "detour"
"""In the run directory while the kernel may have our rules, so that a daemon without the key knows to remove them."""
READ_EVERY: Final = 4
"""Rounds between two readings of the kernel's routes, however often something changes them."""
RETRY_ROUNDS: Final = 40
CLOSE_SECONDS: Final = 3.0


class DetourRunner:
    """The detours of this node. Without `cluster.detour` it only finds out whether there could be any.

    Args:
        name_of: gives a node's name.
        changed: is called with a log entry whenever the report changes in a way that matters.
    """

    def __init__(self, config: Config, name_of: Callable[[int], str], changed: Callable[[Log], None]) -> None:
        self._enabled = config.cluster.detour and not why_unused(config, "cluster.detour")
        self._port = config.cluster.port
        self._marker = config.sockets.run / MARKER
        self._name_of, self._changed = name_of, changed
        self._worker = Worker("detour")
        self._network: Network | None = None
        self._task: asyncio.Task[None] | None = None
        self._ways: dict[int, Way] = {}
        self._devices: dict[str, str] = {}
        self._error = ""

    def links_reported(self, network: Network) -> None:
        """Follow corosync's links. While corosync is down, the last report stays in force."""
        self._network = network
        if self._task is None:
            self._task = asyncio.create_task(self._run() if self._enabled else self._remove(), name="detour")

    def carries(self, node: int) -> bool:
        """Whether the DLM reaches this node through a detour."""
        return node in self._ways and self._ways[node].carries

    def report(self) -> Detours | None:
        """For status; None if the key is off and no peer has a second link."""
        if self._enabled:
            return Detours(enabled=True, peers=tuple(map(self._describe, self._peers)))
        return Detours(enabled=False) if self._hops() else None

    async def close(self, *, for_good: bool) -> None:
        """Stop. The routes stay for a successor, unless there is none to come."""
        if self._task is not None:
            self._task.cancel()
        if for_good:
            with suppress(TimeoutError):
                async with asyncio.timeout(CLOSE_SECONDS):
                    await self._remove()
        self._worker.close()

    @property
    def _peers(self) -> tuple[PeerLinks, ...]:
        return self._network.peers if self._network else ()

    def _describe(self, peer: PeerLinks) -> Detour:
        return describe(self._name_of(peer.number), peer, self._ways.get(peer.number, Way()), self._port, self._error)

    async def _run(self) -> None:
        """Start afresh when this node's address changes, and after an error."""
        while True:
            assert self._network is not None  # noqa: S101 (the first report has started this task)
            try:
                await self._worker.do(self._mark)
                address = self._network.address
                with closing(PathProbe(address, self._port)) as probe, closing(RoutingChanges()) as changes:
                    await self._rounds(probe, changes, DetourRoutes(address, self._port))
            except OSError as error:
                self._ways = {}
                self._note_error(os_error_text(error))
                await asyncio.sleep(RETRY_ROUNDS * ROUND_SECONDS)

    async def _rounds(self, probe: PathProbe, changes: RoutingChanges, kernel: DetourRoutes) -> None:
        hops = self._hops()
        self._devices = await self._worker.do(partial(kernel.read, hops))
        found = {peer.number: kernel.routes.get((ACTIVE_TABLE, peer.address)) for peer in self._peers}
        self._ways = {number: detour.adopted(hop) for number, hop in found.items() if hop}
        written: Routes | None = None
        rounds, is_stale = 0, False
        while self._network is not None and self._network.address == probe.address:
            for peer in self._peers:
                for route in detour.probes(self._ways.get(peer.number, Way())):
                    probe.send(peer.address, route)
            await asyncio.sleep(ROUND_SECONDS)
            rounds += 1
            is_stale |= changes.happened() or hops != self._hops() or bool(self._error and rounds % RETRY_ROUNDS == 0)
            if is_stale and (rounds % READ_EVERY == 0 or hops != self._hops()):
                hops, is_stale, written = self._hops(), False, None
                self._devices = await self._worker.do(partial(kernel.read, hops))
            self._end_round(probe)
            if (wanted := dict(self._routes())) != written:
                written = wanted
                await self._write(kernel, wanted)

    def _hops(self) -> set[str]:
        return {link.address for peer in self._peers for link in peer.links if link.address != peer.address}

    def _end_round(self, probe: PathProbe) -> None:
        replies, before, self._ways = probe.replies(), self._ways, {}
        for peer in self._peers:
            old = before.get(peer.number, Way())
            way = self._ways[peer.number] = detour.step(old, peer, self._devices, replies.get(peer.address, {}))
            if way.carries != old.carries:
                self._log_use(self._describe(peer), way)
            elif way.obstacle not in (None, old.obstacle) and not way.direct_missed:  # a node that is off is no news
                it = self._describe(peer)
                self._log("warning", f"the detour to {it.name} would not work: {it.obstacle}; do: {it.do}")

    def _routes(self) -> Iterator[tuple[tuple[int, str], Hop]]:
        for peer in self._peers:
            if (way := self._ways[peer.number]).hop:
                yield (STANDBY_TABLE, peer.address), way.hop
                if way.active:
                    yield (ACTIVE_TABLE, peer.address), way.hop

    async def _write(self, kernel: DetourRoutes, routes: Routes) -> None:
        try:
            await self._worker.do(partial(kernel.write, routes))
        except OSError as error:
            self._note_error(os_error_text(error))
        else:
            self._error = ""

    def _mark(self) -> None:
        with suppress(OSError):  # a full /run must not prevent a detour
            self._marker.touch()

    async def _remove(self) -> None:
        try:
            await self._worker.do(partial(_remove_all, self._port, self._marker, surely=self._enabled))
        except OSError as error:
            tables = f"the routing tables {ACTIVE_TABLE} and {STANDBY_TABLE}"
            self._log("warning", f"cannot remove the detour: {os_error_text(error)}; do: flush {tables}")

    def _log_use(self, it: Detour, way: Way) -> None:
        if it.in_use:
            cause = f"{it.name} does not answer at {it.address}, so the DLM takes a detour over link {it.via_link}"
            self._log("warning", f"{cause}; do: repair the network to {it.address}")
        elif way.active:
            self._log("warning", f"the detour to {it.name} no longer answers")
        else:
            self._log("info", f"the DLM no longer takes a detour to {it.name}")

    def _note_error(self, error: str) -> None:
        if error != self._error:
            self._log("error", f"cannot set up the detour: {error}; do: ocfs2_ctl check")
        self._error = error

    def _log(self, level: str, cause: str) -> None:
        self._changed(log(Event.NOTE, level, cause=cause))


def _remove_all(port: int, marker: Path, *, surely: bool) -> None:
    if surely or os.path.lexists(marker):
        for any_address in ("0.0.0.0", "::"):  # noqa: S104 (it only selects the IP version)
            kernel = DetourRoutes(any_address, port)
            kernel.read()
            kernel.write(None)
        marker.unlink(missing_ok=True)
