"""Decides which observations of the kernel are problems. Pure.

Nothing here looks at locks or at processes that wait for them, so a lock that is merely held for long is no problem.
A problem is something that keeps the holder from ever giving it back, or the request from being answered.
"""

import os
from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping
from dataclasses import field, replace
from enum import Enum
from typing import Final

from ocfs2_controld.plugins.health.recoveries import ClusterView, RecoveryTracker, breaks_network
from ocfs2_controld.plugins.health.sample import MIN_RETRANSMITS, Filesystem, ReplayFailure, Sample
from protocol.frozen import EMPTY, frozen
from protocol.health import BEHIND_A_CUT, OF_GFS2, WORKING, Kind, Problem, Trait, has_trait

STALL_SECONDS: Final = 8.0
READ_SECONDS: Final = 6.0
"""For how long a test read, or with STALL_SECONDS anything else, must make no progress to count as stalled.

With the probes' intervals, status then says so within 15 s.
"""
ERROR_SECONDS: Final = 3.0
"""For how long a disk must fail reads. A single error may be a path failover or a unit attention."""
MAX_STEP: Final = 3.0
"""The most that the time between two judgements counts for. After a longer gap this machine itself was paused or
starved, and whatever we wait for has had no chance either."""
LAST_STEP_SECONDS: Final = 1.5
"""For how long the last step of a recovery must have run. Without many cached locks it takes milliseconds."""
RETRY_SECONDS: Final = 60.0
"""The time without a further error after which a failed replay counts as done.

OCFS2 repeats a failed replay at once, and may not log its success.
"""
READ_ONLY_SECONDS: Final = 8.0
"""For how long a read-only GFS2 must keep finding a dirty journal. A member that writes would have taken it by then."""
REPLAY_SECONDS: Final = 300.0
"""The time after which a replay counts as stuck.

GFS2 does not repeat a replay that has failed, and keeps its locks blocked.
"""
READING_REPLAY_SECONDS: Final = 3600.0
"""The same while the disk is being read. The reads may be those of other work, so they cannot count for ever."""
MOUNT_SECONDS: Final = 60.0
"""For how long a mount or an unmount may hold its lockspace without any I/O on its disk."""
LONG_REPLAY_SECONDS: Final = MOUNT_SECONDS / 2
"""The time after which a node reports its replay. The others have to know of it before they blame their own mounts."""
PROBE_SECTORS: Final = 16
"""The most that our test reads add to a disk's counter between two samples."""
FREEZE_SECONDS: Final = 60.0
"""For how long a snapshot may keep GFS2 frozen."""
_ALONE: Final = ClusterView()


class Reach(Enum):
    """The result of probing a peer's DLM port."""

    OPEN = "open"
    BLOCKED = "blocked"
    """The port accepts nothing, although corosync reaches the node."""
    SILENT = "silent"
    """The port does not answer, and corosync delivers no messages either. The node has probably failed."""
    UNDECIDED = "undecided"
    """The port was open, but the probe that is running has no answer yet."""


@frozen
class PortProbe:
    """The last probe of a peer's port, and the error if this node could not even send it."""

    reach: Reach
    error: str = ""


@frozen
class DiskProbe:
    """The state of the test reads of one device.

    Attributes:
        pending: the thread id of the read that has not returned; 0 if there is none.
        error: why the last read that returned has failed; empty if it succeeded.
        succeeded: how many have.
        failed: how many have not.
    """

    pending: int = 0
    error: str = ""
    succeeded: int = field(default=0, compare=False)
    failed: int = field(default=0, compare=False)


@frozen
class Observation:
    """A sample with the problems that were found in it, for plugins/stuck.

    Attributes:
        at: by the controller's clock.
        reached: the peers whose port a fresh probe has found open.
    """

    at: float
    sample: Sample
    probes: Mapping[str, DiskProbe]
    reached: frozenset[int]
    problems: tuple[Problem, ...]


