"""Carries out the actions with which an idle node takes on a new identity. move.py decides on them.

The DLM's entry for the local node may be removed only under the service lock, which ocfs2_controld holds for its whole
run. So a restart of the daemons would renew that entry only if both were down at the same moment. Instead, a starting
o2cb_controld removes outdated entries before it adopts them, and has systemd restart ocfs2_controld to get the
lock. systemd holds that start back until this daemon is ready.

Nothing is done while a lockspace exists, and whatever fails leaves the entries as they are. All functions block.
"""

import os
import time
from contextlib import suppress
from typing import Final

from libo2cb import systemd
from libo2cb.choose import in_sandbox
from libo2cb.config import Config
from libo2cb.daemon.running_stack import take_down, users_of
from libo2cb.errors import O2cbError
from libo2cb.kernel.locks import Descriptor, LockDirectory
from libo2cb.programs import run_program
from o2cb_controld.actions import CheckRestart, RemoveEntries
from o2cb_controld.events import EntriesRemoved, MoveOutcome, RestartChecked

EXIT_SECONDS: Final = 10.0
"""How long an idle ocfs2_controld gets to exit."""
POLL_SECONDS: Final = 0.05
_OWN_UNIT: Final = "o2cb_controld.service"
_OTHER_UNIT: Final = "ocfs2_controld.service"
_COROSYNC_UNIT: Final = "corosync.service"


def carry_out(config: Config, action: CheckRestart | RemoveEntries) -> RestartChecked | EntriesRemoved:
    """Run an action of the move, and return its result."""
    if isinstance(action, CheckRestart):
        return RestartChecked(_may_restart(config))
    return EntriesRemoved(_remove_entries(config))


def _remove_entries(config: Config) -> MoveOutcome:
    with suppress(O2cbError, OSError):
        if users_of(config):
            return MoveOutcome.BUSY
        if isinstance(lock := _service_lock(config), MoveOutcome):
            return lock
        with lock:
            if users_of(config):  # a mount may have begun before the lock was ours
                return MoveOutcome.BUSY
            take_down(config)
            return MoveOutcome.POSSIBLE
    return MoveOutcome.IMPOSSIBLE


def _may_restart(config: Config) -> MoveOutcome:
    """Whether no lockspace exists, and systemd would start a successor of this daemon.

    The start of either daemon starts corosync too. It would undo a `systemctl stop corosync` that has just unmounted.
    """
    if in_sandbox(config):
        return MoveOutcome.IMPOSSIBLE
    if users_of(config):
        return MoveOutcome.BUSY
    with suppress(OSError):
        if _property(_OWN_UNIT, "MainPID") == str(os.getpid()):
            return MoveOutcome.BUSY if _property(_COROSYNC_UNIT, "Job") else MoveOutcome.POSSIBLE
    return MoveOutcome.IMPOSSIBLE


def _service_lock(config: Config) -> Descriptor | MoveOutcome:
    """The service lock, or why it cannot be had."""
    locks = LockDirectory(config.sockets.run)
    if lock := locks.claim_service():
        return lock
    if (outcome := _may_restart(config)) is not MoveOutcome.POSSIBLE:
        return outcome
    if _property(_OTHER_UNIT, "ActiveState") in {"inactive", "failed"} and not _property(_OTHER_UNIT, "Job"):
        return MoveOutcome.IMPOSSIBLE  # the lock's holder was started by hand
    _queue("try-restart")
    if (result := _await_lock(config, locks)) is not MoveOutcome.IMPOSSIBLE:
        return result
    # A daemon that was replaced or killed has left the lock with systemd, which lets go of it only at a stop.
    try:
        _queue("stop")
        return _await_lock(config, locks)
    finally:
        _queue("start")


def _await_lock(config: Config, locks: LockDirectory) -> Descriptor | MoveOutcome:
    deadline = time.monotonic() + EXIT_SECONDS
    while (lock := locks.claim_service()) is None:
        if users_of(config):
            return MoveOutcome.BUSY
        if time.monotonic() >= deadline:
            return MoveOutcome.IMPOSSIBLE
        time.sleep(POLL_SECONDS)
    return lock


def _queue(job: str) -> None:
    run_program(("systemctl", "--no-block", job, _OTHER_UNIT), EXIT_SECONDS)


def _property(unit: str, name: str) -> str:
    return systemd.unit_property(unit, name, EXIT_SECONDS)
