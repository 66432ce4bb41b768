"""`ocfs2_hb_ctl`: regions by hand, the kernel's call at umount, and the status of both daemons.

Option letters and usage are those of the original, so that the kernel and old scripts find what they know:

    ocfs2_hb_ctl -S -d DEVICE SERVICE | -S -u UUID SERVICE     hold a region under a name of one's own
    ocfs2_hb_ctl -K -d DEVICE SERVICE | -K -u UUID [SERVICE]   let it go; the kernel's call inside umount(2)
    ocfs2_hb_ctl -I -d DEVICE | -I -u UUID                     one filesystem
    ocfs2_hb_ctl -P -d DEVICE [-n N]                           refused: with links no thread heartbeats

and these are new:

    ocfs2_hb_ctl -I [--json | --count]    is anything stopped, why, what to do; exit 0, 1, 2 or 3 as verdict.EXITS says
    ocfs2_hb_ctl -I --watch [SECONDS]     the same drawn again and again until Ctrl-C, also with -d or -u
    ocfs2_hb_ctl --fenced NODE            an operator's word that a lost node is off; asked twice
    ocfs2_hb_ctl --check [--json]         can this node mount, and recover; exit 2 if anything is wrong
    ocfs2_hb_ctl --fence-test [NODE]      do the fence devices answer; exit 2 if one does not
    ocfs2_hb_ctl --unfence                let this node in to the storage after a boot
    ocfs2_hb_ctl --convert [FILE]         what replaces a cluster.conf
    ocfs2_hb_ctl --replace [DAEMON]       a daemon leaves everything standing for its successor
    ocfs2_hb_ctl --node-up NODE (-d DEVICE | -u UUID), --node-down ...    for external managers (libo2cb.client.manager)

Everything else ends with 0, or with 1 and a sentence on stderr.
"""

import argparse
import contextlib
import os
import sys
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Final

from libo2cb.choose import choose_setup
from libo2cb.client.join import begin_group_join, complete_group_join, group_leave
from libo2cb.client.manager import node_down, node_up
from libo2cb.client.report import Unanswered, ask, server_uids
from libo2cb.config import Config
from libo2cb.drivers import traits
from libo2cb.kernel.superblock import SuperblockError, read_superblock
from libo2cb.status.human import clean
from libo2cb.status.schema import Ocfs2Report
from libo2cb.tools import common, fenced, helper, info, watch
from libo2cb.tools.common import O2CB, OCFS2, Failure, UsageError
from libo2cb.tools.info import document
from libo2cb.tools.silence import explain
from libo2cb.tools.waiting import WaitDisplay
from protocol import client

__all__ = ["document", "main"]