@frozen
class Lockspace:
    """What the controller knows of a lockspace on this node.

    Attributes:
        start: identifies the START under which it runs; None while the controller has it stopped.
        failed: the members that have failed, until their recovery has started.
        held: the controller keeps the kernel stopped, whatever `start` says.
    """

    peers: frozenset[int] = frozenset()
    start: Hashable = None
    failed: frozenset[int] = frozenset()
    held: bool = False


@frozen
class _Suspicion:
    """An observation that becomes a problem if it lasts for `after` seconds, without a change of `progress`.

    The problem's `seconds` say for how long it had lasted before this daemon could observe it.
    """

    problem: Problem
    after: float = 0.0
    progress: Hashable = None


@frozen
class _ReplayErrors:
    """The last error of a series of failed replays, and when the first and the last were seen."""

    failure: ReplayFailure
    first: float
    last: float


class ProblemFinder:
    """Turns observations into problems once they have lasted long enough."""

    def __init__(self) -> None:
        self._lasted: dict[Hashable, float] = {}
        self._judged = 0.0
        self._replay_errors: dict[str, _ReplayErrors] = {}
        self._refused_replays: dict[str, tuple[int, float | None]] = {}  # the count, and when it last rose
        self._recoveries = RecoveryTracker()
        self._reads: dict[str, tuple[int, float | None]] = {}  # the sectors, and when the filesystem last read some

    def judge(
        self,
        now: float,
        lockspaces: Mapping[str, Lockspace],
        sample: Sample,
        disks: Mapping[str, DiskProbe] = EMPTY,
        ports: Mapping[int, PortProbe] = EMPTY,
        *,
        returned: frozenset[int] = frozenset(),
        view: ClusterView = _ALONE,
    ) -> tuple[Problem, ...]:
        """Return the problems of this node. Call this at least every MAX_STEP seconds.

        Args:
            returned: the peers that have just come back from a cut (cuts.py).
            view: what the controller and the other nodes know of the recoveries.
        """
        step, self._judged = min(now - self._judged, MAX_STEP), now
        before, self._lasted = self._lasted, {}
        found: dict[Hashable, Problem] = {}
        started = {name: space.peers for name, space in lockspaces.items() if space.start is not None}
        self._recoveries.update(step, started, sample, view)
        self._follow_reads(now, started, sample)
        suspicions = (*_of_filesystems(sample, disks), *_of_network(lockspaces, sample, ports))
        suspicions += (*_of_recovery(lockspaces, sample), *self._of_last_steps(sample))
        suspicions += (*self._of_replays(now, lockspaces, sample), *self._of_mounts(started, sample))
        suspicions += (*self._of_long_replays(now, sample),)
        for each in suspicions:
            if self._waits_for_recovery(each.problem, sample, view):
                continue
            # Recovery may ask one node after another, and is stuck all the same.
            subject = each.problem.lockspaces if each.problem.kind is Kind.RECOVERY_STUCK else each.problem.subject
            key = (each.problem.kind, subject, each.progress)
            lasted = self._lasted[key] = before[key] + step if key in before else 0.0
            shown = _after_a_cut(each, lockspaces, sample, returned) or each
            if lasted >= shown.after and not _is_explained(each.problem, found.values()):
                problem = replace(shown.problem, seconds=shown.problem.seconds + lasted)
                if problem.kind is Kind.RECOVERY_STUCK:
                    problem = self._unfinished_recovery(problem, lockspaces, sample, (*found.values(), *view.remote))
                found.setdefault(problem.subject, problem)
        return tuple(found.values())

    def _of_last_steps(self, sample: Sample) -> Iterator[_Suspicion]:
        """Yield a suspicion for each recovery in its last step. That goes on even if the controller wants a STOP."""
        for name in sorted(self._recoveries.in_last_step):
            is_gfs2 = name in sample.filesystems and sample.filesystems[name].gfs2
            earlier = sample.recoveries[name].last_step_before
            problem = Problem(Kind.RECOVERY_LAST_STEP, (name,), detail=OF_GFS2 if is_gfs2 else "", seconds=earlier)
            yield _Suspicion(problem, 0.0 if earlier else LAST_STEP_SECONDS)

    def _waits_for_recovery(self, problem: Problem, sample: Sample, view: ClusterView) -> bool:
        """Whether this is a replay or a mount that waits for lock recovery, or a mount that waits for a replay."""
        name = problem.lockspaces[0]
        if not has_trait(problem.kind, Trait.BEHIND_RECOVERY):
            return False
        if name in self._recoveries.in_last_step or view.reports(name, Kind.RECOVERY_LAST_STEP):
            return True
        if problem.kind is Kind.MOUNT_STUCK:
            replays_here = name in sample.filesystems and sample.filesystems[name].recovering
            if replays_here or any(view.reports(name, kind) for kind in Kind if has_trait(kind, Trait.REPLAYING)):
                return True
        return name in sample.recoveries and not sample.recoveries[name].done

    def _follow_reads(self, now: float, started: Iterable[str], sample: Sample) -> None:
        """Note when each volume that is out of service, or is being recovered, has last read from its disk."""
        before, self._reads = self._reads, {}
        recovering = {name for name, it in sample.filesystems.items() if it.recovering or it.blocked}
        for name in recovering.union(sample.changing).intersection(started):
            sectors = sum(disk.sectors_read for disk in sample.disks_of(name))
            earlier, last_read = before.get(name, (0, None))
            self._reads[name] = sectors, now if earlier and sectors - earlier > PROBE_SECTORS else last_read

    def _is_reading(self, now: float, name: str) -> bool:
        last_read = self._reads[name][1]
        return last_read is not None and now - last_read < LONG_REPLAY_SECONDS / 2

    def _of_mounts(self, started: Collection[str], sample: Sample) -> Iterator[_Suspicion]:
        """Suspect each mount or unmount that is under way of being stuck.

        Stopped lockspaces are left out, because the state machine gives the reason for their wait.
        """
        for name in sorted(sample.changing):
            if name in started:
                progress = sum(disk.writes_done for disk in sample.disks_of(name)), self._reads[name][1]
                yield _Suspicion(Problem(Kind.MOUNT_STUCK, (name,)), MOUNT_SECONDS, progress)

    def _of_long_replays(self, now: float, sample: Sample) -> Iterator[_Suspicion]:
        """Yield a suspicion for each volume that this node is cleaning up after a failure.

        Only OCFS2 logs a replay for another node. Otherwise the sign is that a volume which is out of service, or
        blocked, goes on reading: a mount replays journals, and an unmount deletes orphans.
        """
        for name in sorted(self._reads):
            if sample.filesystems.get(name, Filesystem("")).recovering or self._is_reading(now, name):
                yield _Suspicion(Problem(Kind.REPLAY_RUNNING, (name,)), LONG_REPLAY_SECONDS)

    def _unfinished_recovery(
        self, stuck: Problem, lockspaces: Mapping[str, Lockspace], sample: Sample, others: Iterable[Problem]
    ) -> Problem:
        """Return the problem to report for a recovery that takes long. It is stuck only if something shows that."""
        name = stuck.lockspaces[0]
        addresses = [sample.endpoints.addresses.get(peer, "") for peer in lockspaces[name].peers]
        loses_packets = any(sample.retransmits.get(address, 0) >= MIN_RETRANSMITS for address in addresses)
        if loses_packets or any(breaks_network(other, name) for other in others):
            return replace(stuck, detail=BEHIND_A_CUT)
        if self._recoveries.is_stuck(name):
            return stuck
        detail = WORKING if self._recoveries.is_working(name) else ""
        return replace(stuck, kind=Kind.RECOVERY_RUNNING, peer=0, detail=detail)

    def _of_replays(self, now: float, lockspaces: Mapping[str, Lockspace], sample: Sample) -> Iterator[_Suspicion]:
        """Yield a suspicion for each replay that is running, or that keeps failing.

        Errors in a single burst, as during a path failover, are no problem.
        """
        before, self._replay_errors = self._replay_errors, {}
        read_only = set(self._refusing_replays(now, sample))
        for name, filesystem in sample.filesystems.items():
            disk = sample.disks.get(filesystem.device)
            base = Problem(Kind.REPLAY_STUCK, (name,), place=disk.title if disk else f"device {filesystem.device}")
            if name in read_only:
                yield _Suspicion(replace(base, kind=Kind.REPLAY_READ_ONLY), READ_ONLY_SECONDS)
                continue
            if failure := filesystem.replay_failure:
                errors = before.get(name) or _ReplayErrors(failure, now, now)
                if errors.failure != failure:
                    errors = _ReplayErrors(failure, errors.first if now - errors.last < REPLAY_SECONDS else now, now)
                self._replay_errors[name] = errors
                retrying = filesystem.recovering or now - errors.last < RETRY_SECONDS
                if retrying and errors.last - errors.first >= ERROR_SECONDS:
                    detail = os.strerror(failure.errno)
                    yield _Suspicion(replace(base, kind=Kind.REPLAY_FAILED, peer=failure.node, detail=detail))
                    continue
            start = lockspaces[name].start if name in lockspaces else None
            if start is not None and (filesystem.recovering or filesystem.blocked) and not filesystem.withdrawn:
                limit = READING_REPLAY_SECONDS if self._is_reading(now, name) else REPLAY_SECONDS
                yield _Suspicion(base, limit, (start, filesystem.recovering))

    def _refusing_replays(self, now: float, sample: Sample) -> Iterator[str]:
        """The blocked GFS2 volumes that have just left a dirty journal again, because they only read."""
        before, self._refused_replays = self._refused_replays, {}
        for name, filesystem in sample.filesystems.items():
            count, rose = before.get(name, (filesystem.refused_replays, None))
            rose = now if filesystem.refused_replays > count else rose
            self._refused_replays[name] = filesystem.refused_replays, rose
            if filesystem.blocked and rose is not None and now - rose < READ_ONLY_SECONDS / 2:
                yield name


