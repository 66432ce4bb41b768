"""The service manager's stop signal: a daemon exits, for good or to be restarted.

    An operator runs `systemctl stop o2cb_controld` while /srv/vm is mounted. systemd cannot undo a stop: a daemon that
    refused would keep running unsupervised. So the daemon leaves all state in place and exits with EXIT_REPLACED, and
    the unit starts it again. That cancels the stop, and systemctl reports it.

Any other signal is refused while a filesystem needs the daemon. The units name both the signal and the exit code.
"""

from typing import Final

SIGNAL: Final = "SIGUSR1"
EXIT_REPLACED: Final = 75
"""Exit code: the daemon is still needed, and must be restarted."""


def cause(reason: str) -> str:
    """Return the exit reason for the log.

    Args:
        reason: what still needs the daemon.
    """
    return f"stopped by the service manager, but still needed; a successor takes over: {reason}"
