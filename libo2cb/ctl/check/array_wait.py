"""Checks whether I/O to the mounted volumes outlasts a restart of the array, and what its write cache means."""

import math
import shlex
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.config import Config
from libo2cb.config.scope import why_unused
from libo2cb.drivers import traits
from libo2cb.engine.kinds import engine_kind
from libo2cb.fence import shared_disk
from libo2cb.fence.method import USE_AGENTS
from libo2cb.fence.scsi import array, iscsi_wait, multipath, nvme, tgt
from libo2cb.fence.scsi.iscsi_wait import WAIT_SECONDS
from libo2cb.fence.scsi.topology import names_reservations, sets_keys
from libo2cb.fence.secret_file import DeviceError
from libo2cb.fence.stuck import OUTAGE_SECONDS, advised_seconds, fences_members, fibre_channel_seconds
from libo2cb.human import some
from libo2cb.kernel.disks import block
from libo2cb.kernel.disks.disk_names import stable_path
from libo2cb.status.check_line import CheckLine, failed, note
from libo2cb.volumes import cached_disks
from libo2cb.volumes.fstab import FstabLine, device_path
from libo2cb.volumes.write_cache import COST_OF_NO, YES_FLAG, volatile_cache
from protocol.array_outage import RESET_SECONDS

_UNMOUNT: Final = "unmount it on all nodes before you restart the array or its switch"
_SAFE_ARRAY: Final = 'use an array that keeps what it has acknowledged; see "Making an array safe" in docs/storage.md'


class _Limit(NamedTuple):
    """What a disk does while all its paths are down.

    Attributes:
        holds: the seconds for which I/O waits.
        outlasts: the longest outage after which that I/O still succeeds.
        cause: the setting or the transport that sets these limits.
        by_hand: how to make it wait longer; empty if nothing does.
        setup: scsi or nvme, if that `fence setup` can make it wait longer too.
    """

    holds: float
    outlasts: float
    cause: str
    by_hand: str = ""
    setup: str = ""


class _EarlyFailure(NamedTuple):
    """The parts of a note on I/O that fails before an array has restarted.

    Attributes:
        what: when and why it fails.
        longer_wait: how to make it wait longer; empty if nothing does.
        otherwise: what to do if it cannot wait longer.
    """

    what: str
    longer_wait: str = ""
    otherwise: str = _UNMOUNT


class _Volume(NamedTuple):
    """A volume, or a whole disk: a fence disk, or one of a shared volume group.

    Attributes:
        name: its mount point, or else its source.
        limits: how long each of its disks waits, as far as that is known.
        cached: its disks that are on an array and may lose their write cache.
        disks: all its whole disks.
        should_wait: whether a longer wait would help it.
        resets: the daemon protects it from the loss of that cache.
    """

    source: str
    name: str
    limits: tuple[_Limit, ...]
    cached: tuple[Path, ...]
    disks: tuple[Path, ...]
    should_wait: bool
    resets: bool

    @property
    def waits(self) -> bool:
        """Whether its I/O waits for a restart of the array."""
        return any(limit.holds >= OUTAGE_SECONDS for limit in self.limits)


