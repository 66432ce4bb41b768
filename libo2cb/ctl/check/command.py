"""`ocfs2_ctl check`, which usage/check.py describes."""

import argparse
import asyncio
import os
import socket
from collections.abc import Iterator, Sequence
from dataclasses import replace

from libo2cb.choose import in_sandbox
from libo2cb.command import common
from libo2cb.config import Config, ConfigError, find_config
from libo2cb.config.scope import unused_keys
from libo2cb.ctl.check import barriers, cluster, direct_writes, errors_panic, fencing, o2cb, volumes
from libo2cb.ctl.check.array_wait import check_array_wait
from libo2cb.ctl.check.boot_login import check_boot_login
from libo2cb.ctl.check.corosync import check_corosync
from libo2cb.ctl.check.detour import check_detour
from libo2cb.ctl.check.dirty_limit import check_dirty_limit
from libo2cb.ctl.check.disk_names import check_disk_names
from libo2cb.ctl.check.drbd import check_drbd
from libo2cb.ctl.check.entries import check_nofail
from libo2cb.ctl.check.fence_disks import check_fence_disks
from libo2cb.ctl.check.images import check_images
from libo2cb.ctl.check.kernel import check_kernel
from libo2cb.ctl.check.keys import check_keys
from libo2cb.ctl.check.layers import check_layers
from libo2cb.ctl.check.luks import check_luks
from libo2cb.ctl.check.mounts import check_mounts
from libo2cb.ctl.check.output import print_lines
from libo2cb.ctl.check.panic import check_panic
from libo2cb.ctl.check.paths import check_paths
from libo2cb.ctl.check.peers import check_peers
from libo2cb.ctl.check.proxmox import check_wrappers
from libo2cb.ctl.check.reconnect import check_reconnect
from libo2cb.ctl.check.safe_writes import check_safe_writes
from libo2cb.ctl.check.san_login import check_san_login
from libo2cb.ctl.check.stacks import check_other_stacks
from libo2cb.ctl.check.stuck import check_stuck, volume_devices
from libo2cb.ctl.check.validation import check_validated
from libo2cb.ctl.fence import test as fence_test
from libo2cb.ctl.inquiry import ask_engine
from libo2cb.ctl.setup import proxmox
from libo2cb.ctl.status.salvage import without_mistakes
from libo2cb.daemon import running_stack
from libo2cb.drivers import traits
from libo2cb.engine.advice import IS_DISKLESS
from libo2cb.engine.corosync.quorum_device import nodes_with_vote
from libo2cb.engine.kinds import engine_kind
from libo2cb.engine.port import EngineUp, Members
from libo2cb.errors import O2cbError
from libo2cb.fence.methods import is_testable
from libo2cb.kernel import safe_writes
from libo2cb.kernel.disks import silent_disks
from libo2cb.peer_check import answers_peer_check
from libo2cb.status.check_line import CheckLine, Grade, failed, note, passed, skipped
from libo2cb.status.facts import Facts
from libo2cb.volumes import table
from libo2cb.volumes.fstab import FstabLine
from libo2cb.volumes.safe_writes import node_volumes


def run(options: argparse.Namespace) -> int:
    """Run the checks."""
    return check(options.config, as_json=options.json)


def check(option: str | None, *, as_json: bool) -> int:
    """Check this node and return the exit code.

    Args:
        option: the value of --config.
        as_json: print one JSON object instead of lines.
    """
    return print_lines(lines(option), as_json=as_json)


