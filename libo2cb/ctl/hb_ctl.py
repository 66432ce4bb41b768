"""`ocfs2_hb_ctl`: the interface of ocfs2-tools' program of that name. `ocfs2_ctl` accepts the same flags.

-S, -K, -I and -P have the original's letters and arguments, because scripts use them and the kernel runs
`ocfs2_hb_ctl -K -u UUID` inside umount(2). Most long options are older spellings of the subcommands of ocfs2_ctl.

-I, --check and --fence-test exit as their subcommands do. Everything else exits with 0, or with 1 and a message.
"""

import argparse
import contextlib
import os
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

from libo2cb.client.join import begin_group_join, complete_group_join, group_leave
from libo2cb.client.manager import node_down, node_up
from libo2cb.client.report import server_uids
from libo2cb.command import common, helper
from libo2cb.command.common import O2CB, OCFS2, Failure, UsageError
from libo2cb.config import Config, find_config
from libo2cb.ctl import operands
from libo2cb.ctl.replace import replace
from libo2cb.ctl.status import command as status
from libo2cb.ctl.status.command import document
from libo2cb.ctl.usage.status import SECONDS, seconds
from libo2cb.human import clean
from libo2cb.kernel.disks.superblock import SuperblockError, read_superblock
from libo2cb.status.schema import Ocfs2Report
from libo2cb.tools.waiting import WaitDisplay
from protocol import client

__all__ = ["document", "main"]

COMMAND: Final = "ocfs2_hb_ctl"
MOUNT_SERVICE: Final = client.MOUNT_SERVICE
_VOLUME_ACTIONS: Final = frozenset({"start", "kill", "node_up", "node_down"})
_SETUP_ACTIONS: Final = frozenset({"check", "fence_test", "unfence", "convert"})
USAGE: Final = f"""\
usage: ocfs2_hb_ctl -S (-d DEVICE | -u UUID) SERVICE   hold a reference to a volume, under the name SERVICE
       ocfs2_hb_ctl -K (-d DEVICE | -u UUID) SERVICE   drop that reference (with -u, SERVICE defaults to "ocfs2")
       ocfs2_hb_ctl -I [-d DEVICE | -u UUID] [--watch [SECONDS]]   show the status of one volume, or of the node
       ocfs2_hb_ctl -I --details                       show every volume, and the daemons' internal state
       ocfs2_hb_ctl -I (--json | --count)              print the status as JSON, or the number of volumes in use
       ocfs2_hb_ctl -I [--json] --strict               exit with 1 instead of 0 if the cluster is degraded
       ocfs2_hb_ctl --node-up NODE (-d DEVICE | -u UUID)     for cluster managers: join the mount group
       ocfs2_hb_ctl --node-down NODE (-d DEVICE | -u UUID)   leave it; for another node, both only verify its state
       ocfs2_hb_ctl --fenced NODE [--yes-i-am-sure] [--cut-off-from-storage]   same as ocfs2_ctl fence ack
       ocfs2_hb_ctl --fence-test [NODE]                same as ocfs2_ctl fence test
       ocfs2_hb_ctl --unfence                          same as ocfs2_ctl fence unfence
       ocfs2_hb_ctl --check [--json]                   same as ocfs2_ctl check
       ocfs2_hb_ctl --convert [FILE]                   same as ocfs2_ctl convert
       ocfs2_hb_ctl --replace [ocfs2_controld | o2cb_controld]   same as ocfs2_ctl replace
       --config FILE: the configuration (default: $OCFS2_CONTROLD_CONFIG, or /etc/ocfs2/controld.toml)
{helper.VERBOSE}"""


def _parser() -> common.Arguments:
    parser = common.Arguments(COMMAND)
    action = parser.add_mutually_exclusive_group()
    action.add_argument("-S", dest="action", action="store_const", const="start")
    action.add_argument("-K", dest="action", action="store_const", const="kill")
    action.add_argument("-I", dest="action", action="store_const", const="info")
    action.add_argument("-P", dest="action", action="store_const", const="priority")
    action.add_argument("--fenced", metavar="NODE")
    action.add_argument("--check", dest="action", action="store_const", const="check")
    action.add_argument("--fence-test", metavar="NODE", nargs="?", const="")
    action.add_argument("--unfence", dest="action", action="store_const", const="unfence")
    action.add_argument("--convert", metavar="FILE", nargs="?", const="/etc/ocfs2/cluster.conf")
    action.add_argument("--replace", nargs="?", const="both", choices=("both", O2CB, OCFS2))
    action.add_argument("--node-up", metavar="NODE")
    action.add_argument("--node-down", metavar="NODE")
    parser.add_argument("-d", dest="device")
    parser.add_argument("-u", dest="uuid")
    parser.add_argument("-n", dest="priority", type=int)
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--count", action="store_true")
    parser.add_argument("--details", action="store_true")
    parser.add_argument("--strict", action="store_true")
    parser.add_argument("--watch", metavar="SECONDS", nargs="?", const=SECONDS, type=seconds)
    parser.add_argument("--yes-i-am-sure", dest="sure", action="store_true")
    parser.add_argument("--cut-off-from-storage", dest="cut_off", action="store_true")
    parser.add_argument("-v", dest="verbose", action="store_true")
    parser.add_argument("--config")
    parser.add_argument("service", nargs="?")
    return parser


