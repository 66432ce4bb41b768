"""`ocfs2_ctl fence ack`, which usage/fence_ack.py describes."""

import argparse
import asyncio
import shlex
import sys
from typing import Final

from libo2cb.choose import in_sandbox
from libo2cb.client.report import ask, server_uids
from libo2cb.command import common
from libo2cb.command.common import OCFS2, Failure
from libo2cb.config import Config
from libo2cb.ctl.operands import reported_node
from libo2cb.ctl.parser import COMMAND
from libo2cb.drivers import traits
from libo2cb.fence import still_running
from libo2cb.human import clean, names
from libo2cb.status.facts import Facts, NoAnswer
from libo2cb.status.schema import Lost, O2cbReport, Ocfs2Report
from protocol import client

_ADDRESS_SECONDS: Final = 0.4
"""With the probe, an acknowledgement takes at most 2 s longer."""


def run(options: argparse.Namespace) -> int:
    """Pass the acknowledgement to the daemon."""
    return acknowledge(common.configuration(options.config), options.node, sure=options.sure, cut_off=options.cut_off)


def acknowledge(config: Config, node: str, *, sure: bool, cut_off: bool = False) -> int:
    """Tell the daemon that every failed boot of a node has ended, and return the exit code 0.

    Args:
        sure: skip the confirmation prompts.
        cut_off: the node may still run, because the operator has cut it off from the storage.

    Raises:
        Failure: the node does not await fencing or still runs, the operator did not confirm, or the daemon refuses.
        Unanswered: the daemon does not answer.
    """
    if traits(config.kernel.driver).disk_heartbeat:
        raise Failure(
            "kernel.driver is classic, which needs no acknowledgement: the disk heartbeat detects failed nodes"
        )
    report = common.ask_for(Ocfs2Report, config, common.REPORT_TIMEOUT)
    if isinstance(report, NoAnswer):
        raise Failure(f"{report.daemon} does not answer: {report.why}; {report.do}")
    node = reported_node(report, node)
    boots = _unfenced_boots(report, node)
    if not boots:
        waiting = names(sorted({lost.name for lost in _unfenced(report)}), "")
        others = f"awaiting it: {waiting}" if waiting else "nor does any other node"
        raise Failure(f"{node} does not await fencing, so there is nothing to acknowledge; {others}")
    title = Facts(ocfs2=report).fs_name
    groups = names([title(g.fs) for g in report.groups if any(lost.name == node for lost in g.lost)], "")
    minority = not report.engine.quorate or report.votes_lowered
    if minority:
        sys.stderr.write(
            f"Warning: this node has no majority. {clean(node)} and the other absent nodes may be running with it.\n"
            "If they are, this node and they will corrupt the volumes, and healthy nodes will be reset.\n"
        )
    if not sure:
        _confirm(node, groups, minority=minority, cut_off=cut_off)
    if not cut_off and traits(config.kernel.driver).lockspaces and not in_sandbox(config):
        _require_silence(config, report, node)
    for boot in boots:
        message = client.Fenced(node, boot)
        answer = ask(OCFS2, config.sockets.clients, server_uids(config), message)
        if answer.code and _awaits_fence(config, node, boot):
            raise Failure(f"ocfs2_controld refuses the acknowledgement for {node}: {answer.text}")
    others = names(sorted({lost.name for lost in _unfenced(report)} - {node}), "")
    waits = [*([] if report.engine.quorate else ["quorum"]), *([f"the fence of {others}"] if others else [])]
    outlook = f"recovery still waits for {' and '.join(waits)}" if waits else f"{groups or 'mounts'} can resume"
    common.print_result(f"{clean(node)} counts as fenced; {outlook}. See: {COMMAND} status")
    return 0


def _require_silence(config: Config, report: Ocfs2Report, node: str) -> None:
    """Raise Failure if the node's kernel still has a lockspace."""
    o2cb = common.ask_for(O2cbReport, config, _ADDRESS_SECONDS)
    # After a change of the nodelist, the kernels keep the old addresses.
    in_kernel = {} if isinstance(o2cb, NoAnswer) else {entry.number: entry.address for entry in o2cb.nodes}
    configured = {entry.number: entry.address for entry in report.engine.nodelist}
    local = next((entry.number for entry in report.engine.nodelist if entry.name == report.local_name), 0)
    lives = {peer.number: peer.life for peer in report.nodes if peer.up is not None}
    routes: list[still_running.Route] = []
    for lost in _unfenced(report):
        is_displaced = lost.code == "node_replaced"
        if lost.name == node and still_running.is_probed(lost.life, lives.get(lost.number), is_displaced=is_displaced):
            members, port = report.engine.members, config.cluster.port
            routes += still_running.routes(local, lost.number, members, port, in_kernel, configured)
    if route := asyncio.run(still_running.answering(routes)):
        raise Failure(still_running.refusal(node, route, f"{COMMAND} fence ack {shlex.quote(node)}"))


def _awaits_fence(config: Config, node: str, boot: str) -> bool:
    """Whether this boot may still await fencing.

    A node can be listed twice: with a known boot and with an unseen one. Acknowledging one can settle both, and the
    daemon then refuses the second acknowledgement, which is not an error.
    """
    report = common.ask_for(Ocfs2Report, config, common.REPORT_TIMEOUT)
    return isinstance(report, NoAnswer) or boot in _unfenced_boots(report, node)


def _unfenced(report: Ocfs2Report) -> list[Lost]:
    everyone = [*report.unfenced, *(lost for group in report.groups for lost in group.lost)]
    return [lost for lost in everyone if not lost.fenced]


def _unfenced_boots(report: Ocfs2Report, node: str) -> list[str]:
    """The boot ids of a node that await fencing; "" for a boot that nobody has seen."""
    boots = (lost.life.partition("/")[2] for lost in _unfenced(report) if lost.name == node)
    return list(dict.fromkeys("" if boot == "unknown" else boot for boot in boots))


def _confirm(node: str, groups: str, *, minority: bool, cut_off: bool) -> None:
    """Ask for different answers, so that none is typed from habit. Raises Failure unless all match."""
    if not sys.stdin.isatty():
        raise Failure("cannot ask for confirmation: stdin is not a terminal; use --yes-i-am-sure")
    state, short = ("cut off from all shared disks", "cut off") if cut_off else ("powered off", "off")
    sys.stderr.write(
        f"Is {clean(node)} {state}, and will it stay {short} until it is rebooted?\n"
        f"If it {'can still write' if cut_off else 'is still running'}, its writes will corrupt"
        f" {groups or 'what it had mounted'}.\n"
    )
    if _prompt(f"Type the node's name if it is {short}: ") != node:
        raise Failure(f"that is not {node}: nothing was acknowledged")
    if _prompt(f'Have you verified that it is {short}, and not just unreachable? Type "off": ') != "off":
        raise Failure("nothing was acknowledged")
    if minority and _prompt('Have you verified that no majority is running elsewhere? Type "none": ') != "none":
        raise Failure(f"nothing was acknowledged; run {COMMAND} status on the other nodes")


def _prompt(question: str) -> str:
    sys.stderr.write(question)
    sys.stderr.flush()
    return sys.stdin.readline().rstrip("\n")
