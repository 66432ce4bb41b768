"""Checks the lines of fstab and the mount units that need the cluster, against the disks and each other."""

import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from uuid import UUID

from libo2cb.drivers import traits
from libo2cb.kernel.disks.superblock import NotOcfs2, SuperblockError, Unreadable
from libo2cb.status.check_line import CheckLine, failed, note
from libo2cb.volumes import fstab, mount_wrapper
from libo2cb.volumes.fstab import FstabLine, Mistake
from libo2cb.volumes.index import Seen, Volume, VolumeIndex, type_of
from libo2cb.volumes.mistakes import needless_dependency, option_mistakes, ordering_mistakes, syntax_mistakes
from libo2cb.volumes.table import with_dependents
from protocol.frozen import EMPTY, replace


def check_entries(
    table: Sequence[FstabLine],
    index: VolumeIndex,
    cluster: str,
    shared_groups: Collection[str],
    *,
    driver: str,
    ocfs2_driver: str,
) -> Iterator[CheckLine]:
    """A line for each mistake. `ocfs2_driver` differs from `driver` where O2CB serves the OCFS2 volumes."""
    clustered: dict[str, FstabLine] = {}
    on_o2cb = ocfs2_driver != driver
    for typed in table:
        if typed.garbled:
            yield failed("fstab", f"{typed.origin}: {typed.garbled[0]}", typed.garbled[1])
            continue
        found = index.matching(typed.source)
        volume = found[0] if found else None
        # A UUID, a label or /dev/dm-3 names no volume group, but another path to the same volume does.
        group = index.group_of(volume) if volume and not typed.volume_group else ""
        line = replace(typed, group=group) if group else typed
        if not (found or line.names_the_cluster or line.volume_group in shared_groups):
            continue
        if volume is None:
            yield from _missing_source(line, index.seen)
        mistakes = [*syntax_mistakes(line), *_source_mistakes(line, found, cluster)]
        if volume is None or not volume.local:
            fstype, stack = type_of(volume) if volume else line.fstype, getattr(volume, "stack", "")
            mistakes += option_mistakes(line, fstype, driver=ocfs2_driver, stack=stack)
            # The o2cb service alone serves a classic volume on a plain disk.
            if not on_o2cb or fstype != "ocfs2" or line.started_groups or line.volume_group in shared_groups:
                mistakes += ordering_mistakes(line, driver=driver, shared_groups=shared_groups, on_o2cb=on_o2cb)
            if not mistakes and traits(ocfs2_driver).lockspaces and (needless := needless_dependency(line)):
                yield note("fstab", f"{line.origin}: {needless[0]}", needless[1])
            clustered.setdefault(fstab.normal_path(line.mount_point), typed)
        yield from (failed("fstab", f"{line.origin}: {what}", do) for what, do in mistakes)
    yield from check_overlaps(table, clustered)
    if any("nofail" in line.options and line.fstype == "ocfs2" for line in table) and not mount_wrapper.is_installed():
        what = "a manual mount may fail: ocfs2-tools 1.8.7 passes nofail to the kernel, which refuses it"
        yield note("fstab", what, "mount with: systemctl start MOUNTPOINT")


def check_overlaps(table: Iterable[FstabLine], clustered: Mapping[str, FstabLine]) -> Iterator[CheckLine]:
    """Fail for each entry of `table` that conflicts with a cluster mount. `clustered` has those by mount point."""
    for line in table:
        if line.garbled:
            continue
        if (other := clustered.get(fstab.normal_path(line.mount_point), line)) is not line:
            what = f"line {other.number} has the same mount point, and systemd uses only the first"
            yield failed("fstab", f"{line.origin}: {what}", "remove one of them")
        elif not line.is_remote and line.automatic and (below := clustered.keys() & line.needed_paths):
            what = f"it depends on the cluster mount {min(below)}, but systemd orders it before the network"
            yield failed("fstab", f"{line.origin}: {what}", "add the options _netdev,nofail")


