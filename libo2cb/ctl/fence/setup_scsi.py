"""`ocfs2_ctl fence setup scsi`, which usage/fence_setup_scsi.py describes."""

import argparse
import shlex
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import TypeAlias

from libo2cb.command import common
from libo2cb.config import Config, find_config
from libo2cb.ctl.parser import COMMAND
from libo2cb.ctl.setup import cache_question, changes, conditions, scsi
from libo2cb.ctl.setup.detour import advise_detour
from libo2cb.ctl.setup.reservations import CacheQuestion, Plan
from libo2cb.ctl.setup.restart import with_restart
from libo2cb.ctl.setup.stuck import with_reconnect, with_stuck
from libo2cb.ctl.setup.summary import summarized
from libo2cb.engine.port import EngineUp
from libo2cb.fence.secret_file import DeviceError
from libo2cb.human import clean

Planner: TypeAlias = Callable[[Config, Path, Sequence[str], EngineUp | None, CacheQuestion], Plan]


def run(options: argparse.Namespace) -> int:
    """Plan, ask, and change."""
    return set_up(options, "scsi", scsi.plan)


def set_up(options: argparse.Namespace, command: str, planner: Planner) -> int:
    """Run `fence setup scsi` or `fence setup nvme`, whichever `command` names. `planner` lists its changes."""
    return summarized(options, partial(_set_up, options, command, planner))


def _set_up(options: argparse.Namespace, command: str, planner: Planner, made: list[changes.Change]) -> int:
    config, engine = conditions.for_reservations(options.config)
    ask = partial(cache_question.answer, options)
    try:
        plan = planner(config, find_config(options.config), options.devices, engine, ask)
    except DeviceError as trouble:
        raise common.Failure(f"{trouble}; {trouble.do}") from trouble
    common.print_result("\n".join(map(clean, plan.notes)) + "\n")
    path = find_config(options.config)
    steps = with_stuck(plan.changes, config, path, plan.disks, needed=plan.needs_stuck)
    steps = with_reconnect(steps, config, path, two_node=bool(engine and engine.two_node))
    steps, then = with_restart(steps, config, path)
    if changes.apply(steps, yes=options.yes, dry_run=options.dry_run, made=made) and made:
        words = shlex.join((*cache_question.flags(plan.cache_survives), *plan.disks))
        common.print_result(
            f"\nOn every other node:   {COMMAND} fence setup {command} {words}\n"
            f"Then on every node:    {then}\n"
            f"Then on one node:      {COMMAND} validate\n"
            "If the cluster is in use already, also test a real fence. That ends all programs on NODE.\n"
            f"On another node:       {COMMAND} fence now NODE, and then reboot NODE"
        )
        advise_detour(config)
    return 0
