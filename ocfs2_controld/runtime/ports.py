"""What the daemon works with, and what its mind has of the configuration."""

import os
from collections.abc import Callable

from libo2cb.choose import choose_setup, lock_protocol
from libo2cb.config import Config
from libo2cb.daemon.cli import VERSION
from libo2cb.daemon.logs import Logger
from libo2cb.engine.port import ChannelPort, MembershipPort
from libo2cb.kernel.locks import LockDirectory
from libo2cb.kernel.semaphores import NoRefs, RegionRefs
from ocfs2_controld.core.settings import FencingKind, Settings
from ocfs2_controld.drivers.dlm.monitor import Presence
from ocfs2_controld.drivers.links.kernel import KernelHands
from ocfs2_controld.runtime.mount_table import Volumes
from protocol.frozen import frozen
from protocol.handshake import standard


@frozen
class Ports:
    """What the daemon works with.

    Attributes:
        membership: the engine's membership.
        channel: the engine's channel.
        hands: the kernel's tree.
        volumes: the mount table.
        locks: the run directory's lock files.
        refs: the kernel's counts of who holds a region by hand.
        trusted: uids of clients and servers that are believed (law 14).
        refusal: errno and sentence while this kernel cannot serve any MOUNT; for threads.
        dlm: with that driver, the monitor and the events of lockspaces.
    """

    membership: MembershipPort
    channel: ChannelPort
    hands: KernelHands
    volumes: Volumes
    locks: LockDirectory
    trusted: frozenset[int]
    refs: RegionRefs = NoRefs()
    refusal: Callable[[], tuple[int, str] | None] = lambda: None
    dlm: Presence | None = None


def settings(config: Config, logger: Logger) -> Settings:
    """What the mind has of the configuration."""
    return Settings(
        boot=logger.origin.boot,
        incarnation=logger.origin.incarnation,
        pid=os.getpid(),
        port=config.cluster.port,
        blocks=standard(config.cluster.port, VERSION, lock_protocol(config)).blocks(),
        fencing=FencingKind[config.fencing.way.upper()],
        mount_seconds=config.timeouts.mount,
        grace_seconds=config.timeouts.grace,
        cluster=config.cluster.name or "",
        naming_seconds=config.status.waiting,
        fence_retry_seconds=config.fencing.retry,
        fence_retry_most=config.fencing.retry_max,
        join_delay_seconds=config.timeouts.join_delay,
        setup=choose_setup(config),
        dlm=config.kernel.driver == "dlm",
        join_seconds=config.timeouts.join,
        survivor=config.fencing.survivor or "",
        fence_delay_seconds=config.fencing.head_start,
    )