def check_array_wait(
    config: Config, mounts: Iterable[FstabLine], entries: Iterable[FstabLine] = ()
) -> Iterator[CheckLine]:
    """Yield lines on I/O that would fail early, on volatile write caches, and on a wait without timeouts.stuck.

    Of the `entries` of fstab, only the write cache is judged.
    """
    look = partial(_look, config, cache(partial(multipath.queueing, config.fencing.timeout)))
    first_mounts: dict[str, FstabLine] = {}
    for mount in mounts:
        if mount.is_cluster_volume:
            first_mounts.setdefault(mount.source, mount)
    volumes = list(filter(None, (look(source, mount) for source, mount in first_mounts.items())))
    points = {volume.name for volume in volumes}
    unmounted = (entry for entry in entries if entry.is_cluster_volume and entry.mount_point not in points)
    expected = list(filter(None, (look(device_path(entry.source), entry) for entry in unmounted)))
    disks = list(filter(None, (look(name, None) for name in _whole_disks(config))))
    used: set[Path] = set()
    for volume in (*volumes, *expected):
        used.update(volume.cached)
    # A disk without a mount can hold the logical volumes of guests.
    raw = [disk for disk in disks if not used.issuperset(disk.cached)]
    protected: set[Path] = set()
    for volume in (*volumes, *expected, *raw):
        if volume.resets:
            protected.update(volume.cached)

    for volume in (*volumes, *raw):
        if (volume.resets or not volume.cached) and (failure := _early_failure(config, volume)):
            do = failure.longer_wait or failure.otherwise
            if failure.longer_wait and _exposed_neighbours(config, volume, protected):
                do = f"{_UNMOUNT}. A longer wait would also hold for a disk of its target that has a volatile cache"
            yield note("volumes", failure.what, do)
    yield from _check_caches(config, [*volumes, *expected, *raw], disks)
    yield from _check_neighbours(config, [*volumes, *raw], protected)
    if late := cached_disks.late_detection(sorted(protected)):
        why, do = late
        yield failed("volumes", why, f"turn that cache off; or, {do}")

    waiting = [volume for volume in volumes if volume.waits]
    if waiting and _lacks_stuck(config):
        what = f"I/O to {some([volume.name for volume in waiting])} waits for lost paths, but timeouts.stuck is not set"
        do = _stuck(config, [volume.source for volume in waiting])
        yield note("fencing", f"{what}: a node that alone loses its paths hangs the others", do)


def _whole_disks(config: Config) -> list[str]:
    """Return the names of the fence disks, and of the other disks with a cache under shared volume groups."""
    names = list(cached_disks.fence_disks(config.fencing))
    named = set(map(block.in_sysfs, names))
    for disk in cached_disks.of_shared_groups():
        if disk not in named:
            names.append(stable_path(block.device_node(disk.name)))
    return names


def _exposed_neighbours(config: Config, volume: _Volume, protected: set[Path]) -> list[Path]:
    if config.fencing.cache_survives:
        return []
    neighbours = []
    for disk in volume.disks:
        neighbours += cached_disks.unprotected_neighbours(disk, protected)
    return neighbours


def _check_neighbours(config: Config, volumes: list[_Volume], protected: set[Path]) -> Iterator[CheckLine]:
    """Name a disk with a cache that has joined a target for which I/O waits. The setups would not have begun that."""
    titles: set[str] = set()
    for volume in volumes:
        if volume.waits:
            titles.update(map(block.title, _exposed_neighbours(config, volume, protected)))
    if titles:
        what = (
            f"{some(sorted(titles))}: the disk reports a volatile write cache, and waits for the array with the other"
            " disks of its target. But no node resets itself for it, so a crash of the array can go unnoticed there"
        )
        yield note("volumes", what, "unless it is meant for the cluster, serve it from another target")


def _look(
    config: Config, queueing: Callable[[], multipath.Queueing], source: str, entry: FstabLine | None
) -> _Volume | None:
    """Describe a volume, or without `entry` a whole disk. None if its device is missing."""
    device = block.in_sysfs(source)
    if device is None:
        return None
    units = multipath.units(device)
    limits = tuple(filter(None, (_limit(unit, queueing) for unit in units)))
    is_safe = config.fencing.cache_survives or (entry is not None and entry.is_read_only)
    cached = () if is_safe else tuple(unit for unit in units if array.is_on_array(unit) and volatile_cache(unit))
    # A mirror or DRBD outlasts the loss of one array only if I/O to that array fails.
    should_wait = bool(limits) and not shared_disk.divergence(device) and not shared_disk.is_below_mirror(device)
    is_classic = entry is not None and entry.fstype == "ocfs2" and engine_kind(config.engine.kind).classic_volumes
    waited_for = cached_disks.cached_array_disks(device) if cached else []
    resets = traits(config.kernel.driver).lockspaces and not is_classic and bool(waited_for)
    if resets:
        limits += tuple(filter(None, map(_of_iscsi_paths, filter(block.is_multipath, waited_for))))
    name = entry.mount_point if entry else source
    return _Volume(source, name, limits, cached, tuple(units), should_wait, resets)