def lines(option: str | None) -> Iterator[CheckLine]:
    """The results, as they become known. `option` is the value of --config."""
    try:
        config = common.configuration(option)
    except ConfigError as error:
        yield from (failed("config", mistake, f"edit {error.path}") for mistake in str(error).splitlines())
        left = without_mistakes(error)
        if left is None or any(problem.key.startswith("fencing") for problem in error.problems):
            yield skipped("config", "the other checks need a valid configuration")
            return
        config = left
    else:
        yield passed("config", f"{find_config(option)}: engine {config.engine.kind}, driver {config.kernel.driver}")
        yield from fencing.check_typed_options(find_config(option))
        yield from (note("config", f"{key} has no effect {why}", "remove it") for key, why in unused_keys(config))
    if conflict := running_stack.conflict(config):
        yield failed("stacks", f"{conflict.head()}: {conflict.why}", conflict.do)
    if in_sandbox(config):
        yield skipped("kernel", f"the directory {config.kernel.root} simulates it in a sandbox")
    elif os.geteuid() != 0:
        raise common.Failure("only root can ask corosync and read the disks: run the check as root")
    else:
        silent_disks.among(volumes.block_devices())  # before LVM reads them; the check of the volumes names them
        classic_volumes = engine_kind(config.engine.kind).classic_volumes
        yield from check_kernel(config.kernel, classic_volumes=classic_volumes)
        others = check_other_stacks(config.kernel.driver, classic_volumes=classic_volumes)
        yield from others
        if not others and not conflict:
            yield passed("stacks", "no other cluster stack conflicts with this one")
    if config.engine.kind == "corosync" and os.geteuid() == 0:
        yield from check_corosync()
    yield from _check_cluster(config)


def _check_cluster(config: Config) -> Iterator[CheckLine]:
    """Check the membership, the daemons, fencing and the volumes, in that order."""
    answer = asyncio.run(ask_engine(config))
    facts = _facts(config)
    device_votes = False
    if isinstance(answer, CheckLine):
        engine, membership = None, None
        yield answer
        yield skipped("peers", f"names, quorum and ports cannot be checked without {_engine_name(config)}")
    else:
        membership = answer
        engine, members = membership
        yield from cluster.check_nodelist(config, engine)
        yield cluster.check_quorum(config, engine, members, facts)
        if engine_kind(config.engine.kind).real_machines:
            if engine.votes.device:
                device_line = cluster.check_quorum_device(engine, members, nodes_with_vote())
                yield device_line
                device_votes = device_line.grade is Grade.FINE
            yield from asyncio.run(check_peers(config, engine, members.members, facts.nodes))
    is_quorate = membership is not None and membership[1].quorate
    yield from cluster.check_daemons(facts, engine_told=not is_quorate)

    names = {node.number: node.name for node in engine.nodes} if engine else {}
    local = names.get(engine.local if engine else 0) or socket.gethostname()
    if traits(config.kernel.driver).disk_heartbeat:
        yield passed("fencing", "with disk heartbeat a node that is cut off resets itself")
    elif config.node.diskless:
        yield passed("fencing", f"{IS_DISKLESS}: it joins no lockspace, and fences nobody")
    elif o2cb.has_reservations(config):
        yield failed("fencing", o2cb.NO_RESERVATIONS, o2cb.RELEASE_THE_DISKS)
    else:
        yield from _check_fencing(config, membership, local, device_votes=device_votes)
    yield from check_detour(config, facts.o2cb)
    yield from check_stuck(config)
    on_proxmox = not in_sandbox(config) and proxmox.is_installed()
    yield from check_reconnect(config, facts.groups, two_node=bool(engine and engine.two_node), on_proxmox=on_proxmox)
    if not in_sandbox(config):
        yield from check_paths(config.fencing, local)
    yield from _check_volumes(config, engine, facts)


def _check_fencing(
    config: Config, membership: tuple[EngineUp, Members] | None, local: str, *, device_votes: bool
) -> Iterator[CheckLine]:
    """Check the fence method and its devices. `membership` is None if corosync or O2CB has not answered."""
    yield from fencing.check_kind(config.fencing)
    if not in_sandbox(config):
        yield from fencing.check_second_fencer(config.fencing)
    if is_testable(config.fencing):
        yield from fence_test.device_lines(config, membership)
    yield from fencing.check_reservations(config.fencing)
    yield from check_panic(config)
    yield from check_fence_disks(config.fencing, local, config.sockets.run)
    yield from check_keys(config.fencing, local, config.sockets.run)
    if membership is None:
        return
    engine, _ = membership
    if answers_peer_check(config):
        yield from check_validated(config, local, [node.name for node in engine.nodes])
    yield from fencing.check_partition(config.fencing, engine, device_votes=device_votes)
    if config.engine.kind == "corosync":
        yield from fencing.check_wait_for_all(config.fencing, engine)
        yield from fencing.check_expected_votes(engine)


