"""`ocfs2_ctl fence now`, which usage/fence_now.py describes."""

import argparse
import shlex
import sys
from typing import Final

from libo2cb.client.report import ask, server_uids
from libo2cb.command import common
from libo2cb.command.common import OCFS2, Failure
from libo2cb.config import Config
from libo2cb.ctl.operands import reported_node
from libo2cb.fence.scsi.topology import names_reservations
from libo2cb.human import clean, names
from libo2cb.status.facts import Facts, NoAnswer
from libo2cb.status.schema import Ocfs2Report
from protocol import client

MAX_SECONDS: Final = 86400.0
"""The daemon bounds each call of an agent, and always answers. How long that takes depends on the agents' options."""


def run(options: argparse.Namespace) -> int:
    """Ask the daemon for the fence, and wait for its result."""
    return fence_now(common.configuration(options.config), options.node, sure=options.sure)


def fence_now(config: Config, node: str, *, sure: bool) -> int:
    """Fence a node, and return the exit code 0 when that has succeeded.

    Args:
        sure: do not ask for confirmation.

    Raises:
        Failure: the request was not confirmed, or was refused, or the fence has failed.
        Unanswered: the daemon has stopped answering.
    """
    if config.kernel.driver == "classic":
        raise Failure("kernel.driver is classic, which has no fence devices: a node fences itself by disk heartbeat")
    report = common.ask_for(Ocfs2Report, config, common.REPORT_TIMEOUT)
    if isinstance(report, NoAnswer):
        raise Failure(f"{report.daemon} does not answer: {report.why}; {report.do}")
    try:
        node = reported_node(report, node)
    except Failure as failure:
        if not any(map(names_reservations, config.fencing.device)):
            raise
        raise Failure(f"{failure}. A removed node keeps its SCSI key: ocfs2_ctl check says how to remove it") from None
    _check(report, node)
    if not sure:
        _confirm(report, node)
    answer = ask(OCFS2, config.sockets.clients, server_uids(config), client.Fence(node), MAX_SECONDS)
    if answer.code:
        raise Failure(f"{clean(node)} was not fenced: {answer.text}")
    common.print_result(f"{clean(node)} is fenced. It has to be rebooted before it can mount again.")
    return 0


def _check(report: Ocfs2Report, node: str) -> None:
    """Refuse before the confirmation what the daemon is sure to refuse after it."""
    if report.declared_diskless:
        raise Failure("this node has no shared disk, and fences nobody; run the command on another node")
    if report.fencing.kind != "command":
        ack = f"ocfs2_ctl fence ack {shlex.quote(node)}"
        raise Failure(f"no fence device is configured; power {clean(node)} off, then run {ack}")
    if report.fencing.heartbeat and _is_running(report, node):
        raise Failure(
            f"heartbeat fencing cannot reset a running node: power {clean(node)} off, and the others recover it"
        )
    if node == report.local_name:
        raise Failure(f"{clean(node)} is this node; run the command on another node")


def _is_running(report: Ocfs2Report, node: str) -> bool:
    return any(peer.name == node and peer.number in report.engine.members for peer in report.nodes)


def _confirm(report: Ocfs2Report, node: str) -> None:
    if not sys.stdin.isatty():
        raise Failure("cannot ask for confirmation: stdin is not a terminal. Use --yes-i-am-sure")
    if _is_running(report, node):
        title = Facts(ocfs2=report).fs_name
        mounted = [title(g.fs) for g in report.groups if any(member.name == node for member in g.members)]
        state = f"is running{f' and uses {names(mounted)}' if mounted else ''}. Without its vote quorum may be lost"
    else:
        state = "cannot be reached from here, and may still be running"
    sys.stderr.write(
        f"{clean(node)} {state}.\n"
        "It will be powered off or cut off from the storage, and loses what it has not written yet.\n"
        "Type the node's name to fence it: "
    )
    sys.stderr.flush()
    if sys.stdin.readline().rstrip("\n") != node:
        raise Failure(f"that is not {clean(node)}: nothing was fenced")
