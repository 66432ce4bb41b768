"""The OCFS2 volumes that this node sees, their labels, and their lines in fstab."""

import asyncio
import os
import re
import shlex
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from libo2cb.check.line import CheckLine, fine, note, wrong
from libo2cb.daemon.threads import in_thread
from libo2cb.drivers import traits
from libo2cb.kernel.superblock import (
    Corrupt,
    Superblock,
    SuperblockError,
    Unreadable,
    read_superblock,
    relabel_offline_command,
)
from libo2cb.status.human import counted
from protocol.frozen import frozen

READ_SECONDS: Final = 20.0
"""For all devices together. One whose paths are down never answers."""
FSTAB_OPTIONS: Final = "_netdev,nofail,x-systemd.requires=ocfs2-cluster.service"

Seen = Mapping[str, Superblock | SuperblockError]
"""What each device holds, by path."""


@frozen
class FstabLine:
    """A line of the type ocfs2. Its source is LABEL=..., UUID=..., or a path."""

    number: int
    source: str
    options: tuple[str, ...]


def parse_fstab(text: str) -> list[FstabLine]:
    """The lines for OCFS2."""
    found = []
    for number, line in enumerate(text.splitlines(), 1):
        source, _, kind, options, *_ = [*line.split(), "", "", "", ""]
        if kind == "ocfs2" and not source.startswith("#"):
            source = re.sub(r"\\([0-7]{3})", lambda m: chr(int(m[1], 8)), source)
            source = re.sub(r"""=(["'])(.*)\1$""", r"=\2", source)
            source = re.sub(r"^(PARTUUID|PARTLABEL|ID)=", lambda m: f"/dev/disk/by-{m[1].lower()}/", source)
            found.append(FstabLine(number, source, tuple(options.split(","))))
    return found


def block_devices() -> Iterator[str]:
    """This machine's, without those that another one is made of: the paths of a multipath device, a DRBD's disk."""
    for entry in sorted(Path("/sys/class/block").glob("*")):
        with suppress(OSError):
            if not any(entry.glob("holders/*")) and int((entry / "size").read_text()):
                name = entry / "dm" / "name"
                mapped = Path("/dev/mapper", name.read_text().strip()) if name.exists() else None
                yield os.fspath(mapped) if mapped and mapped.exists() else f"/dev/{entry.name.replace('!', '/')}"


async def read_all(paths: Iterable[str]) -> Seen:
    """What these devices hold, each read in a thread of its own."""

    async def read(path: str) -> tuple[str, Superblock | SuperblockError]:
        try:
            return path, await asyncio.wait_for(in_thread(partial(read_superblock, path)), READ_SECONDS)
        except SuperblockError as error:
            return path, error
        except TimeoutError:
            return path, Unreadable(path, says=f"does not answer in {READ_SECONDS:g} s", do="mend the path to it")

    return dict(await asyncio.gather(*map(read, dict.fromkeys(paths))))