def _of_filesystems(sample: Sample, probes: Mapping[str, DiskProbe]) -> Iterator[_Suspicion]:
    for name, filesystem in sample.filesystems.items():
        disk, probe = sample.disks.get(filesystem.device), probes.get(filesystem.device, DiskProbe())
        base = Problem(Kind.DISK_FAILED, (name,), place=disk.title if disk else f"device {filesystem.device}")
        if disk is None or probe.error:
            yield _Suspicion(replace(base, detail=probe.error if disk else "it has been removed"), ERROR_SECONDS)
        elif probe.pending in sample.waiting:
            yield _Suspicion(replace(base, kind=Kind.DISK_STALLED, detail="read"), READ_SECONDS, probe.pending)
        if disk and disk.writes_pending:
            stalled = replace(base, kind=Kind.DISK_STALLED, detail="write")
            yield _Suspicion(stalled, STALL_SECONDS, ("write", disk.writes_done))
        if filesystem.frozen_here:
            yield _Suspicion(replace(base, kind=Kind.LEFT_FROZEN), FREEZE_SECONDS)
        if filesystem.skipped_journal:
            yield _Suspicion(replace(base, kind=Kind.JOURNAL_SKIPPED))
        if filesystem.withdrawn:
            yield _Suspicion(replace(base, kind=Kind.WITHDRAWN))
        elif filesystem.error:
            yield _Suspicion(replace(base, kind=Kind.FILESYSTEM_ERROR))
        elif filesystem.device in sample.aborted and not filesystem.gfs2:
            yield _Suspicion(replace(base, kind=Kind.JOURNAL_ABORTED))