def _parse(arguments: Sequence[str]) -> argparse.Namespace:
    """Parse the command line, or raise UsageError."""
    options = _parser().parse_args(arguments)
    action = options.action
    for words in ("fenced", "replace", "node_up", "node_down", "fence_test", "convert"):
        if getattr(options, words) is not None:
            action = options.action = words
    if action is None:
        meant = (options.service or "").replace("-", "_") in _SETUP_ACTIONS
        raise UsageError(f"write --{options.service}" if meant else "no action was given")
    for text, what in (
        (options.device, "DEVICE"),
        (options.uuid, "UUID"),
        (options.service, "SERVICE"),
        (options.fenced, "NODE"),
        (options.convert, "FILE"),
        (options.node_up, "NODE"),
        (options.node_down, "NODE"),
    ):
        if text is not None:
            common.require_nonempty(text, what)
    _check_operands(options)
    _check_options(options)
    return options


def _check_operands(options: argparse.Namespace) -> None:
    """Check that the action has the device, UUID and service that it needs, and no others."""
    action, named = options.action, (options.device is not None) + (options.uuid is not None)
    if action in _VOLUME_ACTIONS and named != 1:
        raise UsageError("-d DEVICE or -u UUID is required")
    if action == "info" and named == 2:  # noqa: PLR2004 (both of them)
        raise UsageError("-d and -u cannot be combined")
    if action in {"fenced", "replace", *_SETUP_ACTIONS} and named:
        raise UsageError(f"--{action.replace('_', '-')} does not take -d or -u")
    if action in {"start", "kill"}:
        if options.service is None and not (action == "kill" and options.uuid):
            raise UsageError("a SERVICE is required")
    elif options.service is not None:
        raise UsageError(f'unexpected argument "{options.service}"')


def _check_options(options: argparse.Namespace) -> None:
    """Check the options that belong to only one action."""
    alone = options.action == "info" and options.device is None and options.uuid is None
    json = options.json and options.action != "check"
    if (json or options.count) and (not alone or (json and options.count)):
        raise UsageError("--json requires --check or a plain -I, --count a plain -I; they cannot be combined")
    if options.watch is not None and (options.action != "info" or options.json or options.count):
        raise UsageError("--watch requires -I, without --json or --count")
    if options.strict and (not alone or options.count):
        raise UsageError("--strict requires a plain -I or -I --json")
    if options.details and options.action != "info":
        raise UsageError("--details requires -I")
    if options.sure and options.action != "fenced":
        raise UsageError("--yes-i-am-sure requires --fenced")
    if options.cut_off and options.action != "fenced":
        raise UsageError("--cut-off-from-storage requires --fenced")
    if options.priority is not None and options.action != "priority":
        raise UsageError("-n requires -P")


def usage(command: str) -> str:
    """The text of --help under this command name."""
    return USAGE.replace(COMMAND, command)


def main(argv: Sequence[str] | None = None, command: str = COMMAND) -> int:
    """Run the command, under its own name or as ocfs2_ctl, and return its exit code."""
    arguments = sys.argv[1:] if argv is None else argv
    if {"-h", "--help"} & set(arguments):
        arguments = ["--help"]
    run = partial(_run, command)
    return helper.main(command, usage(command), _parse, run, arguments, failed=1, interrupted=("interrupted", 1))


def _run(command: str, options: argparse.Namespace) -> int:
    if options.action == "info":
        return status.show(command, options)
    if options.action in _SETUP_ACTIONS:
        return _setup(options)
    return _act(command, common.configuration(options.config), options)


