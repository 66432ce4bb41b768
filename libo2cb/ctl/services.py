"""What systemd is doing with the daemons, which also restart by themselves after a change of corosync.conf."""

from contextlib import suppress
from typing import Final

from libo2cb import systemd
from libo2cb.command.common import O2CB, OCFS2
from protocol.frozen import frozen

COROSYNC: Final = "corosync"


@frozen
class Service:
    """The properties of a service.

    Attributes:
        state: its ActiveState; empty without systemd.
        pid: its main process; 0 if it has none.
        has_job: whether a start, stop or restart is queued or running.
        has_failed: whether its last run ended with an error.
    """

    state: str = ""
    pid: int = 0
    has_job: bool = False
    has_failed: bool = False


def read() -> dict[str, Service]:
    """Return both daemons and corosync. One command reads them, so that a restart cannot slip between two readings."""
    names = (O2CB, OCFS2, COROSYNC)
    with suppress(OSError):
        shown = systemd.show(names, "ActiveState", "MainPID", "Job", "Result")
        return {
            name: Service(unit["ActiveState"], int(unit["MainPID"]), bool(unit["Job"]), unit["Result"] != "success")
            for name, unit in shown.items()
        }
    return dict.fromkeys(names, Service())


def is_restarting(services: dict[str, Service], daemon: str) -> bool:
    """Whether systemd is stopping or starting the daemon, and not because it has failed."""
    service = services[daemon]
    # ocfs2_controld is inactive while its start waits for o2cb_controld. Without corosync, that wait does not end.
    is_queued = service.has_job and services[COROSYNC].state == "active"
    return not service.has_failed and (is_queued or service.state in {"activating", "deactivating"})
