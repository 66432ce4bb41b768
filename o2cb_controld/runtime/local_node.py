"""Lets an idle node take on a new cluster name, node id or address, with the driver dlm.

The DLM's entry for the local node may be removed only under the service lock, which ocfs2_controld holds for its whole
run. So a restart of the daemons would renew that entry only if both were down at the same moment. Instead, a starting
o2cb_controld removes outdated entries before it reads the kernel, and has systemd restart ocfs2_controld to get the
lock. systemd holds that start back until this daemon is ready.

Nothing is done while a lockspace exists, and whatever fails leaves the entries as they are. Status then asks for a
restart. The functions that take the configuration block.
"""

import os
import time
from contextlib import suppress
from ipaddress import ip_address
from typing import Final, NamedTuple

from libo2cb.choose import choose_dlm, in_sandbox
from libo2cb.config import Config
from libo2cb.daemon.running_stack import take_down, users_of
from libo2cb.engine.port import EngineUp
from libo2cb.errors import O2cbError
from libo2cb.kernel.dlm.nodes import DlmNodes
from libo2cb.kernel.locks import Descriptor, LockDirectory
from libo2cb.programs import run_program

EXIT_SECONDS: Final = 10.0
"""How long an idle ocfs2_controld gets to exit."""
POLL_SECONDS: Final = 0.05
_OWN_UNIT: Final = "o2cb_controld.service"
_OTHER_UNIT: Final = "ocfs2_controld.service"


class LocalNode(NamedTuple):
    """This node, as the membership layer has it. The address is empty if the nodelist lacks the node."""

    cluster: str
    number: int
    address: str

    @classmethod
    def of(cls, engine: EngineUp) -> "LocalNode":
        """Take it from the event."""
        return cls(
            engine.cluster, engine.local, next((n.address for n in engine.nodes if n.number == engine.local), "")
        )


def remove_if_outdated(config: Config, wanted: LocalNode) -> bool:
    """Remove all node entries if the local one is not the wanted one and nothing uses it. Return whether it did."""
    with suppress(O2cbError, OSError, ValueError):  # ValueError: the new address is unusable, so the old one stays
        if _is_outdated(config, wanted) and not users_of(config) and (lock := _service_lock(config)):
            with lock:
                if not users_of(config):  # a mount may have begun before the lock was ours
                    take_down(config)
                    return True
    return False


def may_restart(config: Config) -> bool:
    """Whether no lockspace exists, and systemd would start a successor of this daemon."""
    with suppress(OSError):
        return not (in_sandbox(config) or users_of(config)) and _property(_OWN_UNIT, "MainPID") == str(os.getpid())
    return False


def _is_outdated(config: Config, wanted: LocalNode) -> bool:
    found = (node for node in DlmNodes(choose_dlm(config)).nodes() if node.local and node.complete)
    return any((it.number, ip_address(it.addresses[0])) != (wanted.number, ip_address(wanted.address)) for it in found)


def _service_lock(config: Config) -> Descriptor | None:
    locks = LockDirectory(config.sockets.run)
    if lock := locks.claim_service():
        return lock
    if not may_restart(config):
        return None
    if _property(_OTHER_UNIT, "ActiveState") in {"inactive", "failed"} and not _property(_OTHER_UNIT, "Job"):
        return None  # the lock's holder was started by hand
    _queue("try-restart")
    if (lock := _await_lock(config, locks)) or users_of(config):
        return lock
    # A daemon that was replaced or killed has left the lock with systemd, which lets go of it only at a stop.
    try:
        _queue("stop")
        return _await_lock(config, locks)
    finally:
        _queue("start")


def _await_lock(config: Config, locks: LockDirectory) -> Descriptor | None:
    deadline = time.monotonic() + EXIT_SECONDS
    while (lock := locks.claim_service()) is None and not users_of(config) and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)
    return lock


def _queue(job: str) -> None:
    run_program(("systemctl", "--no-block", job, _OTHER_UNIT), EXIT_SECONDS)


def _property(unit: str, name: str) -> str:
    return run_program(("systemctl", "show", "--value", f"--property={name}", unit), EXIT_SECONDS).stdout.strip()
