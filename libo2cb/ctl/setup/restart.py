"""The last step of a fence setup: restarting the daemons, which read controld.toml only when they start."""

import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from libo2cb.command.common import O2CB, OCFS2
from libo2cb.config import DEFAULT_PATH, Config
from libo2cb.ctl import services
from libo2cb.ctl.parser import COMMAND
from libo2cb.ctl.setup.changes import COMMAND_SECONDS, Change, Command, FileChange
from libo2cb.daemon import running_config, running_stack

POLL_SECONDS: Final = 0.25
_DAEMONS: Final = (O2CB, OCFS2)


def with_restart(plan: Sequence[Change], config: Config, path: Path) -> tuple[list[Change], str]:
    """The plan, followed by a restart if one is due, and what the operator has to run afterwards.

    Args:
        config: the configuration before them.
    """
    by_hand = list(plan), f"{COMMAND} replace; {COMMAND} check"
    if path != DEFAULT_PATH:
        return by_hand
    units = services.read()
    pid = units[OCFS2].pid
    corosync = units[services.COROSYNC].state if config.engine.kind == "corosync" else ""
    # After a change of corosync the daemons restart by themselves, and may read the file before it is changed.
    is_starting = corosync == "active" and any(units[it].state == "activating" or units[it].has_job for it in _DAEMONS)
    # Only systemd would start successors. Without corosync, or with another driver in the file, none would get ready.
    if not (pid or is_starting) or corosync == "failed" or running_stack.conflict(config):
        return by_hand
    edited = any(isinstance(each, FileChange) and each.path == path and each.text != each.old_text for each in plan)
    if edited or running_config.differences(config, OCFS2, pid) != []:
        words = ("systemctl", "try-restart", *_DAEMONS)
        plan = [*plan, Command("Restart the daemons; volumes stay mounted", words, await_effect=_await_daemons)]
    return list(plan), f"{COMMAND} check"


def _await_daemons() -> None:
    """Wait for a restart that had begun before ours, since try-restart skips a daemon that is between two runs.

    A plain restart would wait for it. But it would also undo a stop of the cluster since the plan was shown.
    """
    deadline = time.monotonic() + COMMAND_SECONDS
    while True:
        units = services.read()
        awaited = [daemon for daemon in _DAEMONS if services.is_restarting(units, daemon)]
        if not awaited:
            return
        if time.monotonic() >= deadline:
            raise TimeoutError(f"{awaited[0]} is not ready after {COMMAND_SECONDS:g} s. See why: {COMMAND} check")
        time.sleep(POLL_SECONDS)