def running_peers(lockspaces: Mapping[str, Lockspace]) -> dict[int, tuple[str, ...]]:
    """The nodes that the DLM has to reach now, each with the lockspaces that need it."""
    found: defaultdict[int, list[str]] = defaultdict(list)
    for name, space in sorted(lockspaces.items()):
        for peer in space.peers if space.start is not None else ():
            found[peer].append(name)
    return {peer: tuple(names) for peer, names in found.items()}


def _of_network(
    lockspaces: Mapping[str, Lockspace], sample: Sample, probes: Mapping[int, PortProbe]
) -> Iterator[_Suspicion]:
    for peer, names in running_peers(lockspaces).items():
        address, probe = sample.endpoints.addresses.get(peer, ""), probes.get(peer, PortProbe(Reach.OPEN))
        base = Problem(Kind.PORT_BLOCKED, names, peer, address, sample.endpoints.port, probe.error)
        if probe.reach is Reach.BLOCKED:
            yield _Suspicion(replace(base, idle=address in (sample.flowing or ()) and not probe.error))
        elif probe.reach is Reach.SILENT:
            yield _Suspicion(replace(base, kind=Kind.NODE_SILENT))
        elif probe.reach is Reach.OPEN and (count := sample.retransmits.get(address)):
            after = STALL_SECONDS if count >= MIN_RETRANSMITS else float("inf")
            yield _Suspicion(replace(base, kind=Kind.CONNECTION_DEAD), after)


