"""The daemon's interfaces to the outside, and the state machine's view of the configuration."""

import hashlib
import os
import time
from pathlib import Path
from typing import Final

from libo2cb.choose import choose_setup, in_sandbox, lock_protocol
from libo2cb.config import Config
from libo2cb.config.scope import reconnect_seconds
from libo2cb.daemon.cli import VERSION
from libo2cb.daemon.logs import Logger
from libo2cb.engine.port import ChannelPort, MembershipPort
from libo2cb.fence.methods import method_for
from libo2cb.kernel.locks import LockDirectory
from ocfs2_controld.core.driver import Driver
from ocfs2_controld.core.port import DriverPort
from ocfs2_controld.core.settings import FencingKind, Settings
from ocfs2_controld.runtime.mount_table import Volumes
from protocol.frozen import frozen
from protocol.handshake import standard

MACHINE_ID: Final = Path("/etc/machine-id")


@frozen
class Ports:
    """The daemon's interfaces to the outside.

    Attributes:
        membership: corosync's membership and quorum.
        channel: the CPG group.
        volumes: the mount table.
        locks: the run directory's lock files.
        trusted: uids of trusted clients and servers (invariant 14).
    """

    membership: MembershipPort
    channel: ChannelPort
    driver: DriverPort
    volumes: Volumes
    locks: LockDirectory
    trusted: frozenset[int]


def settings(config: Config, driver: Driver, logger: Logger) -> Settings:
    """Return the state machine's settings from the configuration."""
    return Settings(
        boot=logger.origin.boot,
        incarnation=logger.origin.incarnation,
        pid=os.getpid(),
        driver=driver,
        port=config.cluster.port,
        blocks=standard(config.cluster.port, VERSION, lock_protocol(config), round(time.time())).blocks(),
        fencing=FencingKind(config.fencing.mode),
        mount_seconds=config.timeouts.mount,
        grace_seconds=config.timeouts.grace,
        cluster=config.cluster.name or "",
        report_after=config.status.waiting,
        fence_retry_seconds=config.fencing.retry,
        max_fence_retry=config.fencing.retry_max,
        restart_seconds=config.timeouts.restart,
        reconnect_seconds=reconnect_seconds(config),
        join_delay_seconds=config.timeouts.join_delay,
        setup=choose_setup(config),
        join_seconds=config.timeouts.join,
        survivor=config.fencing.survivor or "",
        fence_delay_seconds=config.fencing.survivor_delay,
        machine=_machine(config),
        fence_attempt=method_for(config.fencing).description.attempt,
        fence_agents=_fence_agents(config),
        same_disks=config.cluster.same_disks,
        diskless=config.node.diskless,
        fence_effect=method_for(config.fencing).assumed_effect,
        # Heartbeat fencing only waits, so a call of it cannot hit a new boot.
        fence_call_seconds=0.0 if method_for(config.fencing).description.heartbeat else config.fencing.timeout,
    )


def _fence_agents(config: Config) -> tuple[str, ...] | None:
    if not config.fencing.is_automatic:
        return None
    return tuple(sorted({Path(device.agent).name for device in config.fencing.device}))


def _machine(config: Config) -> str:
    """Identify this machine across its boots. systemd asks that the machine id itself never leaves it."""
    try:
        identity = os.fsencode(str(config.kernel.root)) if in_sandbox(config) else MACHINE_ID.read_bytes().strip()
    except OSError:
        return ""
    return hashlib.sha256(b"ocfs2_controld " + identity).hexdigest()[:16] if identity else ""
