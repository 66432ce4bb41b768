"""Checks that DRBD stops the writes of two primaries when they lose each other, and that it can go on afterwards."""

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from libo2cb.fence.shared_disk import shared_logical_volumes
from libo2cb.kernel.disks import drbd
from libo2cb.status.check_line import CheckLine, failed
from libo2cb.volumes import divergence, table
from libo2cb.volumes.fstab import FstabLine


def check_drbd(entries: Iterable[FstabLine]) -> Iterator[CheckLine]:
    """Judge the resources below these lines of fstab and mounts, and those below the shared volume groups."""
    users: list[Path | None] = [*shared_logical_volumes()]
    for entry in entries:
        if entry.is_cluster_volume and not entry.lockless:
            users.append(table.device_of(entry.source))
    devices = {device for user in filter(None, users) for device in drbd.below(user)}
    lines: list[CheckLine] = []
    for resource in filter(None, map(drbd.resource_of, sorted(devices))):
        lines += _check_resource(resource)
    yield from dict.fromkeys(lines)


def _check_resource(resource: drbd.Resource) -> Iterator[CheckLine]:
    for found in divergence.of_resources([resource], or_after_reboot=True):
        yield failed("volumes", f"{found.why}. {divergence.RISK}", found.do)
    if resource.configured is None:
        return
    if not (resource.running.needs_handler or resource.configured.needs_handler):
        return
    program = "".join(resource.configured.handler.split()[:1]).rstrip(";")
    if not program:
        lack = "has no fence-peer handler"
    elif program.startswith("/") and not os.access(program, os.X_OK):
        lack = f"has the fence-peer handler {program}, which is not an executable file"
    else:
        return
    what = f"the DRBD resource {resource.name} {lack}, so its writes stop for good when its peer fails"
    yield failed("volumes", what, f"on each of its nodes, install the handler that {divergence.MANUAL} shows")