def check_nofail(table: Sequence[FstabLine]) -> Iterator[CheckLine]:
    """Fail for each mount that would make an ordering cycle in the boot of Proxmox VE.

    There corosync follows pve-cluster, that follows rrdcached, and that follows remote-fs.target. A mount without
    nofail comes before that target, and must therefore not wait for the cluster, or for another mount that does.
    """
    for line in with_dependents(table, _waits_for_cluster):
        if line.automatic and "nofail" not in line.options:
            what = "without nofail it makes an ordering cycle, so a boot may skip it, corosync or pve-cluster"
            do = f"add nofail to {'Options=' if line.unit else 'its options'}, then: systemctl daemon-reload"
            yield failed("fstab", f"{line.origin}: {what}", do)


def _waits_for_cluster(line: FstabLine) -> bool:
    return any(fstab.CLUSTER_UNIT_PREFIX.match(unit) or unit == "corosync.service" for unit in line.named_units)


def check_mounted(
    expected: Iterable[tuple[FstabLine, bool]], written: Mapping[str, str] = EMPTY
) -> Iterator[CheckLine]:
    """A line for each volume that should be mounted, and is not. `written` names the files in bare mount points."""
    for entry, is_mounted in expected:
        if is_mounted:
            continue
        what = f"{entry.source} is not mounted on {entry.mount_point}"
        do = f"systemctl start {shlex.quote(entry.mount_point)}"
        if files := written.get(entry.mount_point):
            what += f", and files were written into the bare directory: {files}"
            do = f"stop what writes them, and move them away, or the mount hides them; then {do}"
        otherwise = f"disable {entry.unit}" if not entry.number else f"add noauto to /etc/fstab line {entry.number}"
        otherwise = (
            f"remove its x-systemd.wanted-by= or required-by=, and {otherwise}" if entry.wanted_by else otherwise
        )
        yield failed("mounts", what, f"{do}; if it is intended, {otherwise}")


def _missing_source(line: FstabLine, seen: Seen) -> Iterator[CheckLine]:
    """Say why no volume was found for this entry.

    Only superblocks of OCFS2 and GFS2 are read, so for another type only a missing device is reported.
    """
    error = seen.get(fstab.device_path(line.source))
    if line.fstype not in fstab.CLUSTER_TYPES and not isinstance(error, Unreadable):
        return
    if isinstance(error, NotOcfs2):
        why = f"{line.source} contains no {line.fstype} filesystem"
    elif isinstance(error, SuperblockError) and line.source.startswith("/"):
        why = error.head()
    else:
        why = f"no device here has {line.source}"
    inactive = bool(line.started_groups) and not isinstance(error, NotOcfs2)
    do = "attach the storage"
    if inactive:
        setup = shlex.join(("ocfs2_ctl", "setup", "volume", line.source, line.mount_point))
        do = setup if line.meant_type else "activate it with lvchange -aey"
    grade = failed if line.automatic and not inactive else note
    yield grade("fstab", f"{line.origin}: {why}", f"{do}, or correct the {'unit' if line.unit else 'line'}")


def _source_mistakes(line: FstabLine, found: Sequence[Volume], cluster: str) -> Iterator[Mistake]:
    types, field = line.fstype.split(","), "in Type=" if line.unit else "in the third field"
    if len(found) > 1:
        yield f"{len(found)} volumes have {line.source}", "write UUID=, as blkid shows it"
    elif found:
        fstype, uuid = type_of(found[0]), str(UUID(found[0].uuid))
        if line.source.startswith(("UUID=", "/dev/disk/by-uuid/")) and not line.source.endswith(uuid):
            yield "blkid and udev recognize a UUID only in lower case, with hyphens", f"write UUID={uuid}"
        if not {fstype, "auto"} & {*types}:
            yield f"the type is {line.fstype}, but the volume is {fstype}", f"write {fstype} {field}"
    elif line.meant_type not in {"", *types}:
        yield f"the kernel has no filesystem of the type {line.fstype}", f"write {line.meant_type} {field}"
    for table in line.values("locktable"):
        if cluster and table.partition(":")[0] != cluster:
            yield f"locktable={table} does not name cluster {cluster}", "remove the option, or correct it"