def _check_caches(config: Config, volumes: list[_Volume], disks: list[_Volume]) -> Iterator[CheckLine]:
    """Yield one line for all that the daemon can protect from a volatile cache, and one for the rest."""
    cached = [volume for volume in volumes if volume.cached]
    if protected := [it for it in cached if it.resets]:
        what = f"{some([it.name for it in protected])}: the disk reports a volatile write cache, so {COST_OF_NO}"
        yes = _how_to_say_yes(config, protected[0], disks)
        yield note("volumes", what, f"{_SAFE_ARRAY}. Only if this cache survives a crash, on every node: {yes}")
    if others := [it.name for it in cached if not it.resets]:
        what = f"{some(others)}: the disk reports a volatile write cache, so a crash of the array can damage the volume"
        yield note("volumes", what, f"unless that cache survives a crash, {_SAFE_ARRAY}")


def _fence_disk_of(config: Config, volume: _Volume, disks: list[_Volume]) -> _Volume | None:
    """Return the first of these disks that is a fence disk, and holds a cached part of the volume."""
    fence_disks = set(cached_disks.fence_disks(config.fencing))
    for disk in disks:
        if disk.source in fence_disks and not set(disk.cached).isdisjoint(volume.cached):
            return disk
    return None


def _how_to_say_yes(config: Config, volume: _Volume, disks: list[_Volume]) -> str:
    """A fence setup is preferred, because it also turns the wait on."""
    disk = _fence_disk_of(config, volume, disks)
    has_given_keys = any(map(sets_keys, filter(names_reservations, config.fencing.device)))
    if disk and not has_given_keys and not tgt.serves(disk.source):
        words = ["fence", "setup", "nvme" if nvme.is_namespace(disk.source) else "scsi", YES_FLAG, disk.source]
    elif volume not in disks:
        words = ["setup", "volume", YES_FLAG, stable_path(volume.source), volume.name]
    else:
        return "set cache_survives = true in [fencing] of controld.toml"
    return shlex.join(("ocfs2_ctl", *words))


def _early_failure(config: Config, volume: _Volume) -> _EarlyFailure | None:
    """Return why I/O to a volume would not outlast a restart of the array; None if it would, or should not."""
    if not volume.should_wait:
        return None
    source = volume.source
    limit = min(volume.limits, key=lambda limit: limit.outlasts)
    reservations = list(filter(names_reservations, config.fencing.device))
    if limit.outlasts >= OUTAGE_SECONDS:
        return None
    time = f"{limit.outlasts:g} s" if limit.outlasts else "a few seconds"
    what = f"I/O to {volume.name} fails if the array is away for {time} ({limit.cause}), which can crash this node"
    if volume.resets and limit.outlasts >= RESET_SECONDS:
        what = f"I/O to {volume.name} waits only {time} ({limit.cause}), so a slow array can reset this node"
    if watchdog := _watchdog(config):
        what += f". A longer wait does not help: {watchdog} resets a node that loses its disk"
        return _EarlyFailure(what, otherwise="")
    is_for_the_setup = not any(map(sets_keys, reservations)) if reservations else config.fencing.mode == "manual"
    if limit.setup and is_for_the_setup and not tgt.serves(source):
        do = f"on every node: ocfs2_ctl fence setup {limit.setup} {shlex.quote(stable_path(source))}"
        if limit.setup == "scsi":
            do += "; it keeps a value that you have set for this disk, so remove that first"
        return _EarlyFailure(what, do)
    if limit.by_hand and _lacks_stuck(config):
        return _EarlyFailure(what, f"{_stuck(config, [source])}; after that, {limit.by_hand}")
    return _EarlyFailure(what, limit.by_hand)


