"""`ocfs2_ctl fence setup sbd`, which usage/fence_setup_sbd.py describes."""

import argparse
import shlex
import sys
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from libo2cb.command import common
from libo2cb.command.common import Failure
from libo2cb.config import find_config
from libo2cb.ctl.parser import COMMAND
from libo2cb.ctl.setup import changes, conditions, guard, sbd
from libo2cb.ctl.setup.detour import advise_detour
from libo2cb.ctl.setup.restart import with_restart
from libo2cb.ctl.setup.stuck import with_stuck
from libo2cb.ctl.setup.summary import summarized
from libo2cb.engine.kinds import engine_kind
from libo2cb.engine.port import EngineUp
from libo2cb.fence.agent import install_advice
from libo2cb.fence.sbd import PROGRAM
from libo2cb.fence.two_nodes import survivor
from libo2cb.human import clean
from libo2cb.programs import run_program

_SECONDS: Final = range(5, 121)
"""Every fence waits twice this long, and the start of sbd longer still."""
_NEVER_PAUSED: Final = "--never-paused"


def run(options: argparse.Namespace) -> int:
    """Plan, ask, and change."""
    return summarized(options, partial(_set_up, options))


def _set_up(options: argparse.Namespace, made: list[changes.Change]) -> int:
    seconds = options.watchdog_timeout
    if seconds is not None and seconds not in _SECONDS:
        raise Failure(f"--watchdog-timeout is {_SECONDS[0]} to {_SECONDS[-1]} seconds")
    config, engine = conditions.for_sbd(options.config)
    _require_programs()
    disks = [sbd.stable_path(device) for device in options.devices]
    for disk in disks:
        if Path(disk).parent == sbd.DEV:
            common.print_result(
                clean(f"Warning: {disk} has no link in /dev/disk/by-id; its name may change at a boot.") + "\n"
            )
    path = find_config(options.config)
    node, has_lock = _node_name(engine), partial(guard.cluster_has_lock, config)
    preferred = survivor({it.number: it.name for it in engine.nodes}, config.fencing.survivor or "")
    plan = sbd.plan(
        path,
        config.fencing,
        node,
        disks,
        watchdog=options.watchdog,
        seconds=seconds,
        has_lock=has_lock,
        detection=engine.detection,
        is_survivor=engine.two_node and preferred == engine.local,
    )
    if not any(device.is_sbd for device in config.fencing.device):
        _require_no_pauses(options)
    plan, then = with_restart(with_stuck(plan, config, path, disks), config, path)
    if changes.apply(plan, yes=options.yes, dry_run=options.dry_run, made=made) and made:
        words = [*(("--watchdog-timeout", str(seconds)) if seconds else ()), *disks]
        words[:0] = [_NEVER_PAUSED] if options.never_paused else []
        common.print_result(
            f"\nOn every other node:   {COMMAND} fence setup sbd {shlex.join(words)}\n"
            f"Then on every node:    {then}\n"
            f"Then on one node:      {COMMAND} validate\n"
            f"To prove the fence:    {engine_kind(config.engine.kind).fence_drill}\n"
            "If the cluster is in use already, also test a real fence. That ends all programs on NODE.\n"
            f"On another node:       {COMMAND} fence now NODE, and then power NODE on again"
        )
        advise_detour(config)
    return 0


def _require_no_pauses(options: argparse.Namespace) -> None:
    """Refuse a virtual machine, unless the operator says that it is never paused. --yes does not say that."""
    if options.never_paused or not _is_virtual():
        return
    why = (
        "this node is a virtual machine, whose watchdog stands still while it is paused, as for a snapshot or on a full"
        " datastore. sbd would count it as fenced, and its writes would destroy the volume when it goes on"
    )
    if options.yes or options.dry_run or sys.stdin is None or not sys.stdin.isatty():
        do = f"Fence by reservations or by the hypervisor's agent. If its host never pauses it, add {_NEVER_PAUSED}"
        raise Failure(f"nothing was changed, because {why}. {do}")
    common.print_result(f"Warning: {why}. Reservations or the hypervisor's agent are safe here.")
    changes.confirm("Are you sure that this machine is never paused?")
    options.never_paused = True


def _is_virtual() -> bool:
    with suppress(OSError):
        return run_program(("systemd-detect-virt", "--quiet", "--vm")).code == 0
    return False


def _require_programs() -> None:
    missing = [] if Path(PROGRAM).exists() else ["sbd is missing: apt-get install sbd"]
    if not Path(PROGRAM).with_name("fence_sbd").exists():
        missing.append(f"fence_sbd is missing: {install_advice('fence_sbd')}")
    if missing:
        raise Failure("; ".join(missing))


def _node_name(engine: EngineUp) -> str:
    for node in engine.nodes:
        if node.number == engine.local:
            return node.name
    raise Failure("this node is not in the nodelist of corosync.conf: add it first")