def _act(command: str, config: Config, options: argparse.Namespace) -> int:
    if options.action in {*_VOLUME_ACTIONS, "priority"}:
        common.check_driver(config, COMMAND)
    if options.action == "priority":
        raise Failure("-P has no effect: this driver has no disk heartbeat thread whose priority could be set")
    if options.action in _VOLUME_ACTIONS:
        common.enter_home(config, COMMAND)
    match options.action:
        case "start":
            return _start(command, config, options)
        case "kill":
            return _kill(config, options)
        case "fenced":
            from libo2cb.ctl.fence import ack as fence_ack  # noqa: PLC0415 (umount should not wait for it)

            return fence_ack.acknowledge(config, options.fenced, sure=options.sure, cut_off=options.cut_off)
        case "replace":
            return replace(config, options.replace)
        case "node_up" | "node_down":
            return _manage(config, options)
    raise AssertionError(options.action)


def _setup(options: argparse.Namespace) -> int:
    """Run one of the actions for setting up a node."""
    from libo2cb.ctl.check import command as check  # noqa: PLC0415 (umount should not wait for them)
    from libo2cb.ctl.convert import command as convert  # noqa: PLC0415 (umount should not wait for them)
    from libo2cb.ctl.fence import test as fence_test  # noqa: PLC0415 (umount should not wait for them)
    from libo2cb.ctl.fence import unfence as fence_unfence  # noqa: PLC0415 (umount should not wait for them)

    if options.action == "check":
        return check.check(options.config, as_json=options.json)
    if options.action == "convert":
        return convert.convert(Path(options.convert))
    config = common.configuration(options.config)
    if options.action == "unfence":
        return fence_unfence.unfence(config)
    return fence_test.try_devices(config, options.fence_test, path=find_config(options.config))


def _start(command: str, config: Config, options: argparse.Namespace) -> int:
    """Join the volume's mount group, and hold a reference to it under the given service name."""
    device = options.device or _find_device(config, operands.volume(config, options.uuid))
    volume = read_superblock(device)
    common.check_stack(volume, device, config)
    path = os.path.abspath(device)  # noqa: PTH100 (keep the user's name; do not resolve links)
    clients, uids = config.sockets.clients, server_uids(config)
    # No deadline here: the daemon has one, and a Ctrl-C closes the connection, which withdraws the join.
    title = f"{volume.label or volume.uuid[:8]} in cluster {volume.cluster}"
    waiting = WaitDisplay(command, title, volume.uuid, partial(common.group_facts, config))
    try:
        join = begin_group_join(
            volume.uuid,
            volume.cluster,
            path,
            options.service,
            socket_name=clients,
            trusted_uids=uids,
            waiting=waiting.tick,
        )
    finally:
        waiting.done()
    complete_group_join(join, 0)
    return 0


def _kill(config: Config, options: argparse.Namespace) -> int:
    """Drop a service's reference. With -u the device is not read: the kernel waits for this call in umount(2)."""
    fs = status.filesystem(options, config)
    service = options.service or MOUNT_SERVICE
    group_leave(fs, service, socket_name=config.sockets.clients, trusted_uids=server_uids(config))
    return 0


def _manage(config: Config, options: argparse.Namespace) -> int:
    """Carry out --node-up or --node-down; see libo2cb.client.manager."""
    fs = status.filesystem(options, config)
    report = common.group_facts(config, common.REPORT_TIMEOUT).ocfs2
    known = [(peer.number, peer.name) for peer in report.nodes] if report else []
    node = operands.node_name(options.node_up or options.node_down, known)
    if options.action == "node_up":
        result = node_up(config, fs, node, lambda: options.device or _find_device(config, fs))
    else:
        result = node_down(config, fs, node)
    common.print_result(clean(result))
    return 0


def _find_device(config: Config, fs: str) -> str:
    """Find the device with this UUID, among those that ocfs2_controld knows and then among all block devices."""
    report = common.ask_for(Ocfs2Report, config, common.REPORT_TIMEOUT)
    known = [g.device for g in report.groups if g.fs == fs and g.device] if isinstance(report, Ocfs2Report) else []
    with contextlib.suppress(OSError):
        lines = Path("/proc/partitions").read_text("ascii", "replace").splitlines()[2:]
        known += [f"/dev/{line.split()[-1]}" for line in lines if line.split()]
    for device in known:
        with contextlib.suppress(SuperblockError):
            if read_superblock(device).uuid == fs:
                return device
    raise Failure(f"no device on this node has the UUID {fs}: name the device with -d")


if __name__ == "__main__":
    sys.exit(main())