def _watchdog(config: Config) -> str:
    """Return what resets a node that loses a disk, however long I/O waits; empty if nothing does."""
    if traits(config.kernel.driver).disk_heartbeat or engine_kind(config.engine.kind).classic_volumes:
        return "O2CB's heartbeat"
    return "sbd" if any(table.is_sbd for table in config.fencing.device) else ""


def _lacks_stuck(config: Config) -> bool:
    return config.timeouts.stuck is None and not why_unused(config, "timeouts.stuck")


def _stuck(config: Config, sources: Iterable[str]) -> str:
    do = f"set timeouts.stuck to {advised_seconds(sources)} on all nodes, then: ocfs2_ctl replace"
    if fences_members(config.fencing):
        return do
    return f"{USE_AGENTS if config.engine.volume else 'set up a fence device'}, and {do}"


def _limit(unit: Path, queueing: Callable[[], multipath.Queueing]) -> _Limit | None:
    """Return how long I/O to a disk waits for the array; None if this node cannot tell, as with a virtual disk."""
    if multipath.wwid(unit):
        with suppress(DeviceError):
            return _of_multipath(unit, queueing())
        return None
    if session := iscsi_wait.session_of(unit):
        return _of_iscsi(unit, session)
    if (seconds := fibre_channel_seconds(unit)) is not None:
        return _Limit(seconds, seconds, "Fibre Channel without multipath")
    return _of_nvme(nvme.fabric_controllers(block.device_node(unit.name)))


def _of_multipath(unit: Path, queueing: multipath.Queueing) -> _Limit | None:
    wwid = multipath.wwid(unit)
    if (seconds := queueing.seconds.get(wwid)) is None:
        return None
    setting = f"no_path_retry {queueing.retries_for(WAIT_SECONDS)}"
    do = f"set {setting} for the wwid {wwid} in /etc/multipath.conf, and run: multipathd reconfigure"
    return _Limit(seconds, seconds, "multipath's no_path_retry", do, "" if nvme.lies_on_namespace(unit) else "scsi")


def _of_iscsi(disk: Path, session: Path) -> _Limit:
    holds = _seconds(session, "recovery_tmo")
    outlasts = min(holds, iscsi_wait.COMMAND_ATTEMPTS * _seconds(disk, "device/timeout"))
    if iscsi_wait.carries_multipath(session):
        do = 'follow "From one path to multipath" in recipes.md for this disk too'
        return _Limit(holds, outlasts, "its iSCSI session also carries a path of multipath", do)
    cause = "iSCSI's replacement_timeout" if outlasts == holds else "the time-out of the disk's commands"
    return _Limit(holds, outlasts, cause, _add_to_the_list(disk), "scsi")


def _of_iscsi_paths(unit: Path) -> _Limit | None:
    """Return after how long a stall the kernel drops the paths of a multipath device; None if that is late enough."""
    seconds = math.inf
    for file in iscsi_wait.path_timeouts(unit):
        seconds = min(seconds, _seconds(file.parent, file.name))
    if seconds >= iscsi_wait.PATH_COMMAND_SECONDS:
        return None
    return _Limit(2 * seconds, 2 * seconds, "the time-out of its paths' commands", _add_to_the_list(unit), "scsi")


def _add_to_the_list(disk: Path) -> str:
    name = shlex.quote(stable_path(block.device_node(disk.name)))
    return f"run: echo {name} >>{iscsi_wait.LIST}; udevadm trigger --settle {name}"


def _of_nvme(controllers: Iterable[Path]) -> _Limit | None:
    times = [
        min(_seconds(controller, "ctrl_loss_tmo"), _seconds(controller, "fast_io_fail_tmo"))
        for controller in controllers
    ]
    do = "connect with --ctrl-loss-tmo=-1 and without --fast_io_fail_tmo from the next boot on"
    return _Limit(max(times), max(times), "the time-outs of its NVMe controllers", do, "nvme") if times else None


def _seconds(directory: Path, name: str) -> float:
    """Read a time-out from sysfs. One that is turned off counts as infinite."""
    text = block.attribute(directory, name)
    return int(text) if text.isdecimal() else math.inf