COMMAND: Final = "ocfs2_hb_ctl"
MOUNT_SERVICE: Final = client.MOUNT_SERVICE
_OF_A_REGION: Final = frozenset({"start", "kill", "node_up", "node_down"})
_OF_THE_SETUP: Final = frozenset({"check", "fence_test", "unfence", "convert"})
USAGE: Final = f"""\
usage: ocfs2_hb_ctl -S (-d DEVICE | -u UUID) SERVICE     start to hold a region
       ocfs2_hb_ctl -K (-d DEVICE | -u UUID) SERVICE     stop to hold it (with -u: SERVICE or "ocfs2")
       ocfs2_hb_ctl -I [-d DEVICE | -u UUID]             status: of one filesystem, or of everything
       ocfs2_hb_ctl -I [-d DEVICE | -u UUID] --watch [SECONDS]   drawn again and again until Ctrl-C
       ocfs2_hb_ctl -I --json | -I --count               the same facts for programs; number of live regions
       ocfs2_hb_ctl --fenced NODE [--yes-i-am-sure]      say that a lost node has been switched off
       ocfs2_hb_ctl --check [--json]                     check this node: kernel, peers, ports, fencing, volumes
       ocfs2_hb_ctl --fence-test [NODE]                  ask the fence devices; nobody is fenced
       ocfs2_hb_ctl --unfence                            with storage fencing: let this node in after a boot
       ocfs2_hb_ctl --convert [FILE]                     print what replaces /etc/ocfs2/cluster.conf
       ocfs2_hb_ctl --replace [ocfs2_controld | o2cb_controld]
       ocfs2_hb_ctl --node-up NODE (-d DEVICE | -u UUID)     for external managers: a node shall be alive there,
       ocfs2_hb_ctl --node-down NODE (-d DEVICE | -u UUID)   or no longer; refused where it would not be so
       common: --config FILE (else $OCFS2_CONTROLD_CONFIG, else /etc/ocfs2/controld.toml)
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
    parser.add_argument("--strict", action="store_true")
    parser.add_argument("--watch", metavar="SECONDS", nargs="?", const=watch.SECONDS, type=watch.seconds)
    parser.add_argument("--yes-i-am-sure", dest="sure", action="store_true")
    parser.add_argument("-v", dest="verbose", action="store_true")
    parser.add_argument("--config")
    parser.add_argument("service", nargs="?")
    return parser


def _parsed(arguments: Sequence[str]) -> argparse.Namespace:
    """The command line, or UsageError."""
    options = _parser().parse_args(arguments)
    action = options.action
    for words in ("fenced", "replace", "node_up", "node_down", "fence_test", "convert"):
        if getattr(options, words) is not None:
            action = options.action = words
    if action is None:
        meant = (options.service or "").replace("-", "_") in _OF_THE_SETUP
        raise UsageError(f"write --{options.service}" if meant else "nothing to do")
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
            common.given(text, what)
    _check_names(options)
    _check_forms(options)
    return options


def _check_names(options: argparse.Namespace) -> None:
    """What the action is done to."""
    action, named = options.action, (options.device is not None) + (options.uuid is not None)
    if action in _OF_A_REGION and named != 1:
        raise UsageError("one of -d DEVICE and -u UUID is needed")
    if action == "info" and named == 2:  # noqa: PLR2004 (both of them)
        raise UsageError("-d and -u name the same thing: one of them")
    if action in {"fenced", "replace", *_OF_THE_SETUP} and named:
        raise UsageError(f"--{action.replace('_', '-')} is of no one filesystem: without -d and -u")
    if action in {"start", "kill"}:
        if options.service is None and not (action == "kill" and options.uuid):
            raise UsageError("a SERVICE is needed")
    elif options.service is not None:
        raise UsageError(f'"{options.service}" is one word too many')


def _check_forms(options: argparse.Namespace) -> None:
    """How status is to be shown, and what belongs to one action alone."""
    alone = options.action == "info" and options.device is None and options.uuid is None
    json = options.json and options.action != "check"
    if (json or options.count) and (not alone or (json and options.count)):
        raise UsageError("--json and --count belong to -I alone, one of them; --json also to --check")
    if options.watch is not None and (options.action != "info" or options.json or options.count):
        raise UsageError("--watch belongs to -I, without --json and --count")
    if options.strict and (not alone or options.count):
        raise UsageError("--strict requires a plain -I or -I --json")
    if options.sure and options.action != "fenced":
        raise UsageError("--yes-i-am-sure belongs to --fenced")
    if options.priority is not None and options.action != "priority":
        raise UsageError("-n belongs to -P")


def usage(command: str) -> str:
    """The text of --help under this command name."""
    return USAGE.replace(COMMAND, command)


def main(argv: Sequence[str] | None = None, command: str = COMMAND) -> int:
    """Run the command, under its own name or as ocfs2_ctl, and return its exit code."""
    arguments = sys.argv[1:] if argv is None else argv
    if {"-h", "--help"} & set(arguments):
        arguments = ["--help"]
    run = partial(_run, command)
    return helper.main(command, usage(command), _parsed, run, arguments, failed=1, interrupted=("interrupted", 1))


def _run(command: str, options: argparse.Namespace) -> int:
    if options.action == "info":
        return info.show(command, options)
    if options.action in _OF_THE_SETUP:
        return _setup(options)
    return _act(command, common.configuration(options.config), options)


def _act(command: str, config: Config, options: argparse.Namespace) -> int:
    if options.action in {*_OF_A_REGION, "priority"}:
        common.check_driver(config, COMMAND)
    if options.action == "priority":
        raise Failure("no heartbeat thread has a priority here: nodes are alive by links, which the daemons make")
    if options.action in _OF_A_REGION:
        common.enter_home(config, COMMAND)
    match options.action:
        case "start":
            return _start(command, config, options)
        case "kill":
            return _kill(config, options)
        case "fenced":
            return fenced.acknowledge(command, config, options.fenced, sure=options.sure)
        case "replace":
            return replace(config, options.replace)
        case "node_up" | "node_down":
            return _manage(config, options)
    raise AssertionError(options.action)


def _setup(options: argparse.Namespace) -> int:
    """What an operator types while setting a node up."""
    from libo2cb.tools import check, convert, fence_devices  # noqa: PLC0415 (no umount waits for their import)

    if options.action == "check":
        return check.check(options.config, as_json=options.json)
    if options.action == "convert":
        return convert.convert(Path(options.convert))
    config = common.configuration(options.config)
    if options.action == "unfence":
        return fence_devices.unfence(config)
    return fence_devices.try_devices(config, options.fence_test)


def _start(command: str, config: Config, options: argparse.Namespace) -> int:
    """Join a group under a service of one's own and say that it is in use: a region started by hand is a holder."""
    device = options.device or _device_of(config, common.uuid(options.uuid))
    volume = read_superblock(device)
    common.check_stack(volume, device, config)
    path = os.path.abspath(device)  # noqa: PTH100 (the name that the user knows, without resolving links)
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
    """End a service. Nothing of the device is read with -u: the kernel waits for this call inside umount(2)."""
    fs = info.filesystem(options)
    service = options.service or MOUNT_SERVICE
    group_leave(fs, service, socket_name=config.sockets.clients, trusted_uids=server_uids(config))
    return 0


