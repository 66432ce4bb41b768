"""The sides for those who know the DLM from dlm_controld, as the configuration has them."""

from collections.abc import Callable
from functools import partial

from libo2cb import choose
from libo2cb.config import Config
from libo2cb.daemon.logs import Logger
from ocfs2_controld.core.events import Acknowledged, Barred, Event
from ocfs2_controld.core.plugin import Side
from ocfs2_controld.plugins.dlm_guard.plugin import RivalWatch
from ocfs2_controld.plugins.dlm_tool.server import DlmTool
from ocfs2_controld.plugins.grow.plugin import Refresher
from ocfs2_controld.plugins.plocks.plugin import PlockSide
from protocol import dlm_controld, grow


def for_dlm_users(
    config: Config,
    logger: Logger,
    *,
    tell: Callable[[Event], None],
    evict: Callable[[int, str], None],
    plocks: PlockSide | None,
) -> list[Side]:
    """The answers to dlm_tool, the refresh for ocfs2_grow, and the look-out for dlm_controld."""
    sides: list[Side] = []
    real = not choose.in_sandbox(config)
    if real if config.sockets.dlm_tool is None else config.sockets.dlm_tool:
        sides.append(DlmTool(config, logger, lambda node, uid: tell(Acknowledged(node, uid)), plocks))
    if real:
        sides.append(Refresher(config.sockets.run, choose.channel(config, grow.CHANNEL), logger.write))
    if config.engine.kind == "corosync":
        from libo2cb.engine.corosync.handles import group_members  # noqa: PLC0415 (the sandbox does without corosync)

        channel = partial(choose.channel, config, dlm_controld.GROUP)
        members = partial(group_members, dlm_controld.GROUP.encode())
        sides.append(RivalWatch(channel, members, lambda why, sure: tell(Barred(why, sure)), evict, logger.write))
    return sides