def _engine_name(config: Config) -> str:
    return "O2CB and the control volume" if engine_kind(config.engine.kind).classic_volumes else "corosync"


def _facts(config: Config) -> Facts:
    """Ask the daemons for their reports. Their tests of the fence devices are dropped: the check makes its own."""
    facts = common.facts(config)
    if facts.ocfs2 is None:
        return facts
    untested = facts.ocfs2.fencing.model_copy(update={"tests": ()})
    return replace(facts, ocfs2=facts.ocfs2.model_copy(update={"fencing": untested}))


def _check_volumes(config: Config, engine: EngineUp | None, facts: Facts) -> Iterator[CheckLine]:
    try:
        mounted = [device for device, _ in common.mounted(config)]
    except (O2cbError, OSError, common.Failure) as error:
        yield skipped("volumes", str(error))
        return
    paths, entries, groups = list(mounted), [], []
    if not in_sandbox(config):
        try:
            entries = table.read_table()
        except ConfigError as error:
            yield failed("fstab", str(error), f"repair {error.path}")
        # A volume is shown by its first path, and udev's link for a UUID or label says less than a device's name.
        found = (*volumes.fstab_devices(entries), *volumes.block_devices())
        paths += sorted(found, key=lambda path: path.startswith(("/dev/disk/by-uuid/", "/dev/disk/by-label/")))
        groups = volumes.shared_volume_groups()
        yield from _check_mounted_volumes(config, entries)
    elif not mounted:
        yield skipped("volumes", "a sandbox has no disks to check, and nothing is mounted")
        return
    name, count = (engine.cluster, len(engine.nodes)) if engine else (config.cluster.name or "", 0)
    if config.node.diskless and not mounted:
        do = "remove its line or its mount unit; or remove that key, and run ocfs2_ctl replace"
        wanted = (entry.mount_point for entry in entries if entry.is_cluster_volume)
        yield from (failed("fstab", f"{point} is a cluster volume, but {IS_DISKLESS}", do) for point in wanted)
        return
    seen = asyncio.run(volumes.read_all(paths))
    volume_paths = [path for path, content in seen.items() if isinstance(content, volumes.Volume)]
    node_ids = [node.number for node in engine.nodes] if engine else []
    yield from volumes.check_volumes(
        seen,
        entries,
        mounted,
        driver=config.kernel.driver,
        cluster=name,
        nodes=count - len(facts.diskless),
        devices=volumes.identities(volume_paths),
        shared_groups=groups,
        classic_volumes=engine_kind(config.engine.kind).classic_volumes,
        largest_id=max(node_ids, default=0),
    )
    if not in_sandbox(config):
        yield from check_layers(seen, (*entries, *table.mounted().values()), count)
    yield from direct_writes.check_layouts(seen, name, protected=not in_sandbox(config) and safe_writes.works())
    if not in_sandbox(config):
        yield from check_mounts(entries, damage=bool(facts.ocfs2 and facts.ocfs2.damaged_volumes))


def _check_mounted_volumes(config: Config, entries: Sequence[FstabLine]) -> Iterator[CheckLine]:
    """Check the options, the paths and the users of the volumes that are mounted or in fstab."""
    mounts = table.mounted().values()
    yield from errors_panic.check_errors_panic(config.fencing, (*entries, *mounts))
    yield from check_array_wait(config, mounts, entries)
    yield from barriers.check_barriers(mounts, cache_survives=bool(config.fencing.cache_survives))
    if proxmox.is_installed():
        yield from check_nofail(entries)
        yield from check_wrappers()
    yield from check_disk_names(config.fencing, entries)
    yield from check_drbd((*entries, *mounts))
    yield from check_luks(entries)
    yield from check_boot_login(volume_devices())
    yield from check_san_login(volume_devices())
    if not config.node.diskless:
        yield from check_safe_writes(config, node_volumes(), mounts)
    protected = safe_writes.works()
    if not protected:
        yield from direct_writes.check_writers(mounts)
    yield from check_dirty_limit(config.kernel, mounts)
    yield from check_images(mounts, protected=protected)
    if config.engine.volume:
        yield o2cb.TESTED
        yield from o2cb.check_control_volume(entries, config.engine.volume)