def of_volumes(
    seen: Seen, fstab: Sequence[FstabLine], mounted: Collection[str], *, driver: str, cluster: str, nodes: int
) -> Iterator[CheckLine]:
    """A line for each volume, and for each mistake in fstab. Pure.

    Args:
        seen: the devices.
        fstab: its lines.
        mounted: paths of the devices that are mounted.
        driver: kernel.driver.
        cluster: its name; empty where it is not known.
        nodes: how many are configured.
    """
    volumes = {it.uuid: (path, it) for path, it in reversed([*seen.items()]) if isinstance(it, Superblock)}
    used = [it for source in (*mounted, *(line.source for line in fstab)) for it in _named(source, seen)]
    stacks = traits(driver).stacks
    stack = next((it.stack for it in used if it.stack in stacks), "")
    misfits = {uuid: _misfit(it, stacks, stack, cluster) for uuid, (_, it) in volumes.items()}
    for path, it in sorted(volumes.values(), key=lambda pair: pair[0]):
        title = f"{it.label or it.uuid[:8]} on {path}"
        if misfit := misfits[it.uuid]:
            # One that nobody asks for, beside good ones, may be a guest's disk or another cluster's.
            grade = wrong if it in used or all(misfits.values()) else note
            relabel = relabel_offline_command(path, stack or stacks[0], cluster or "CLUSTER")
            relabel = relabel.replace(",none", ",local") if traits(driver).disk_heartbeat else relabel
            yield grade("volumes", f"{title} {misfit}", f"if it is this cluster's, unmount it everywhere; {relabel}")
        elif it.local:
            yield note("volumes", f"{title} is a local volume: two nodes that mount it destroy it")
        elif it.slots < nodes:
            do = f"unmount it everywhere; tunefs.ocfs2 -N {nodes} {shlex.quote(path)}"
            yield note(
                "volumes", f"{title} has {counted(it.slots, 'slot')} for {nodes} nodes: not all can mount it", do
            )
        else:
            yield fine("volumes", f"{title}: {it.stack}, cluster {it.cluster or '-'}, {counted(it.slots, 'slot')}")
    yield from (wrong("volumes", f"{it.head()}: {it.why}", it.do) for it in seen.values() if isinstance(it, Corrupt))
    if not volumes:
        do = f"mkfs.ocfs2 --cluster-stack={stacks[0]} --cluster-name={shlex.quote(cluster or 'CLUSTER')} DEVICE"
        yield note("volumes", "no OCFS2 volume is seen here", f"attach the storage, or make one: {do}")
    for line in fstab:
        yield from _of_line(line, seen, driver)
    if any("nofail" in line.options for line in fstab):
        what = "mount by hand may fail: ocfs2-tools 1.8.7 hands nofail to the kernel, which refuses it"
        yield note("fstab", what, "mount with: systemctl start MOUNTPOINT")


def _misfit(volume: Superblock, stacks: Collection[str], stack: str, cluster: str) -> str:
    if volume.local:
        return ""
    if volume.stack not in stacks:
        return f"is labelled for the stack {volume.stack}"
    if cluster and volume.cluster and volume.cluster != cluster:
        return f"belongs to cluster {volume.cluster}, not {cluster}"
    if stack and volume.stack != stack:
        return f"is labelled {volume.stack}, another volume {stack}, and a kernel serves one label at a time"
    return ""


def _named(source: str, seen: Seen) -> list[Superblock]:
    """The volumes that a source of fstab may mean."""
    found = (
        it
        for path, it in seen.items()
        if isinstance(it, Superblock)
        and (source in {path, f"LABEL={it.label}"} or source.replace("-", "").upper() == f"UUID={it.uuid}")
    )
    return list({it.uuid: it for it in found}.values())


def _of_line(line: FstabLine, seen: Seen, driver: str) -> Iterator[CheckLine]:
    where, found = f"/etc/fstab line {line.number}", _named(line.source, seen)
    at_boot = "noauto" not in line.options
    if not found:
        error = seen.get(line.source)
        why = error.head() if isinstance(error, SuperblockError) else f"no device here has {line.source}"
        lvm = [option.partition("=")[2] for option in line.options if "=ocfs2-lvm@" in option]
        bring = f"systemctl start {shlex.join(lvm)}" if lvm else "attach the storage"
        yield (wrong if at_boot and not lvm else note)("fstab", f"{where}: {why}", f"{bring}, or correct the line")
    elif len(found) > 1:
        yield wrong("fstab", f"{where}: {len(found)} volumes have {line.source}", "write UUID=, as blkid shows it")
    elif found[0].local:
        return
    daemon = traits(driver).daemons[0]
    options = FSTAB_OPTIONS if traits(driver).lockspaces else f"_netdev,x-systemd.after={daemon}.service"
    do = f"write the options {options}"
    waits = any(re.match(r"x-systemd\.(after|requires)=(ocfs2|o2cb_)", option) for option in line.options)
    if any(re.match(r"x-systemd\.requires=\w+_controld", option) for option in line.options):
        yield wrong("fstab", f"{where}: systemd would unmount it whenever the daemon is restarted", do)
    elif at_boot and not (waits and "_netdev" in line.options):
        yield wrong("fstab", f"{where}: at boot the mount would not wait for the cluster", do)
