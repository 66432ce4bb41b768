"""The drivers "links" and "sandbox": a mount group is an o2cb heartbeat region with a symlink for each live member.

Clients drive everything: a MOUNT joins the group, and the mount table tells when to leave it (mounts.py). The kernel
has no STOP, so a stopped group freezes nothing, and a START is done as soon as the links are right.
"""

from collections.abc import Iterator
from errno import EINVAL, ESHUTDOWN

from libo2cb.events import Event as Logged
from libo2cb.events import log
from ocfs2_controld.core.actions import CheckDevice, HoldService, ReleaseService
from ocfs2_controld.core.driver import Driver, Rules
from ocfs2_controld.core.events import (
    DeviceAnswer,
    Event,
    KernelDone,
    KernelFound,
    MountsRead,
    ProcessEnded,
    ServiceAnswer,
    Tick,
)
from ocfs2_controld.core.filesystem import NO_DETAILS, RESTARTED, Details, MountEvent, Service, ServiceKind, Usage
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.links import holders
from ocfs2_controld.drivers.links.mounts import dispatch
from ocfs2_controld.drivers.links.state import mount_state, update
from ocfs2_controld.group import kernel_calls
from ocfs2_controld.group.kernel_calls import RETRY_FIRST
from ocfs2_controld.status.reasons import wrong_cluster
from protocol.frozen import FrozenMap
from protocol.group import Group, Started
from protocol.identity import Life


class LinksDriver(Driver):
    """Drives heartbeat regions. See Driver for when each method is called."""

    rules = Rules()

    def adopt(self, s: Step, found: KernelFound) -> None:
        """Take over each region, with the mounts and references that the kernel shows."""
        _adopt(s, found)

    def handle(self, s: Step, event: Event) -> bool:
        """Handle results of kernel calls and device checks, exiting tools, the service lock, and timers."""
        match event:
            case KernelDone():
                kernel_calls.kernel_done(s, event)
            case ProcessEnded():
                _process_ended(s, event)
            case DeviceAnswer():
                dispatch(s, MountEvent.FREE if event.free else MountEvent.BUSY, event.fs, Details(text=event.why))
            case ServiceAnswer():
                _service_answered(s, event.held)
            case Tick():
                _run_timers(s)
            case _:
                return False
        return True

    def mount_event(self, s: Step, event: MountEvent, fs: str, details: Details = NO_DETAILS) -> None:
        """Follow the table in mounts.py."""
        dispatch(s, event, fs, details)
        if event is MountEvent.MOUNT and not s.state.engine.cluster and fs in s.state.locals:
            update(s.local(fs), cluster=details.cluster)

    def engine_connected(self, s: Step) -> None:
        """Refuse the MOUNTs of other clusters' volumes that arrived before our cluster's name was known."""
        ours = s.state.engine.cluster
        for fs, local in s.state.locals.items():
            if local.usage is Usage.JOINING and (cluster := mount_state(local).cluster) not in ("", ours):
                dispatch(s, MountEvent.REFUSED, fs, Details(code=EINVAL, text=wrong_cluster(cluster, ours)))

    def mount_points_changed(self, s: Step, fs: str, before: tuple[str, ...], _table: MountsRead) -> None:
        """Only the first mount and the last unmount matter."""
        points = s.state.local(fs).mount_points
        if points and not before:
            dispatch(s, MountEvent.MOUNT_SEEN, fs)
        elif before and not points:
            dispatch(s, MountEvent.MOUNT_GONE, fs)

    def give_up_join_by(self, s: Step, fs: str, deadline: float) -> None:
        """Shorten the deadline of the client's MOUNT, which also ends the join."""
        local = s.local_unmarked(fs)
        if (current := mount_state(local).deadline) is not None:
            update(local, deadline=min(current, deadline))

    def settle(self, s: Step) -> None:
        """Hold the service lock exactly while some filesystem needs o2cb_controld."""
        state = s.state
        if not state.locals and state.service is True:
            state.service = False
            s.do(ReleaseService())
        elif state.locals and state.service is False and state.service_at <= s.now:
            state.service = None
            s.do(HoldService())

    def deadlines(self, state: State) -> Iterator[float]:
        """The timeouts of MOUNTs, the next device checks, and the retry of the service lock."""
        for local in state.locals.values():
            mount = mount_state(local)
            if mount.deadline is not None:
                yield mount.deadline
            if mount.check_at is not None:
                yield mount.check_at
        if state.locals and state.service is False:
            yield state.service_at

    def start(self, s: Step, fs: str, g: Group) -> None:
        """Report the START as made: the links are all that the kernel needs."""
        local = s.state.local(fs)
        if not local.running:  # otherwise it already runs on this START; an older one would have been stopped
            kernel_calls.mark_running(s, fs, g)
        s.send(Started(fs, g.start))

    def services(self, state: State, fs: str) -> FrozenMap[str, Service]:
        """The mounts, tools and manual references that clients have reported."""
        return mount_state(state.local(fs)).services

    def device_user(self, state: State, fs: str) -> str:
        """The result of the last CheckDevice."""
        return mount_state(state.local(fs)).busy

    def mount_deadline(self, state: State, fs: str) -> float | None:
        """The timeout of the MOUNT that waits for the join, or for the leave before it."""
        return mount_state(state.local(fs)).deadline


LINKS = LinksDriver()


def _adopt(s: Step, found: KernelFound) -> None:
    for fs, numbers in sorted(found.regions.items()):
        links: dict[int, Life | None] = dict.fromkeys(numbers)
        local = s.local_unmarked(fs)
        local.region, local.links, local.mount_points = True, FrozenMap(links), s.state.mounts.get(fs, ())
        local.found_running = True  # with this driver, only the daemon ever stops a group
        local.path, local.label = found.sources.get(fs, ("", ""))
        update(local, services=holders.adopted(found.tools.get(fs, ()), found.manual_refs.get(fs, 0)))
        local.since = local.stopped_at = s.now
        local.stop_cause = RESTARTED
        s.do(log(Logged.ADOPTED, fs=fs, links=list(numbers)))
        dispatch(s, MountEvent.ADOPTED, fs)


def _process_ended(s: Step, event: ProcessEnded) -> None:
    for fs, local in s.state.locals.items():
        for name, service in mount_state(local).services.items():
            ours = (service.pid, service.started) == (event.pid, event.started)
            if ours and service.kind is ServiceKind.TOOL:
                dispatch(s, MountEvent.HOLDER_GONE, fs, Details(service=name))


def _service_answered(s: Step, held: bool) -> None:
    """Record the result of taking the service lock. If it failed, o2cb_controld is exiting, and joins are refused."""
    s.state.service, s.state.service_at = held, s.now + RETRY_FIRST
    for fs, local in s.state.locals.items():
        s.dirty.add(fs)
        if not held and local.usage is Usage.JOINING:
            text = "o2cb_controld is shutting down on this node: mount again when it is back"
            dispatch(s, MountEvent.REFUSED, fs, Details(code=ESHUTDOWN, text=text))


def _run_timers(s: Step) -> None:
    for fs, local in s.state.locals.items():
        mount = mount_state(local)
        if mount.deadline is not None and mount.deadline <= s.now:
            dispatch(s, MountEvent.DEADLINE, fs)
        if mount.check_at is not None and mount.check_at <= s.now:
            update(s.local(fs), check_at=None)
            s.do(CheckDevice(fs, local.path, mount.device))
