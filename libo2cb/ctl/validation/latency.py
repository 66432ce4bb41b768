"""Tests large packets on each path to this node's shared disks, and compares the time of a read with the time-outs."""

import asyncio
import mmap
import os
import random
import statistics
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from libo2cb.config import Config, ConfigError
from libo2cb.ctl.check.volumes import fstab_devices
from libo2cb.ctl.validation import portals
from libo2cb.fence import sbd
from libo2cb.fence.scsi.disk import agents_of, disks_of, named_disks
from libo2cb.fence.secret_file import DeviceError
from libo2cb.human import counted, listed
from libo2cb.kernel.disks import block, silent_disks
from libo2cb.status.check_line import CheckLine, failed, note, passed
from libo2cb.threads import in_thread
from libo2cb.volumes import table
from libo2cb.wording import os_error_text

READS: Final = 20
SLOW_SHARE: Final = 0.1
"""A read at rest that takes more of a time-out than this leaves too little for a loaded array."""
_BLOCK_BYTES: Final = 4096
_PATIENCE_SECONDS: Final = 20.0


async def measure_latency(config: Config, node: str) -> list[CheckLine]:
    """Read from each fence disk, and from each volume that is mounted or in fstab."""
    by_device = {block.in_sysfs(disk): disk for disk in _disks(config, node)}  # a volume may be a fence disk too
    disks = [disk for device, disk in by_device.items() if device]
    if not disks:
        return [note("latency", f"{node} has neither a fence disk nor a volume yet", "run this again when it has one")]
    # The paths of a disk go through different switch ports, and multipath may use only one.
    paths = {path: disk for disk in disks for path in block.live_paths(disk)}
    small = await in_thread(partial(silent_disks.try_reads, paths, _BLOCK_BYTES))
    large = await in_thread(partial(silent_disks.try_reads, [path for path in small if small[path]]))
    if lines := list(judge_paths(node, paths, small, large)):
        return lines  # a read that hangs holds up the other disks of its connection too
    lines = await portals.probe_portals(node, portals.connections(paths))
    limits, times = dict(_time_outs(config, node)), {}
    for disk in disks:
        try:
            async with asyncio.timeout(_PATIENCE_SECONDS):
                times[disk] = await in_thread(partial(_read, disk))
        except OSError as error:
            why = f"no answer within {_PATIENCE_SECONDS:g} s" if error.errno is None else os_error_text(error)
            lines.append(failed("latency", f"{node} cannot read {disk}: {why}", "repair its paths to that disk"))
    return [*lines, *([judge(node, times, limits)] if times else [])]


def judge_paths(
    node: str, paths: Mapping[str, str], small: Mapping[str, bool | None], large: Mapping[str, bool | None]
) -> Iterator[CheckLine]:
    """Fail for each path on which a read hangs, or only a small one works. A path on standby refuses even that.

    Args:
        paths: the disk of each.
        small: the results of `silent_disks.try_reads` with one block.
        large: likewise with several frames, for the paths that have passed.
    """
    for path, disk in paths.items():
        way = disk if path == disk else f"{disk} through {path}"
        do = portals.CHECK_MTU if _is_over_ip(path) else "repair that path"
        if path in large and not large[path]:
            size = silent_disks.LARGE_READ >> 10
            yield failed("latency", f"{node} can read {_BLOCK_BYTES >> 10} KiB from {way}, but not {size} KiB", do)
        elif path in small and small[path] is None:
            yield failed("latency", f"{node} cannot read {way}: no answer within {silent_disks.READ_SECONDS:g} s", do)


def _is_over_ip(path: str) -> bool:
    """Whether this is a disk of iSCSI or NVMe, for which an MTU can matter."""
    device = block.in_sysfs(path)
    return device is not None and any(part.startswith(("session", "nvme")) for part in device.parts)


def _disks(config: Config, node: str) -> Iterator[str]:
    """The paths of the fence disks and volumes. An error in listing them is left to `ocfs2_ctl check`."""
    fencing = config.fencing
    with suppress(DeviceError):
        yield from (disk.path for disk in disks_of(agents_of(fencing, node), fencing.timeout))
    yield from (disk for it in fencing.devices_of(node) if it.is_sbd for disk in named_disks(dict(it.options)))
    with suppress(ConfigError, OSError):
        entries = (*table.mounted().values(), *table.read_table())
        yield from fstab_devices(entry for entry in entries if entry.is_cluster_volume)


def _time_outs(config: Config, node: str) -> Iterator[tuple[str, float]]:
    yield "fencing.timeout", config.fencing.timeout
    if config.timeouts.stuck is not None:
        yield "timeouts.stuck", config.timeouts.stuck
    for options in (dict(it.options) for it in config.fencing.devices_of(node) if it.is_sbd):
        with suppress(DeviceError):
            program = sbd.Sbd(options.get("sbd_path") or sbd.PROGRAM, config.fencing.timeout)
            for disk in named_disks(options)[:1]:
                yield "sbd's watchdog", program.header(disk).watchdog


def _read(disk: str) -> list[float]:
    """Seconds for each of some reads at random places, past this node's cache."""
    times: list[float] = []
    descriptor = os.open(disk, os.O_RDONLY | os.O_DIRECT)
    try:
        blocks = max(1, os.lseek(descriptor, 0, os.SEEK_END) // _BLOCK_BYTES)
        with mmap.mmap(-1, _BLOCK_BYTES) as aligned:
            while len(times) < READS and sum(times) < _PATIENCE_SECONDS / 4:
                where, begun = random.randrange(blocks) * _BLOCK_BYTES, time.monotonic()  # noqa: S311 (no secret)
                os.preadv(descriptor, [aligned], where)
                times.append(time.monotonic() - begun)
    finally:
        os.close(descriptor)
    return times


def judge(node: str, times: Mapping[str, Sequence[float]], limits: Mapping[str, float]) -> CheckLine:
    """One line for all disks of a node. Pure."""
    disk = max(times, key=lambda it: max(times[it]))
    usual, longest = statistics.median(it for each in times.values() for it in each), max(times[disk])
    what = (
        f"{node} reads from {counted(len(times), 'disk')} in {usual * 1000:.1f} ms, at most {longest * 1000:.1f} ms;"
        f" the time-outs are {listed([f'{name} {seconds:g} s' for name, seconds in limits.items()])}"
    )
    shortest = min(limits, key=lambda it: limits[it])
    if longest <= SLOW_SHARE * limits[shortest]:
        return passed("latency", what)
    grade = failed if longest >= limits[shortest] else note
    return grade("latency", what, f"find out why {disk} is slow, or raise {shortest}")
