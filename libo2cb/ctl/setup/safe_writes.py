"""Decides the key kernel.safe_writes for `setup volume`."""

import argparse
from contextlib import suppress

from libo2cb.command.common import Failure
from libo2cb.config import Config
from libo2cb.kernel import safe_writes
from libo2cb.kernel.modules import MODPROBE_SECONDS
from libo2cb.kernel.safe_writes import WAIVER_FLAG, Obstacle
from libo2cb.programs import run_program
from libo2cb.volumes.safe_writes import exposed, node_volumes


def decide(options: argparse.Namespace, config: Config, fstype: str, *, is_writable: bool) -> bool:
    """Return the value that the key is to have on a node that gets a volume of this type.

    A waiver that is recorded holds until all of the node's volumes have their modules, so the flag is needed only once.

    Raises:
        Failure: the volume needs its module, and that does not work. Or it is the first volume, and the node would lose
            its module with the next boot or the next kernel.
    """
    if options.without_safe_writes:
        return False
    if not is_writable:
        return config.kernel.safe_writes
    if not options.dry_run:
        _load(fstype)
    volumes = node_volumes()
    if not config.kernel.safe_writes:
        types = {fstype, *exposed(config, volumes)}
        return all(safe_writes.works(each) and not _later_obstacle(each) for each in types)
    obstacle = safe_writes.obstacle(fstype, was_tried=not options.dry_run)
    if obstacle is None and not volumes:
        obstacle = _later_obstacle(fstype)
    if obstacle is None:
        return True
    waiver = f"To accept that risk on this node, read {safe_writes.MANUAL}, and add {WAIVER_FLAG}"
    what = f"nothing was changed, because {obstacle.why}. Without it, {obstacle.risk}"
    raise Failure(f"{what}. Do: {obstacle.do}. {waiver}")


def _load(fstype: str) -> None:
    """Load a filesystem and its module. If that fails, the obstacle says why."""
    if not safe_writes.directory(fstype).exists():
        with suppress(OSError):
            run_program(("modprobe", "--all", "--use-blacklist", fstype, safe_writes.name(fstype)), MODPROBE_SECONDS)


def _later_obstacle(fstype: str) -> Obstacle | None:
    after_reboot = safe_writes.obstacles_after_reboot(fstype)
    return after_reboot[0] if after_reboot else safe_writes.obstacle_after_update(fstype)
