"""`ocfs2_ctl fsck`, which usage/fsck.py describes."""

import argparse
import os
import shlex
import signal
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Final

from libo2cb.choose import in_sandbox
from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import Config
from libo2cb.ctl.fsck import daemons, obstacles
from libo2cb.ctl.fsck.exclusion import Exclusion
from libo2cb.ctl.fsck.notices import Notices
from libo2cb.ctl.fsck.passes import Checker, Result, handling_signals, say
from libo2cb.ctl.setup import layers
from libo2cb.drivers import traits
from libo2cb.engine.kinds import engine_kind
from libo2cb.kernel.disks import block
from libo2cb.kernel.disks.disk_names import is_unstable, stable_path
from libo2cb.kernel.disks.disk_users import user_of_device
from libo2cb.kernel.disks.gfs2_superblock import read_gfs2_superblock
from libo2cb.kernel.disks.identifiers import are_namesakes
from libo2cb.kernel.disks.superblock import Superblock, SuperblockError, Unreadable, read_superblock
from libo2cb.kernel.mounts import Mount
from libo2cb.kernel.tasks.keepers import keepers
from libo2cb.programs import run_program
from libo2cb.volumes import fstab, table
from libo2cb.volumes.damage import backing_of
from libo2cb.volumes.index import Volume, tag_of, tags_of, type_of
from protocol.damage import Damage, Place

INTERRUPTED: Final = "interrupted: the volume does not count as checked"
EXIT_DAMAGED: Final = 2
MAX_REPAIRS: Final = 4
"""fsck.ocfs2 1.8.7 ends after a replay, and one repair can uncover the need for the next."""
SETTLE_SECONDS: Final = 6.0
"""How long the daemons may take to learn of an unmount or a `systemctl stop` that has just returned."""


def run(options: argparse.Namespace) -> int:
    """Check the volume, and repair it if the operator agrees."""
    config = common.configuration(options.config)
    if in_sandbox(config):
        raise Failure("this does not apply to a sandbox, whose volumes hold no files")
    if os.geteuid() != 0:
        raise Failure("only root can check a volume")
    path, device = _device(options.device)
    volume = _volume(config, path)
    checker, lockspace = Checker(path, type_of(volume)), daemons.lockspace_of(volume)
    uuid = "" if isinstance(volume, Superblock) else volume.uuid
    label = volume.label if isinstance(volume, Superblock) else lockspace
    place = Place(lockspace, label, stable_path(path), (backing_of(device),), uuid)
    notices = Notices(config, place)
    with ExitStack() as stack:
        stack.enter_context(handling_signals(signal.default_int_handler))
        exclusion = stack.enter_context(Exclusion(config.sockets.run, lockspace))
        reports = _require_unused(config, path, device, volume, place)
        stack.callback(notices.check_has_ended)
        descriptors = [stack.enter_context(exclusion.marked(place))]
        notices.check_begins()
        if not daemons.keep_records(config) or (isinstance(volume, Superblock) and volume.stack == "o2cb"):
            _check_classic(partial(_run_pass, checker, notices, descriptors), path, options)
        else:
            descriptors.append(stack.enter_context(exclusion.held()))
            _check(partial(_run_pass, checker, notices, descriptors), volume, options)
        say(f"{path} is clean")
        if not options.dry_run:
            notices.is_clean(reports)
    return 0


def _device(typed: str) -> tuple[str, Path]:
    """The path, and the directory in sysfs, of a device or of a mount point's source."""
    path = str(Path(fstab.device_path(table.source_for(typed))).absolute())
    if (device := block.in_sysfs(path)) is None:
        do = "name the volume's device, or its mount point in fstab"
        if fstab.group_of(path):
            do += "; a logical volume has to be active (lvchange -asy)"
        raise Failure(f"{path} is not a block device: {do}")
    return path, device


def _volume(config: Config, path: str) -> Volume:
    """The volume on a device. Raises Failure unless its users would be members of this cluster."""
    try:
        volume = read_gfs2_superblock(path) or read_superblock(path)
    except Unreadable:
        raise
    except SuperblockError as error:
        do = "if it has held a volume, stop that on every node, and only then run fsck.ocfs2 -r 1 or fsck.gfs2 yourself"
        raise Failure(f"{error.head()}, so its users cannot be found: {do}") from None
    if volume.local:
        raise Failure(f"{path} is not a cluster volume: use fsck.{type_of(volume)} while no node has it mounted")
    if not (cluster := common.cluster_here(config)):
        raise Failure("this node is not in a cluster, so others may be writing: see ocfs2_ctl status")
    if isinstance(volume, Superblock):
        classic = engine_kind(config.engine.kind).classic_volumes
        served = volume.stack in (("o2cb",) if classic else traits(config.kernel.driver).stacks)
    else:
        served = traits(config.kernel.driver).lockspaces
    if not served or volume.cluster not in {"", cluster}:
        raise Failure(
            f"{path} belongs to another cluster or stack, whose nodes cannot be seen from here: check it there"
        )
    return volume


