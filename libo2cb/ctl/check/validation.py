"""Reports the fence disks that `ocfs2_ctl validate` has not proved, or has found to let a fenced node write."""

from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Final

from libo2cb.config import Config
from libo2cb.fence.scsi import validated
from libo2cb.fence.scsi.disk import agents_of, disks_of
from libo2cb.fence.secret_file import DeviceError
from libo2cb.human import some
from libo2cb.status.check_line import CheckLine, failed, note

TOPIC: Final = "validate"


def check_validated(config: Config, node: str, nodes: Collection[str]) -> Iterator[CheckLine]:
    """A line on the fence disks that have failed a validation, or have not had one; none for those that passed.

    Args:
        node: this node's name.
        nodes: the names of all nodes.
    """
    results, untested = validated.load(validated.directory(config)), []
    untestable, lacking = validated.untestable(validated.directory(config)), []
    with suppress(DeviceError):  # the test of the devices reports it
        for disk in disks_of(agents_of(config.fencing, node), config.fencing.timeout):
            victims = validated.of_nodes(results, disk.name, nodes)
            if writers := validated.writers(results, disk.name, nodes):
                yield failed(TOPIC, validated.failure(disk.path, writers), validated.REMEDY)
            elif not victims and disk.name in untestable:
                lacking.append(disk.path)
            elif not victims:
                untested.append(disk.path)
    if lacking:
        what = f"the storage lacks the command with which validate tries a fenced node's write to {some(lacking)}"
        yield note(TOPIC, what, "unless it has passed already, run the drill: ocfs2_ctl validate --crash MOUNTPOINT")
    if untested:
        what = f"it has never been tested whether a fenced node can write to {some(untested)}"
        yield note(TOPIC, what, "ocfs2_ctl validate, while some node does not use the shared disks")