def _manage(config: Config, options: argparse.Namespace) -> int:
    """What an external manager wants of a node; see libo2cb.client.manager."""
    fs = info.filesystem(options)
    if options.action == "node_up":
        told = node_up(config, fs, options.node_up, lambda: options.device or _device_of(config, fs))
    else:
        told = node_down(config, fs, options.node_down)
    common.answer(clean(told))
    return 0


def _device_of(config: Config, fs: str) -> str:
    """The device with this UUID: one that ocfs2_controld knows, else a block device of this machine."""
    report = common.ask_for(Ocfs2Report, config, common.REPORT_TIMEOUT)
    known = [g.device for g in report.groups if g.fs == fs and g.device] if isinstance(report, Ocfs2Report) else []
    with contextlib.suppress(OSError):
        lines = Path("/proc/partitions").read_text("ascii", "replace").splitlines()[2:]
        known += [f"/dev/{line.split()[-1]}" for line in lines if line.split()]
    for device in known:
        with contextlib.suppress(SuperblockError):
            if read_superblock(device).uuid == fs:
                return device
    raise Failure(f"no device here holds a volume with UUID {fs}: name the device with -d")


def replace(config: Config, named: str) -> int:
    """Have daemons exit and leave everything standing; ocfs2_controld first, since it needs the other."""
    needed = traits(config.kernel.driver).daemons
    if named not in {"both", *needed}:
        raise Failure(f"kernel.driver is classic, where {named} is not needed: there is none to replace")
    daemons = needed if named == "both" else (named,)
    successor = choose_setup(config).successor
    sockets = {O2CB: config.sockets.ordering, OCFS2: config.sockets.clients}
    failed = []
    for daemon in daemons:
        try:
            answer = ask(daemon, sockets[daemon], server_uids(config), client.Replace())
        except Unanswered as silence:
            silent = explain(config, silence)
            failed.append(f"{daemon} does not answer: {silent.why}; {silent.do}")
            continue
        if answer.code:
            failed.append(f"{daemon} will not be replaced: {answer.text}")
        else:
            common.answer(f"{daemon} makes room; all it made stays. {successor}")
    if failed:
        raise Failure("; ".join(failed))
    return 0


if __name__ == "__main__":
    sys.exit(main())