def _require_unused(config: Config, path: str, device: Path, volume: Volume, place: Place) -> list[Damage]:
    """Raise Failure if any node may use the volume. Return the reports of damage that a clean pass would end."""
    lockspace, until = daemons.lockspace_of(volume), time.monotonic() + SETTLE_SECONDS
    answers, reports, found = None, list[Damage](), list[str]()
    kept = partial(keepers, partial(_is_mount_of, device))
    while traits(config.kernel.driver).mount_groups:
        report = daemons.report(config)
        if found := list(obstacles.of_the_cluster(report, lockspace)):
            found += obstacles.of_the_nodes(report, lockspace, None, bool)
            break
        if daemons.keep_records(config):
            answers, reports = daemons.ask(config, lockspace, volume=place)
        found = list(obstacles.of_the_nodes(report, lockspace, answers, partial(_may_mean, device, volume), kept))
        if not found or time.monotonic() >= until:
            break
        time.sleep(1)
    if not found and (user := user_of_device(device)):
        found = [f"{user}: stop that, or name the device that is mounted"]
    if found:
        raise Failure("\n".join(f"{path} is not checked, because {each}" for each in found))
    layers.require_current(path)
    return reports


def _is_mount_of(device: Path, mount: Mount) -> bool:
    mounted = block.by_number(mount.device.device)
    return mounted == device or are_namesakes(mounted, device)


def _may_mean(device: Path, volume: Volume, source: str) -> bool:
    return tag_of(source) in tags_of(volume) or is_unstable(source) or table.device_of(source) == device


def _run_pass(checker: Checker, notices: Notices, descriptors: Sequence[int], flags: str) -> Result:
    """Make one pass. All nodes learn of the first that writes, since this one may not live to see its end."""
    is_first_repair = "n" not in flags and notices.repair_begins()
    result = checker.run(flags, descriptors)
    if is_first_repair and result is Result.NOT_BEGUN and not checker.was_killed:
        notices.nothing_was_written()
    return result


def _check(run_pass: Callable[[str], Result], volume: Volume, options: argparse.Namespace) -> None:
    """Run fsck, and repair if the operator agrees. Return once a pass has been clean, or raise Failure."""
    if not options.yes:
        if (result := run_pass("n")) is Result.CLEAN:
            return
        _confirm(options, result)
    _repair(run_pass, "yF" if isinstance(volume, Superblock) else "y", "n")


def _check_classic(run_pass: Callable[[str], Result], path: str, options: argparse.Namespace) -> None:
    """Like `_check`, for a volume of O2CB's own lock manager, where only fsck.ocfs2 can lock the others out.

    It does so with -p, and not with -n. That pass comes first, because with -y it would take a foreign volume over.
    """
    result = run_pass("n" if options.dry_run else "p")
    if result is Result.NOT_BEGUN:
        users = run_program(("mounted.ocfs2", "-f", path)).stdout
        raise Failure(f"{path} is not checked, because fsck.ocfs2 cannot lock it: stop it on these nodes\n{users}")
    if result is not Result.CLEAN:
        _confirm(options, result)
        _repair(run_pass, "y", "p")


def _repair(run_pass: Callable[[str], Result], repairing: str, verifying: str) -> None:
    for _ in range(MAX_REPAIRS):
        if run_pass(repairing) is Result.NOT_BEGUN:
            raise Failure("fsck could not begin: remove the cause that it has printed, and run this again")
        if run_pass(verifying) is Result.CLEAN:
            return
    do = "if fsck has reported I/O errors, repair the storage and run this again; otherwise restore from a backup"
    raise Failure(f"the volume is not clean after {MAX_REPAIRS} repairs: {do}", EXIT_DAMAGED)


def _confirm(options: argparse.Namespace, result: Result) -> None:
    if options.yes:
        return
    question, state = "Repair the volume?", "is not clean"
    if result is Result.DIRTY_JOURNAL:
        question, state = "Replay the journals, and repair whatever is then found?", "has a journal to replay"
        say("A journal has not been replayed. That is normal after a crash or a power cut, and is no damage.")
        say("The check ends here, because it would report every change in that journal as a fault.")
        say("A repair replays the journal first. So does a mount, after which you can unmount and check again.")
    if not options.dry_run and sys.stdin is not None and sys.stdin.isatty():
        with suppress(EOFError):
            if input(f"A repair can delete damaged files. {question} [y/N] ").strip().lower() in {"y", "yes"}:
                return
    command = shlex.join(("ocfs2_ctl", "fsck", "--yes", options.device))
    raise Failure(f"the volume {state}, and was not repaired: take a snapshot, then run {command}", EXIT_DAMAGED)
