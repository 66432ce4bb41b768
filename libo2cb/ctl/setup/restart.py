"""The last step of a fence setup: restarting the daemons, which read controld.toml only when they start."""

from collections.abc import Sequence
from pathlib import Path

from libo2cb.config import DEFAULT_PATH, Config
from libo2cb.ctl.parser import COMMAND
from libo2cb.ctl.setup.changes import Change, Command, FileChange, unit_property
from libo2cb.daemon import running_config, running_stack
from libo2cb.tools.common import O2CB, OCFS2


def with_restart(plan: Sequence[Change], config: Config, path: Path) -> tuple[list[Change], str]:
    """The plan, followed by a restart if one is due, and what the operator has to run afterwards.

    Args:
        config: the configuration before them.
    """
    pid = unit_property(f"{OCFS2}.service", "MainPID") if path == DEFAULT_PATH else ""
    corosync = _state("corosync") if pid and config.engine.kind == "corosync" else ""
    runs = pid.isdecimal() and int(pid) != 0
    # After a change of corosync the daemons restart by themselves, and may read the file before it is changed.
    is_starting = corosync == "active" and "activating" in {_state(O2CB), _state(OCFS2)}
    # Only systemd would start successors. Without corosync, or with another driver in the file, none would get ready.
    if not (runs or is_starting) or corosync == "failed" or running_stack.conflict(config):
        return list(plan), f"{COMMAND} replace; {COMMAND} check"
    edited = any(isinstance(each, FileChange) and each.path == path and each.text != each.old_text for each in plan)
    if edited or running_config.differences(config, OCFS2, int(pid)) != []:
        plan = [*plan, Command("Restart the daemons; volumes stay mounted", ("systemctl", "try-restart", O2CB, OCFS2))]
    return list(plan), f"{COMMAND} check"


def _state(service: str) -> str:
    return unit_property(f"{service}.service", "ActiveState")
