"""Watches o2cb's disk heartbeat and time-outs, for the log and for status. Nothing is decided here.

The kernel notifies its own modules only of a node's first and last region, and user space of none. So the regions'
live maps are polled, as often as the heartbeat writes. A node that comes and goes between two polls is missed.
"""

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from libo2cb import choose
from libo2cb.config import Config
from libo2cb.drivers import traits
from libo2cb.engine.kinds import engine_kind
from libo2cb.engine.port import ChannelDown, ChannelEvent, ChannelMember, ChannelMembers, ChannelPort, Delivered
from libo2cb.errors import KernelRefusal, NotThere
from libo2cb.events import Event, Log, log
from libo2cb.kernel.o2cb.disk_heartbeat import DiskHeartbeat
from libo2cb.kernel.o2cb.timeouts import read_timeouts
from libo2cb.kernel.tree import TreeKernel
from libo2cb.status.findings_heartbeat import describe
from libo2cb.status.schema_heartbeat import Heartbeat, HeartbeatNode, HeartbeatRegion, TimeoutMismatch
from libo2cb.threads import in_thread
from o2cb_controld.state import State
from protocol import timeouts
from protocol.framing import BadMessage

POLL_SECONDS: Final = 2.0


class Sample(NamedTuple):
    """One reading of the kernel.

    Attributes:
        regions: the disk heartbeat regions.
        timeouts: by key; empty until the local node exists, because they are written before it.
    """

    regions: tuple[HeartbeatRegion, ...] = ()
    timeouts: Mapping[str, int] = {}


def sample(kernel: TreeKernel, live: DiskHeartbeat) -> Sample:
    """Read the kernel's only cluster. May block behind a change of a node.

    Raises:
        KernelRefusal: it cannot be read.
    """
    for cluster in kernel.clusters():
        nodes = [node for node in kernel.nodes(cluster) if node.port]
        names = {node.number: node.name for node in nodes}
        regions = []
        for uuid in kernel.regions(cluster):
            with suppress(NotThere):
                if device := kernel.region_device(cluster, uuid):
                    numbers = live.live(uuid)
                    beating = tuple(HeartbeatNode(number=n, name=names.get(n)) for n in sorted(numbers or ()))
                    regions.append(
                        HeartbeatRegion(uuid=uuid, device=device, nodes=None if numbers is None else beating)
                    )
        return Sample(tuple(regions), read_timeouts(kernel, cluster) if any(node.local for node in nodes) else {})
    return Sample()


class RegionLog:
    """Turns successive readings of the regions into log entries."""

    def __init__(self) -> None:
        self._known: dict[str, HeartbeatRegion] = {}

    def changes(self, regions: Sequence[HeartbeatRegion]) -> Iterator[Log]:
        """Yield what has changed. An unreadable region has not; of a stopped one, nothing more can be known."""
        for uuid in sorted(self._known.keys() - {region.uuid for region in regions}):
            yield log(Event.HEARTBEAT_STOPPED, region=uuid, device=self._known.pop(uuid).device)
        for region in regions:
            if region.nodes is None:
                continue
            known = self._known.get(region.uuid)
            before = {node.number: node for node in (known.nodes or () if known else ())}
            after = {node.number: node for node in region.nodes}
            self._known[region.uuid] = region
            for event, these, others in ((Event.HEARTBEAT_DOWN, before, after), (Event.HEARTBEAT_UP, after, before)):
                for number in sorted(these.keys() - others.keys()):
                    yield log(event, region=region.uuid, device=region.device, number=number, name=these[number].name)


class HeartbeatWatch:
    """Polls the kernel, and exchanges its time-outs with the other nodes.

    Args:
        read: reads the kernel; see `sample`.
        wanted: the time-outs in controld.toml.
        channel: the CPG group for the comparison; None where the o2cb service owns the time-outs.
    """

    def __init__(self, read: Callable[[], Sample], wanted: Mapping[str, int], channel: ChannelPort | None) -> None:
        self._read = read
        self._wanted = wanted
        self._channel = channel
        self._sample = Sample()
        self._regions = RegionLog()
        self._peers: dict[ChannelMember, dict[str, int]] = {}
        self._mismatches: tuple[TimeoutMismatch, ...] = ()
        self._polling: asyncio.Task[None] | None = None

    async def start(self, state: Callable[[], State], write: Callable[[Log], None]) -> None:
        """Start watching.

        Args:
            state: returns the state machine's state, which has the nodes' names.
            write: takes a log entry. Every change of the findings comes with one.
        """
        self._state, self._write = state, write
        self._polling = asyncio.create_task(self._poll(), name="heartbeat")
        if self._channel is not None:
            await self._channel.start(self._on_channel)

    async def close(self) -> None:
        """Stop watching."""
        if self._polling is not None:
            self._polling.cancel()
            if self._channel is not None:
                await self._channel.close()

    def report(self) -> Heartbeat:
        """Return the last reading."""
        regions, values = self._sample
        return Heartbeat(regions=regions, timeouts=dict(values), mismatches=self._mismatches)

    async def _poll(self) -> None:
        while True:
            with suppress(KernelRefusal, OSError):  # the state machine reports a tree that cannot be read
                before, self._sample = self._sample, await in_thread(self._read, "heartbeat")
                for entry in self._regions.changes(self._sample.regions):
                    self._write(entry)
                if self._sample.timeouts != before.timeouts:
                    self._announce()
                self._compare()
            await asyncio.sleep(POLL_SECONDS)

    def _announce(self) -> None:
        if self._channel is not None and self._sample.timeouts:
            self._channel.send(timeouts.encode(self._sample.timeouts))

    def _on_channel(self, event: ChannelEvent) -> None:
        match event:
            case ChannelMembers():
                self._peers = {member: values for member, values in self._peers.items() if member in event.members}
                if event.joined:
                    self._announce()
            case ChannelDown():
                self._peers.clear()
            case Delivered(sender, payload):
                try:
                    self._peers[sender] = timeouts.decode(payload)
                except BadMessage as error:
                    self._peers.pop(sender, None)
                    self._write(
                        log(Event.VIOLATION, "warning", peer=self._state().name_of(sender.node), cause=str(error))
                    )
        self._compare()

    def _compare(self) -> None:
        state, own = self._state(), self._sample.timeouts
        others: list[tuple[str | None, Mapping[str, int]]] = [(None, self._wanted)]
        others += [(state.name_of(m.node), it) for m, it in sorted(self._peers.items()) if m.node != state.engine.local]
        known, self._mismatches = (
            self._mismatches,
            tuple(
                TimeoutMismatch(key=key, value=own[key], other=value, node=node)
                for node, values in others
                for key, value in values.items()
                if own.get(key, value) != value
            ),
        )
        for mismatch in self._mismatches:
            if mismatch not in known:
                what, why, do = describe(mismatch)
                self._write(log(Event.NOTE, "error", cause=f"{what}: {why}; do: {do}"))
        if set(known) - set(self._mismatches):
            self._write(log(Event.NOTE, cause=f"{len(self._mismatches) or 'no'} o2cb time-outs differ now"))


def watch_for(config: Config, kernel: TreeKernel) -> HeartbeatWatch | None:
    """Return the watch for this configuration; None if it has neither a disk heartbeat nor time-outs."""
    read = partial(sample, kernel, DiskHeartbeat())
    if traits(config.kernel.driver).disk_heartbeat or config.o2cb.given:
        return HeartbeatWatch(read, config.o2cb.given, choose.channel(config, timeouts.CHANNEL))
    return HeartbeatWatch(read, {}, None) if engine_kind(config.engine.kind).classic_volumes else None
