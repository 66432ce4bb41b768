"""`ocfs2_ctl fence drop`, which usage/fence_drop.py describes."""

import argparse
import shlex
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import Config, find_config
from libo2cb.ctl.check import o2cb
from libo2cb.ctl.parser import COMMAND
from libo2cb.ctl.setup import changes, conditions, drop, nvme, scsi
from libo2cb.ctl.setup.restart import with_restart
from libo2cb.ctl.setup.stuck import with_stuck
from libo2cb.drivers import traits
from libo2cb.engine.kinds import engine_kind
from libo2cb.fence.scsi import dropping, record
from libo2cb.fence.scsi.disk import Disk, agents_of, disks_of
from libo2cb.fence.scsi.nvme import is_namespace
from libo2cb.fence.scsi.rules import Cluster
from libo2cb.fence.secret_file import DeviceError
from libo2cb.human import clean, listed
from libo2cb.kernel.disks.disk_names import stable_path
from libo2cb.status.check_line import CheckLine
from libo2cb.volumes.retry import awaits_fence

RESTART_SECONDS: Final = 60.0
"""For the new daemon to exchange its disks with the others."""


def run(options: argparse.Namespace) -> int:
    """Take the disks out of controld.toml once the operator agrees, and clear reservations that no node needs."""
    conditions.require_root(options.config)
    try:
        return _drop(options, common.configuration(options.config), find_config(options.config))
    except DeviceError as trouble:
        raise Failure(f"{trouble}; {trouble.do}") from trouble


def _drop(options: argparse.Namespace, config: Config, path: Path) -> int:
    if traits(config.kernel.driver).disk_heartbeat:
        raise Failure("kernel.driver is classic, which fences by its own disk heartbeat, and has no fence disks")
    if engine_kind(config.engine.kind).classic_volumes and (options.replacement or not o2cb.has_reservations(config)):
        do = f"if a disk is reserved, {o2cb.RELEASE_THE_DISKS}"
        raise Failure(f"nothing was changed, because {o2cb.NO_RESERVATIONS}; {do}")
    local, cluster = _ready_cluster(config)
    disks = disks_of(agents_of(config.fencing, local), config.fencing.timeout)
    names = drop.configured_names(config.fencing, options.devices)
    dropped = {Path(name).resolve() for name in (*names, *options.devices)}
    kept = [disk for disk in disks if Path(disk.path).resolve() not in dropped]
    added = [options.replacement] if options.replacement else []
    staying = {*(name for disk in kept for name in (disk.path, disk.identity)), *map(drop.identity_of, added)}
    if names and (why := dropping.why_not_drop(cluster, staying)):
        raise Failure(f"nothing was changed, because {why}")
    plan = _plan(config, path, names, added)
    steps, then = with_restart(plan, config, path)
    if not changes.apply(steps, yes=options.yes, dry_run=options.dry_run):
        return 0
    restarted = len(steps) > len(plan)
    for device in options.devices:
        if Path(device).exists():
            common.print_result(clean(_release(config, disks, device, wait=restarted)))
    again = [word for each in added for word in ("--replacement", stable_path(each))]
    again += map(stable_path, names or options.devices)
    common.print_result(
        f"\nOn every node that still has it:  {clean(f'{COMMAND} fence drop {shlex.join(again)}')}\n"
        f"Then on every node:               {then}"
    )
    return 0


def _ready_cluster(config: Config) -> tuple[str, Cluster]:
    """This node's name, and what its daemon knows of the others' disks. Raises Failure without quorum."""
    facts, known = common.facts(config, common.REPORT_TIMEOUT), record.load(config.sockets.run)
    if facts.ocfs2 is None:
        why = "; ".join(f"{each.daemon} does not answer: {each.why}; {each.do}" for each in facts.silent)
    elif known is None:
        why = f"this node does not fence by reservations, or has not read its disks yet: see {COMMAND} status"
    elif awaits_fence(facts.ocfs2):
        why = f"a node is not fenced yet. If its fence fails, power it off, and run: {COMMAND} fence ack NODE"
    elif not facts.ocfs2.engine.quorate:
        why = "without quorum it is not known which disks the other nodes use: bring them up"
    else:
        return facts.ocfs2.local_name or "", known.cluster
    raise Failure(f"nothing was changed, because {why}")


def _plan(config: Config, path: Path, names: Sequence[str], added: Sequence[str]) -> list[changes.Change]:
    if not added and not names:
        return []
    if not added:
        return [*scsi.stop_waiting(names), changes.edit_file(path, lambda text: drop.without_disks(text, names))]
    engine = conditions.cluster(config)
    planner = nvme.plan if is_namespace(added[0]) else scsi.plan
    rest = config.model_copy(update={"fencing": drop.fencing_without(config.fencing, names)})
    plan = planner(rest, path, added, None if isinstance(engine, CheckLine) else engine)
    drop.require_gone(plan.changes, path, names)
    common.print_result("\n".join(map(clean, plan.notes)) + "\n")
    return with_stuck(plan.changes, config, path, plan.disks, needed=plan.needs_stuck)


def _release(config: Config, disks: Sequence[Disk], device: str, *, wait: bool) -> str:
    """Clear the reservation if no node has the disk any more, and say what was done."""
    names = {device, stable_path(device), drop.identity_of(device)} - {""}
    deadline = time.monotonic() + RESTART_SECONDS * wait
    while (known := record.load(config.sockets.run)) is None or _is_outdated(known.cluster, names):
        if time.monotonic() >= deadline:
            return f"{device} stays reserved while this node's daemon has it; run this again after {COMMAND} replace"
        time.sleep(0.2)
    if nodes := dropping.still_needed_by(known.cluster, names):
        return f"{device} stays reserved until {listed(nodes)} can confirm that it is dropped there"
    own = (each for each in disks if each.path in names)
    like = next(own, None) or next((each for each in disks if is_namespace(each.path) == is_namespace(device)), None)
    if like is None:
        return f'{device} may still be reserved: see "Clearing a reservation" in recipes.md'
    return drop.clear(Disk(device, "", like.agent, like.tool, like.timeout), known)


def _is_outdated(cluster: Cluster, names: set[str]) -> bool:
    """Whether the daemon's record still has this node using these disks, as it does until the restart is over."""
    local = next(node.name for node in cluster.nodes if node.number == cluster.local)
    return local in dropping.still_needed_by(cluster, names)
