"""Settings of ocfs2_controld's controller for tests, which name only what matters to them."""

from libo2cb.fence.proof import STOPS
from libo2cb.status.setup import DEFAULT_SETUP
from ocfs2_controld.core.settings import FencingKind, Settings

_USUAL = {
    "port": 7777,
    "blocks": b"",
    "fencing": FencingKind.MANUAL,
    "mount_seconds": 300.0,
    "grace_seconds": 30.0,
    "cluster": "",
    "report_after": 5.0,
    "fence_retry_seconds": 5.0,
    "max_fence_retry": 60.0,
    "join_delay_seconds": 30.0,
    "setup": DEFAULT_SETUP,
    "join_seconds": 10.0,
    "survivor": "",
    "fence_delay_seconds": 0.0,
    "restart_seconds": 0.0,
    "reconnect_seconds": 0.0,
    "fence_attempt": "fence command",
    "machine": "",
    "fence_agents": None,
    "fence_effect": STOPS,
    "fence_call_seconds": 0.0,
    "same_disks": (),
    "diskless": False,
}


def settings_for(boot, incarnation, pid, driver, **fields):
    return Settings(boot, incarnation, pid, driver, **(_USUAL | fields))
