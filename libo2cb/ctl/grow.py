"""`ocfs2_ctl grow`, which usage/grow.py describes."""

import argparse
import os
import shlex
import stat
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from libo2cb.choose import in_sandbox
from libo2cb.client.connection import Connection
from libo2cb.command import common, helper
from libo2cb.command.common import Failure
from libo2cb.config import Config
from libo2cb.ctl.operands import mount_point
from libo2cb.ctl.usage.grow import add_arguments
from libo2cb.drivers import traits
from libo2cb.errors import O2cbError
from libo2cb.human import clean
from libo2cb.kernel import gfs2_sysfs
from libo2cb.kernel.disks import block, identifiers
from libo2cb.kernel.disks.gfs2_superblock import read_gfs2_superblock
from libo2cb.kernel.disks.resize import grow_mounted
from libo2cb.kernel.disks.superblock import read_superblock
from libo2cb.kernel.mount_port import Mount
from libo2cb.kernel.mounts import KernelMounts
from libo2cb.programs import find_program, run_program
from protocol import client, framing, grow

COMMAND: Final = "ocfs2_grow"
USAGE: Final = f"""\
usage: ocfs2_grow [-L SIZE | -l EXTENTS | --rescanned] [--config FILE] (MOUNTPOINT | DEVICE)
       grows an OCFS2 or GFS2 filesystem on a shared logical volume; run it on one node that has it mounted
       -L, --size, -l, --extents: as for lvextend, such as -L +10G or -l +100%FREE
       without them: grow the filesystem to the size that the logical volume has already
       --rescanned: for any other device, which you have enlarged and rescanned on every node
{helper.VERBOSE}"""
_FILESYSTEMS: Final = ("ocfs2", "gfs2")
_LOCKSPACE_BYTES: Final = 64
_SECTOR_BYTES: Final = 512
_FINISH: Final = "to finish, run the command again without a size"
INTERRUPTED: Final = f"interrupted; {_FINISH}"

_Grower = Callable[[str, int], object]
"""Grows a filesystem, given its device and the new size in bytes."""


def _parse(arguments: Sequence[str]) -> argparse.Namespace:
    parser = common.Arguments(COMMAND)
    add_arguments(parser)
    parser.add_argument("-v", dest="verbose", action="store_true")
    parser.add_argument("--config")
    return parser.parse_args(arguments)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    return helper.main(COMMAND, USAGE, _parse, run, argv, failed=1, interrupted=(INTERRUPTED, 1))


def run(options: argparse.Namespace) -> int:
    """Grow the volume and return the exit code."""
    config = common.configuration(options.config)
    if in_sandbox(config):
        raise Failure("the sandbox has no logical volumes")
    if not traits(config.kernel.driver).lockspaces:
        raise Failure(
            f'kernel.driver is "{config.kernel.driver}", and shared logical volumes and --rescanned need "dlm"'
        )
    if os.geteuid():
        raise Failure("only root may grow a volume")
    mount = _mount_of(options.target if _path_of(options.target).exists() else mount_point(config, options.target))
    grow_filesystem = _grower(mount)
    if volume := _logical_volume(mount):
        _grow_logical_volume(config, options, mount, volume, grow_filesystem)
    elif options.rescanned:
        _grow_disk(config, mount, grow_filesystem)
    else:
        again = shlex.join(("ocfs2_ctl", "grow", "--rescanned", mount.mount_point))
        raise Failure(f"{mount.source} is not a logical volume: enlarge it, rescan it on every node, then `{again}`")
    now = os.statvfs(mount.mount_point)
    common.print_result(f"{clean(mount.mount_point)}: the filesystem has {_mib(now.f_blocks * now.f_frsize)}")
    return 0


def _grower(mount: Mount) -> _Grower:
    if mount.fstype == "ocfs2":
        return lambda device, size: grow_mounted(device, mount.mount_point, size)
    gfs2_grow = _program("gfs2_grow", "gfs2-utils")
    return lambda _device, _size: _call(gfs2_grow, mount.mount_point)


def _grow_logical_volume(
    config: Config, options: argparse.Namespace, mount: Mount, volume: str, grow_filesystem: _Grower
) -> None:
    device = f"/dev/mapper/{(_sysfs(mount) / 'dm/name').read_text().strip()}"
    lvm = _program("lvm", "lvm2")
    group, name, size = _describe(lvm, device)
    request = grow.Refresh(volume, size, _lockspace(mount, device), f"lvm_{group}"[:_LOCKSPACE_BYTES])
    state = "nothing was grown"
    try:
        # lvextend cannot be undone under a mount, so first find out whether every node can refresh.
        nodes = _refresh(config, request)
        if options.size or options.extents:
            _call(lvm, "lvextend", f"--size={options.size}" if options.size else f"--extents={options.extents}", name)
            state = f"the logical volume is extended, the filesystem is not and can be used as before; {_FINISH}"
            size = _describe(lvm, device)[2]
            common.print_result(f"{name}: extended from {_mib(request.size)} to {_mib(size)}")
            nodes = _refresh(config, replace(request, size=size))
        common.print_result(f"{name}: up to date on {clean(nodes)}")
        state = f"every node has the logical volume at {_mib(size)}; {_FINISH}"
        # Use the size that all nodes have confirmed: somebody may have extended the volume again.
        grow_filesystem(device, size)
    except (Failure, O2cbError) as error:
        raise Failure(f"{name}: {error}\n{state}") from error


