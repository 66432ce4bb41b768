"""`umount.ocfs2`, the helper of umount(8): call umount(2), then notify the daemon.

For a volume's last mount, a real kernel itself runs `ocfs2_hb_ctl -K -u UUID` inside umount(2). But hb_ctl_path may be
/bin/true, so this helper sends UNMOUNT again once the volume has left the mount table. It is not an error if the daemon
knows already (ENOENT) or does not answer: it also notices an unmount by itself.

The sandbox has no kernel to make that call. There this helper removes the mount from the table, holds the device as
umount(2) would, sends UNMOUNT, and releases the device.

Exit codes follow mount(8): 0 unmounted, 1 usage error, 32 not unmounted.
"""

import argparse
import ctypes
import errno
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.imports import permanent

with permanent():
    from libo2cb.client.join import DaemonRefused, group_leave
    from libo2cb.client.report import server_uids
    from libo2cb.command import common, helper
    from libo2cb.command.common import Failure
    from libo2cb.config import Config
    from libo2cb.drivers import traits
    from libo2cb.errors import KernelRefusal, O2cbError
    from libo2cb.human import clean
    from libo2cb.kernel.disks.superblock import SuperblockError, read_superblock
    from libo2cb.kernel.mounts import Mount, NoDevice, identify
    from libo2cb.kernel.verbose import Scope, verbosef
    from libo2cb.tools.mount import kernel_mount
    from libo2cb.volumes.mount_options import MS_RDONLY, MS_REMOUNT, MountOptions
    from protocol.client import MOUNT_SERVICE

COMMAND: Final = helper.launched_as("umount")
USAGE: Final = f"""\
usage: {COMMAND} DIRECTORY|DEVICE [-flnrv] [--config FILE]
       -f: ask the kernel to force the unmount
       -l: detach the volume now, and finish when it is no longer busy
       -r: if the volume is busy, make it read-only instead
       -n: ignored; umount(8) may pass it
{helper.VERBOSE}"""
MNT_FORCE: Final = 1
MNT_DETACH: Final = 2
_HINTS: Final = {
    errno.EBUSY: "it is in use; see `fuser -vm` of the directory",
    errno.EPERM: "only root can unmount",
    errno.EINVAL: "it is not a mount point; see findmnt",
}


def _parser() -> common.Arguments:
    parser = common.Arguments(COMMAND)
    parser.add_argument("place")
    parser.add_argument("--config")
    for flag, name in (("-f", "force"), ("-l", "lazy"), ("-r", "read_only"), ("-v", "verbose"), ("-n", "ignored")):
        parser.add_argument(flag, dest=name, action="store_true")
    parser.add_argument("-t", dest="fstype", choices=("ocfs2",))
    parser.add_argument("-N", dest="namespace")
    return parser


def _parse(arguments: Sequence[str]) -> argparse.Namespace:
    options = _parser().parse_args(arguments)
    common.require_nonempty(options.place, "DIRECTORY|DEVICE")
    return options


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    interrupted = "interrupted; findmnt shows whether it is still mounted"
    return helper.main(COMMAND, USAGE, _parse, _run, argv, interrupted=(interrupted, helper.EXIT_FAILED))


def _run(options: argparse.Namespace) -> int:
    common.own_namespace(options.namespace)
    config = common.configuration(options.config)
    home = common.enter_home(config, COMMAND)
    mount = _find(common.mount_table(config).mounts(), options.place)
    if home is not None:
        _sandbox_umount(config, home, mount)
    else:
        _kernel_umount(config, mount, options)
    if options.verbose and mount not in common.mount_table(config).mounts():
        common.print_stderr(COMMAND, f"{mount.source} is no longer mounted on {mount.mount_point}")
    return 0


def _find(mounts: list[Mount], place: str) -> Mount:
    """The last mount at a directory or of a device.

    Raises:
        Failure: there is none, or a device is mounted at several places.
    """
    paths = {os.path.abspath(place), os.path.realpath(place)}  # noqa: PTH100 (the name that the user knows, too)
    if here := [mount for mount in mounts if mount.mount_point in paths]:
        return here[-1]
    with suppress(NoDevice):
        identity = identify(place)
        of_device = [mount for mount in mounts if mount.device == identity]
        if len(of_device) == 1:
            return of_device[0]
        if of_device:
            places = ", ".join(mount.mount_point for mount in of_device)
            raise Failure(f"{place} is mounted at several places: name one of {places}")
    raise Failure(f"{place} is not an OCFS2 mount on this node")


def _sandbox_umount(config: Config, home: Path, mount: Mount) -> None:
    from libo2cb.sandbox.kernel.mounts import SandboxMounts  # noqa: PLC0415 (a real umount does not wait for it)

    table = SandboxMounts(home / "mounts")
    if traits(config.kernel.driver).lockspaces:
        from libo2cb.sandbox.kernel.dlm import mounting  # noqa: PLC0415 (the same)

        entry = mounting.umount(home, mount.mount_point)
    else:
        entry = table.leave(mount.mount_point, hold=True)
    try:
        if all(other.device != mount.device for other in table.mounts()):
            _notify_daemon(config, entry.uuid)
    finally:
        # Somebody else may hold it as well; then ours ends with this process, and theirs stays.
        holds = [hold for hold in table.holds() if hold.identity == entry.identity]
        if all(hold.holder is not None and hold.holder.pid == os.getpid() for hold in holds):
            table.release(entry.device)


def _kernel_umount(config: Config, mount: Mount, options: argparse.Namespace) -> None:
    uuid = None
    with suppress(SuperblockError):  # a device that died can still be unmounted
        uuid = read_superblock(mount.source).uuid
    flags = MNT_FORCE * options.force | MNT_DETACH * options.lazy
    libc = ctypes.CDLL(None, use_errno=True)
    code = ctypes.get_errno() if libc.umount2(os.fsencode(mount.mount_point), flags) else 0
    verbosef(Scope.OCFS2, "umount2", mount.mount_point, flags, result=OSError(code, "") if code else None)
    if code:
        if code == errno.EBUSY and options.read_only:
            kernel_mount(mount.source, mount.mount_point, MountOptions(MS_REMOUNT | MS_RDONLY))
            common.print_stderr(COMMAND, f"{mount.mount_point} is busy: it stays mounted, read-only")
            return
        raise KernelRefusal("umount", clean(mount.mount_point), code, do=_HINTS.get(code, "see dmesg"))
    if uuid is not None and all(other.device != mount.device for other in common.mount_table(config).mounts()):
        _notify_daemon(config, uuid)


def _notify_daemon(config: Config, uuid: str) -> None:
    """Send UNMOUNT. Errors are only printed: the mount is gone, and the daemon will notice that."""
    if traits(config.kernel.driver).disk_heartbeat:
        return  # no daemon tracks these mounts
    try:
        group_leave(uuid, MOUNT_SERVICE, socket_name=config.sockets.clients, trusted_uids=server_uids(config))
    except DaemonRefused as refusal:
        if refusal.status != errno.ENOENT:
            common.print_stderr(COMMAND, f"it is unmounted, but ocfs2_controld says: {refusal.said}")
    except O2cbError as error:
        common.print_stderr(COMMAND, f"it is unmounted, and ocfs2_controld will notice that by itself: {error}")


if __name__ == "__main__":
    sys.exit(main())
