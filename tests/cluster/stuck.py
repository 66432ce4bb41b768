"""A simulated cluster whose nodes lose their disks or the DLM's links, and stay in corosync.

Each daemon runs the product's ProblemFinder and the state machine of plugins/stuck on modelled samples. Samples are
taken only around a fault. A fence is checked against the faults that really were, not against the evidence.
"""

from collections import deque
from dataclasses import replace

from libo2cb.engine.port import ChannelMember, ChannelMembers, Delivered
from libo2cb.events import Log
from libo2cb.sandbox.engine.model import Activity
from ocfs2_controld.core.events import FenceStuck
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.health.monitor import INTERVAL
from ocfs2_controld.plugins.health.problems import DiskProbe, Lockspace, Observation, PortProbe, ProblemFinder, Reach
from ocfs2_controld.plugins.health.sample import Disk, Endpoints, Filesystem, Sample
from ocfs2_controld.plugins.stuck.machine import Machine
from ocfs2_controld.plugins.stuck.paths import Details
from protocol import stuck
from tests.cluster.hosts import Method
from tests.cluster.invariants import InvariantViolation
from tests.cluster.previous_release import MixedReleases
from tests.cluster.simulated import OCFS2, uuid

LIMIT = 30.0
LOST = ("stalls", "fails")
HARMLESS = ("slow", "discards", "no writes")
"""What a node's disk can do. Only LOST is a reason to fence. A slow disk starves the test read, but not other I/O."""
UNNOTICED = 7
"""For how many samples a fault or a repair may go unnoticed."""


class Watcher:
    """What one run of a daemon knows."""

    def __init__(self, pid, limit):
        self.pid, self.machine, self.finder = pid, Machine(limit), ProblemFinder()
        self.disks, self.probes, self.group, self.samples = {}, {}, None, 0

    def use_disk(self, fs, condition, *, writes):
        """Two seconds of I/O. As on a real node, a test read follows every other sample, and every error."""
        disk, probe = self.disks.get(fs, Disk(fs, fs)), self.probes.get(fs, DiskProbe())
        if condition == "fails":
            probe = DiskProbe(0, "Input/output error", probe.succeeded, probe.failed + 1)
        elif condition in ("stalls", "slow"):
            probe = replace(probe, pending=1)
        elif probe.pending or probe.error or self.samples % 2:
            probe = DiskProbe(0, "", probe.succeeded + 1, probe.failed)
        if condition in ("stalls", "no writes", "discards"):
            disk = replace(disk, writes_pending=1)
        elif writes or condition or disk.writes_pending:
            done = disk.writes_done + 1
            disk = replace(disk, writes_pending=0, writes_done=done, sectors_written=done, write_ms=done)
        self.disks[fs], self.probes[fs] = disk, probe


