"""What must hold before a drill: a fence that does not work may damage nothing but an empty volume."""

import os
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from libo2cb.choose import in_sandbox
from libo2cb.command.common import Failure
from libo2cb.config import Config
from libo2cb.ctl import ok_to_stop
from libo2cb.ctl.check import errors_panic
from libo2cb.ctl.validation import journal
from libo2cb.ctl.validation.daemons import Daemons
from libo2cb.ctl.validation.output import LAST_RESULT, has_failed
from libo2cb.engine.advice import IS_DISKLESS
from libo2cb.engine.kinds import engine_kind
from libo2cb.fence.scsi import validated
from libo2cb.fence.scsi.disk import agents_of, disks_of
from libo2cb.fence.secret_file import DeviceError
from libo2cb.human import listed, some
from libo2cb.kernel.mounts import MOUNTINFO, mountinfo_lines, parse_mountinfo
from libo2cb.status.facts import Facts
from libo2cb.status.lockspaces import owner
from libo2cb.volumes import table
from libo2cb.volumes.fstab import CLUSTER_TYPES, FstabLine

_LOST_AND_FOUND: Final = "lost+found"


def lockspace_for_drill(config: Config, daemons: Daemons, facts: Facts, point: str) -> str:
    """The lockspace of the volume at this mount point.

    Raises:
        Failure: the drill must not be run.
    """
    _require_method(config)
    if journal.read(validated.directory(config)):
        raise Failure("the last drill has not been concluded: run ocfs2_ctl validate first")
    mount = _only_mount(point)
    answer = ok_to_stop.judge(facts, daemons.engine, daemons.members, None)
    if answer.code != ok_to_stop.YES:
        raise Failure(f"this node cannot be stopped now: {'; '.join(answer.reasons)}")
    if facts.ocfs2 and (broken := [test for test in facts.ocfs2.fencing.tests if not test.ok]):
        raise Failure(f"fencing is broken: {broken[0].text}; {broken[0].do}")
    if silent := sorted(set(daemons.members.members) - daemons.present):
        who = listed([*map(daemons.name, silent)])
        raise Failure(f"{who} could not report on the fence: update ocfs2-controld there, and run ocfs2_ctl replace")
    lockspace = _only_lockspace(facts, point)
    _require_empty(point)
    _require_reservations_proved(config, daemons, mount)
    return lockspace


def _require_method(config: Config) -> None:
    if in_sandbox(config):
        raise Failure("a sandbox has no volume to write to: fail a node with o2cb_sandbox kill NODE instead")
    if engine_kind(config.engine.kind).classic_volumes:
        raise Failure("the drill silences corosync, and this cluster runs on O2CB: power a node off instead")
    if config.node.diskless:
        raise Failure(f"{IS_DISKLESS}: run the drill on another node")
    if not config.fencing.is_automatic:
        raise Failure(f'fencing.kind is "{config.fencing.kind}", so no fence would come: ocfs2_ctl fence setup --help')


def _only_mount(point: str) -> FstabLine:
    mount, info = table.mounted().get(point), Path(MOUNTINFO).read_bytes()
    if mount is None or mount.fstype not in CLUSTER_TYPES or mount.lockless:
        what = f"{point} is not the mount point of an OCFS2 or GFS2 volume of this cluster"
        raise Failure(f"{what}: mount it, or add it with ocfs2_ctl setup volume")
    if "rw" not in mount.options:
        raise Failure(f"{point} is mounted read-only, and the drill has to write to it")
    # Another mount of the same volume counts too: this one could be an empty directory of it.
    if others := [each.mount_point for each in parse_mountinfo(info, CLUSTER_TYPES) if each.mount_point != point]:
        raise Failure(f"a fence that fails would also damage {some(others)}: unmount that on this node first")
    if any(line.root != b"/" for line in mountinfo_lines(info, CLUSTER_TYPES)):
        raise Failure(f"{point} shows only one directory of its volume: mount the whole volume")
    return mount


def _only_lockspace(facts: Facts, point: str) -> str:
    """The lockspace of the drill's volume. Raises Failure if this node uses another, or no peer uses this.

    Lockspaces also show a volume that is mounted in a container, or was unmounted lazily.
    """
    groups = [group for group in facts.groups if group.here and owner(group.fs) != "LVM"]
    if len(groups) != 1:
        names = some([facts.fs_name(group.fs) for group in groups]) or "none"
        raise Failure(f"this node may use only the volume at {point}, and has these: {names}; see ocfs2_ctl status")
    if len(groups[0].members) == 1:
        raise Failure(f"no other node would wait for this one, and so none would fence it: mount {point} there too")
    return groups[0].fs


def _require_empty(point: str) -> None:
    if (found := next(_contents(Path(point)), None)) is not None:
        raise Failure(
            f"{point} holds {shlex.quote(os.fspath(found))}, and a fence that fails would damage it: use a new, empty"
            " volume; or test a cluster in use with ocfs2_ctl fence now NODE"
        )


def _contents(root: Path) -> Iterator[Path]:
    for path in root.iterdir():
        if path.name == _LOST_AND_FOUND and path.is_dir():
            yield from path.iterdir()
        else:
            yield path


def _require_reservations_proved(config: Config, daemons: Daemons, mount: FstabLine) -> None:
    node = daemons.name(daemons.engine.local)
    if exposed := next(errors_panic.check_errors_panic(config.fencing, [mount]), None):
        raise Failure(f"{exposed.what}; {exposed.do}")
    try:
        disks = disks_of(agents_of(config.fencing, node), config.fencing.timeout)
    except DeviceError as trouble:
        raise Failure(f"{trouble}; {trouble.do}") from trouble
    directory = validated.directory(config)
    results, untestable = validated.load(directory), validated.untestable(directory)
    again = f"unmount {mount.mount_point} on this node, run ocfs2_ctl validate, and mount it again"
    for disk in disks:
        victims = validated.of_nodes(results, disk.name, daemons.names.values())
        # For a disk that lacks the command for the harmless test, the drill is the only test there is.
        if (node not in victims and disk.name not in untestable) or not all(victims.values()):
            raise Failure(f"{disk.path} has not been shown to refuse this node when it is fenced: {again}")
    if disks and has_failed(directory / LAST_RESULT):
        raise Failure("the last validation has failed: remove the cause, and run ocfs2_ctl validate again")