def _of_recovery(lockspaces: Mapping[str, Lockspace], sample: Sample) -> Iterator[_Suspicion]:
    for name, recovery in sample.recoveries.items():
        space = lockspaces.get(name)
        if space and space.held and not recovery.done:
            yield _Suspicion(Problem(Kind.SLOT_LOST, (name,)))
        elif space and space.start is not None and not recovery.done:
            peer = recovery.asked if recovery.asked in space.peers else 0
            yield _Suspicion(Problem(Kind.RECOVERY_STUCK, (name,), peer), STALL_SECONDS, space.start)


def _after_a_cut(
    suspicion: _Suspicion, lockspaces: Mapping[str, Lockspace], sample: Sample, returned: frozenset[int]
) -> _Suspicion | None:
    """Return what to report in place of a suspicion that the last cut of the network explains; None if it does not.

    Recovery waits for every member, so it does not matter which one the kernel has asked last. I/O has been waiting
    since the cut began, so status must not say OK in between: a connection that has backed off is reported at once.
    """
    problem = suspicion.problem
    if problem.kind is Kind.CONNECTION_DEAD:
        peers = returned & {problem.peer}
    elif has_trait(problem.kind, Trait.BEHIND_RECONNECT):
        peers = returned & lockspaces[problem.lockspaces[0]].peers
    else:
        return None
    if not peers:
        return None
    peer, endpoints = problem.peer if problem.peer in peers else min(peers), sample.endpoints
    names = running_peers(lockspaces)[peer]
    address = endpoints.addresses.get(peer, "")
    after = 0.0 if sample.retransmits.get(address, 0) >= MIN_RETRANSMITS else suspicion.after
    return _Suspicion(Problem(Kind.RECONNECTING, names, peer, address, endpoints.port), after)


def _is_explained(problem: Problem, others: Iterable[Problem]) -> bool:
    """Whether this is a stuck mount or a long replay whose volume has another problem, which says better why."""
    if problem.kind not in {Kind.REPLAY_RUNNING, Kind.MOUNT_STUCK}:
        return False
    for other in others:
        if other.idle or problem.lockspaces[0] not in other.lockspaces:
            continue
        explains_replay = has_trait(other.kind, Trait.REPLAYING) or has_trait(other.kind, Trait.DISK)
        if problem.kind is Kind.MOUNT_STUCK or explains_replay:
            return True
    return False
