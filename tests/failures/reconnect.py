"""Rounds in which a node is cut off while the cluster gives it time to reconnect."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from tests.failures.cluster import Boot
from tests.failures.plan import Plan
from tests.failures.rounds import Family, RoundContext, _replace_daemons, _round
from tests.real.vm.lab.corosync import OCFS2

SECONDS: Final = 45
"""What the setup writes on Proxmox VE."""
CUT_SECONDS: Final = 30
_CONFIG: Final = "/etc/ocfs2/controld.toml"
_BLAMING: Final = ("connection_dead", "recovery_stuck")
_WAITS: Final = "Writers wait for the cut or `timeouts.reconnect`, and then for TCP's next retransmission."


def _fits(plan: Plan) -> bool:
    return plan.nodes > 2 and not plan.sbd_disks and not plan.is_site


def _gets_the_time(plan: Plan) -> bool:
    """A node that shares a GFS2 volume with two others is fenced at once, whatever the setting."""
    return _fits(plan) and "gfs2" not in plan.filesystems


def _restart_with(context: RoundContext, edit: str) -> None:
    def restart(boot: Boot) -> None:
        context.cluster.run(boot.number, f"sed -i '{edit}' {_CONFIG}").check()
        _replace_daemons(context, boot)

    context.cluster.each(restart, context.cluster.running)


@contextmanager
def time_to_reconnect(context: RoundContext) -> Iterator[None]:
    """Set the key for one round. The others would only take longer with it. Removing it also forgets its uses."""
    _restart_with(context, rf"s/^\[timeouts\]/&\nreconnect = {SECONDS}/")
    context.checker.await_writes(context.nodes)
    context.forget_the_log()  # the first daemon that is back logs the others as lost
    yield
    _restart_with(context, "/^reconnect = /d")


def _blamed(context: RoundContext) -> list[str]:
    problems = (line for boot in context.nodes for line in context.cluster.lines(boot.number, OCFS2, "kernel_problem"))
    return [line["cause"] for line in problems if line["kind"] in _BLAMING]


@_round(_gets_the_time, family=Family.NETWORK, prolonged=_WAITS)
def cut_that_ends_in_time(context: RoundContext) -> None:
    """Nobody is harmed, and no node is blamed while the kernels find each other again."""
    with time_to_reconnect(context):
        before = len(_blamed(context))
        context.cluster.isolate([context.nodes[0].number])
        time.sleep(CUT_SECONDS)
        context.cluster.heal()
        context.checker.await_writes(context.nodes)
        if context.has_logged("fence_begun"):
            context.checker.find("healthy node lost", f"a fence began although the cut ended after {CUT_SECONDS} s")
        if len(blamed := _blamed(context)) > before:
            context.checker.find("false alarm", blamed[-1])


@_round(_fits, family=Family.NETWORK, prolonged=_WAITS)
def cut_that_ends_with_its_time(context: RoundContext) -> None:
    """The node meets its fence on the way back, and either goes on or resets."""
    with time_to_reconnect(context):
        victim, *others = context.nodes
        context.isolate([victim])
        context.until_logged("life_lost", others)
        context.nap(SECONDS - 3, SECONDS + 1)
        context.cluster.heal()
        time.sleep(context.plan.detection)
        context.checker.await_writes(context.nodes)