def _grow_disk(config: Config, mount: Mount, grow_filesystem: _Grower) -> None:
    device, size = mount.source, int((_sysfs(mount) / "size").read_text()) * _SECTOR_BYTES
    volume = read_superblock(device) if mount.fstype == "ocfs2" else read_gfs2_superblock(device)
    if volume is None:
        raise Failure(f"the superblock of {device} cannot be read: see dmesg, and check the paths to the disk")
    if not volume.local:
        request = grow.Measure(volume.uuid, size, _lockspace(mount, device), identifiers.of_first_disk(_sysfs(mount)))
        try:
            nodes = _refresh(config, request)
        except (Failure, O2cbError) as error:
            raise Failure(f"{error}\nnothing was grown") from error
        common.print_result(f"{clean(device)}: {_mib(size)} on {clean(nodes)}")
    grow_filesystem(device, size)


def _mib(size: int) -> str:
    return f"{size >> 20} MiB"


def _numbers(mount: Mount) -> str:
    return block.number_text(mount.device.device)


def _path_of(target: str) -> Path:
    return next((each for each in (Path(target), Path("/dev", target)) if each.exists()), Path(target))


def _mount_of(target: str) -> Mount:
    """The mount that a mount point, a device or VG/LV names."""
    found = _path_of(target).stat()
    device = found.st_rdev if stat.S_ISBLK(found.st_mode) else found.st_dev
    mounts = [mount for mount in KernelMounts(_FILESYSTEMS).mounts() if mount.device.device == device]
    if not mounts:
        raise Failure(
            f"{target} is not a mounted OCFS2 or GFS2 filesystem: mount it, or use a node that has it mounted"
        )
    if os.statvfs(mounts[0].mount_point).f_flag & os.ST_RDONLY:
        raise Failure(f"{target} is mounted read-only here: grow it on a node where it is writable")
    return mounts[0]


def _sysfs(mount: Mount) -> Path:
    return block.by_number(mount.device.device)


def _logical_volume(mount: Mount) -> str:
    """The device-mapper UUID of a mount's logical volume; "" for any other device."""
    volume = block.attribute(_sysfs(mount), "dm/uuid")
    return volume if grow.VOLUME.fullmatch(volume) else ""


def _lockspace(mount: Mount, device: str) -> str:
    if mount.fstype == "ocfs2":
        return read_superblock(device).uuid
    return next((each.lockspace for each in gfs2_sysfs.clustered() if each.device_number == _numbers(mount)), "")


def _program(name: str, package: str) -> str:
    found = find_program(name)
    if found is None:
        raise Failure(f"{name} is not installed on this node: install {package}")
    return found


def _call(*command: str) -> str:
    done = run_program(command)
    if done.code:
        output = " ".join((done.stderr or done.stdout).split()) or f"exit code {done.code}"
        raise Failure(f"`{Path(command[0]).name} {shlex.join(command[1:])}` failed: {output}")
    return done.stdout


def _describe(lvm: str, device: str) -> tuple[str, str, int]:
    """The volume group, VG/LV and the size in bytes, according to the metadata on disk."""
    form = ("--reportformat=basic", "--noheadings", "--nosuffix", "--units=b", "--separator= ")
    output = _call(lvm, "lvs", *form, "--options=vg_name,lv_full_name,lv_size", device)
    match output.split():
        case [*_, group, name, size] if size.isdecimal():
            return group, name, int(size)
    raise Failure(f'lvs did not report the size of {device}; it printed "{output.strip()}"')


def _refresh(config: Config, request: grow.Refresh | grow.Measure) -> str:
    """Make all nodes refresh the logical volume or measure the disk, and return their names.

    lvextend resizes only the local device. If the filesystem grew before another node had refreshed its device, that
    node would see the new space at once, and its writes there would fail.
    """

    def waiting(seconds: float) -> None:
        what = "lvchange --refresh" if isinstance(request, grow.Refresh) else "the size of the disk"
        common.print_stderr(COMMAND, f"waiting for {what} on all nodes, {seconds:.0f} of {grow.SECONDS} s")

    with Connection(str(config.sockets.run / grow.SOCKET)) as connection:
        connection.send(framing.encode(grow.text(request)))
        answer = connection.wait("REFRESH", grow.SECONDS + common.REPORT_TIMEOUT, waiting, config.status.waiting)
    if not isinstance(answer, client.Status):
        raise Failure(f"ocfs2_controld answered {answer.word} instead of STATUS")
    if answer.code:
        raise Failure(answer.text)
    return answer.text


if __name__ == "__main__":
    sys.exit(main())