class StuckNodes(MixedReleases):
    """The cluster.

    Attributes:
        limits: timeouts.stuck by node, where it is not LIMIT; None where it is off.
        disk_faults: the condition of a disk, by node and filesystem.
        aborted: the journals that are aborted, by boot and filesystem; True if the kernel has blamed a lack of space.
        array_refuses: the array refuses all writes, so no journal can be replayed.
        cuts: the pairs of nodes whose DLMs cannot reach each other.
        idle: the nodes that write nothing.
        lag: the seconds that a message of the plugin takes.
        tamper: changes a node's observation and details.
        stuck_fences: when each was asked for, by whom, and against whom.
    """

    def __init__(self, *args, **options):
        super().__init__(*args, **options)
        self.limits, self.disk_faults, self.cuts, self.idle = {}, {}, set(), set()
        self.lag, self.tamper = 0.01, lambda _, seen, details: (seen, details)
        self.watchers, self.stuck_fences, self.stuck_messages, self.stuck_log = {}, [], 0, []
        self.aborted, self.array_refuses = {}, False
        self._unreplayed = {}  # for each victim of such an array, the mounts that wait for its journal
        self._sample_until = None
        self._multicasts = deque()
        self._failing = set()
        self._truth = deque(maxlen=100)

    def watch(self):
        """Take samples until a while after the last fault."""
        if self._sample_until is None:
            self.after(INTERVAL, self._sample_all)
        self._sample_until = self.now + LIMIT

    def volumes_of(self, number):
        return [fs for fs, points in sorted(self.nodes[number].mounts.items()) if points and self.nodes[number].power]

    def sharers(self, number):
        return {n for n in self.configured if n != number and {*self.volumes_of(n)} & {*self.volumes_of(number)}}

    def _aborted(self, *, full=(False, True)):
        """By node and filesystem, as far as they are still mounted."""
        return {(life.node, fs) for (life, fs), lacks_space in self.aborted.items() if lacks_space in full}

    def _mounts(self, nodes):
        return {(self.life(n), fs) for n in nodes for fs in self.volumes_of(n)}

    def _follow_journals(self):
        mounts = self._mounts(self.configured)
        self.aborted = {key: full for key, full in self.aborted.items() if key in mounts}
        self._unreplayed = {life: waiting & mounts for life, waiting in self._unreplayed.items() if self.array_refuses}

    def _awaits_replay(self, number):
        links = {life for it in self.nodes[number].ocfs2.locals.values() for life in it.links.values()}
        return any(life not in links and waiting & self._mounts([number]) for life, waiting in self._unreplayed.items())

    def _reaches_storage(self, number):
        return self.disk_faults.get((number, "F")) not in ("stalls", "fails")

    def _has_news(self, number):
        """A node without its disks cannot read its key."""
        return self._reaches_storage(number) and super()._has_news(number)

    # The plugin.

    def _watcher(self, number):
        node, limit = self.nodes[number], self.limits.get(number, LIMIT)
        is_current = isinstance(node.ocfs2, State)
        if not is_current or OCFS2 in node.paused or not limit or self.hosts[number].in_force is Method.MANUAL:
            return None
        if number not in self.watchers or self.watchers[number].pid != (node.life, node.ocfs2_pid):
            self.watchers[number] = Watcher((node.life, node.ocfs2_pid), limit)
        return self.watchers[number] if self.engine.engines[number].state is Activity.UP else None

    def _group(self, number):
        ring = self.engine.engines[number].ring
        nodes = (n for n in self.configured if self._watcher(n) and self.engine.engines[n].ring == ring)
        return tuple(ChannelMember(n, self.nodes[n].ocfs2_pid) for n in nodes)

    def _lost_disks(self):
        """A disk that has given errors stays lost until it lets a test read through."""
        faults = self.disk_faults.items()
        starved = {key for key, how in faults if how in ("stalls", "slow")}
        self._failing = {key for key, how in faults if how == "fails"} | (self._failing & starved)
        return self._failing | {key for key, how in faults if how in LOST}

    def _sample_all(self):
        self._follow_journals()
        self._truth.append((self._lost_disks() | self._aborted(full=[False]), set(self.cuts)))
        for number in self.configured:
            if watcher := self._watcher(number):
                if watcher.group != (group := self._group(number)):
                    watcher.group = group
                    self._receive(number, ChannelMembers(group, (), ()))
                self._perform(number, watcher.machine.members_changed(self.nodes[number].ocfs2))
                self._sample(number, watcher)
        if self.disk_faults or self.cuts or self.aborted:
            self.watch()
        if self.now < self._sample_until:
            self.after(INTERVAL, self._sample_all)
        else:
            self._sample_until = None

    def _sample(self, number, watcher):
        state = self.nodes[number].ocfs2
        spaces = {
            name: Lockspace(frozenset(it.links) - {number}, it.started if it.running else None)
            for name, it in state.locals.items()
            if it.region
        }
        if not spaces:
            return
        watcher.samples += 1
        for fs in self.volumes_of(number):
            watcher.use_disk(fs, self.disk_faults.get((number, fs)), writes=number not in self.idle)
        peers = {peer for space in spaces.values() for peer in space.peers}
        reached = frozenset(n for n in peers if frozenset((number, n)) not in self.cuts)
        sample = Sample(
            filesystems={uuid(fs): Filesystem(fs) for fs in self.volumes_of(number)},
            disks=dict(watcher.disks),
            endpoints=Endpoints(7777, {n: str(n) for n in peers}),
            waiting=frozenset({1}),
            aborted=frozenset(fs for n, fs in self._aborted() if n == number),
            full=frozenset(uuid(fs) for n, fs in self._aborted(full=[True]) if n == number),
        )
        ports = dict.fromkeys(peers - reached, PortProbe(Reach.BLOCKED))
        problems = watcher.finder.judge(self.now, spaces, sample, watcher.probes, ports)
        discarding = frozenset(fs for (n, fs), how in self.disk_faults.items() if (n, how) == (number, "discards"))
        details = Details(discarding, flowing=frozenset(map(str, reached)), device_votes=state.engine.members)
        details = replace(details, replaying=self._awaits_replay(number))
        seen, details = self.tamper(number, Observation(self.now, sample, watcher.probes, reached, problems), details)
        if watcher.machine.observe(seen):
            self._perform(number, watcher.machine.testify(state, self.now, seen, details))

    def _receive(self, number, event):
        self._perform(number, self.watchers[number].machine.receive(self.nodes[number].ocfs2, self.now, event))

    def _perform(self, number, actions):
        for action in actions:
            if isinstance(action, stuck.Message):
                if isinstance(action, stuck.Fencing) and action.aborted:
                    self._check_first_victim(number, action.node)
                self.stuck_messages += 1
                sender = ChannelMember(number, self.nodes[number].ocfs2_pid)
                self._multicasts.append((self._group(number), Delivered(sender, stuck.encode(action))))
                self.after(self.lag, self._deliver_multicast)
            elif isinstance(action, Log):
                self.stuck_log.append((number, action))
            else:
                if isinstance(action, FenceStuck):
                    self._check_stuck_fence(number, action.life.node)
                self.ocfs2(number, action)

    def _deliver_multicast(self):
        group, event = self._multicasts.popleft()
        for member in group:
            if (watcher := self._watcher(member.node)) and watcher.group == group:
                self._receive(member.node, event)

    # Invariant 24.

    def _check_first_victim(self, fencer, target):
        if any(self._awaits_replay(member.node) for member in self._group(fencer)):
            raise InvariantViolation(f"invariant 24: n{target} is the second victim of an array that refuses writes")
        mounts = self._mounts(self.sharers(target))
        self._unreplayed[self.life(target)] = {(life, fs) for life, fs in mounts if fs in self.volumes_of(target)}

    def _check_stuck_fence(self, fencer, target):
        self.narrate(f"n{fencer} ocfs2: n{target} is stuck")
        truth, length = list(self._truth), int(LIMIT / INTERVAL)
        windows = (truth[end - length : end] for end in range(max(length, len(truth) - UNNOTICED), len(truth) + 1))
        if not any(self._was_alone(target, window) for window in windows):
            raise InvariantViolation(
                f"invariant 24: n{target} is fenced, and was not alone with a fault for long enough"
            )
        left = set(self.engine.engines[fencer].members) - {target}
        if 2 * len(left) < len(self.configured):
            raise InvariantViolation(f"invariant 24: the fence of n{target} costs quorum")
        if any(fence.stuck for n in left if self._watcher(n) for fence in self.nodes[n].ocfs2.fences.values()):
            raise InvariantViolation(f"invariant 24: n{target} is fenced during the fence of another stuck node")
        self.stuck_fences.append((self.now, fencer, target))
        self.harm(target, "stuck")

    def _was_alone(self, target, window):
        others = self.sharers(target)
        shared = {(n, fs) for n in others for fs in self.volumes_of(n) if fs in self.volumes_of(target)}
        links = {frozenset((a, b)) for a, fs in shared for b, other in shared if a != b and fs == other}
        no_disk = any(all((target, fs) in lost for lost, _ in window) for _, fs in shared)
        no_network = len(others) > 1 and all(frozenset((target, n)) in cuts for n in others for _, cuts in window)
        # A node that has been fenced may keep its mount, but the others no longer share the volume with it.
        in_use = {(n, fs) for n, fs in shared if self.life(n) not in self.falsely_fenced}
        theirs = [lost & in_use | cuts & links for lost, cuts in window]
        lasting = any(set.intersection(*theirs[at : at + UNNOTICED]) for at in range(len(theirs) - UNNOTICED + 1))
        return (no_disk or no_network) and not lasting
