"""Rounds in which nodes lose their disks or the DLM's network, and stay in corosync. No operator helps."""

import time
import tomllib
from typing import Final

from tests.failures.cluster import Boot
from tests.failures.plan import Plan
from tests.failures.rounds import Family, RoundContext, _round
from tests.real.vm.lab.corosync import OCFS2

MARGIN: Final = 30
"""Seconds beyond timeouts.stuck and the fence, within which the healthy nodes must write again."""
DROP_DLM: Final = """
set -e; modprobe dummy; ip link add void up type dummy; ip route add default dev void table 9
ip rule add ipproto 6 dport 7777 table 9; ip rule add ipproto 6 sport 7777 table 9; ip route flush cache
"""
_STUCK: Final = "The node stays in corosync, and is fenced only after `timeouts.stuck`."
_ARRAY_AWAY: Final = "The array is away."


def _limit(context: RoundContext) -> float:
    text = context.cluster.run(context.nodes[-1].number, "cat /etc/ocfs2/controld.toml").check()
    return tomllib.loads(text)["timeouts"]["stuck"]


def _await_the_fence(context: RoundContext, others: list[Boot]) -> None:
    """The stuck node must also go down, although it may be unable to read that it is fenced."""
    cluster, began = context.cluster, time.monotonic()
    context.until_down()
    context.until_logged("life_fenced", others)
    marks = {job: job.progress() for boot in others for job in boot.jobs[:1]}
    with cluster.workload.resting():  # behind the large writers, one file can take longer than the margin
        cluster.until("the others write", lambda: all(job.progress() != mark for job, mark in marks.items()))
    took = time.monotonic() - began
    lines = (line for boot in others for line in cluster.lines(boot.number, OCFS2))
    fence = max(line["seconds"] for line in lines if line["event"] == "fence_answered")
    text = f"the others wrote {took:.0f} s after the fault, with a fence of {fence:.0f} s"
    cluster.notes.append(text)
    if took > _limit(context) + fence + MARGIN and not context.plan.sbd_disks:  # sbd may act first, by its own times
        context.checker.find("no recovery", text)


@_round(lambda plan: plan.paths, weight=2, family=Family.STORAGE, prolonged=_STUCK)
def loss_of_the_disks(context: RoundContext) -> None:
    boot, *others = context.nodes
    context.harm([boot])
    context.cluster.target.cut([boot.number])
    _await_the_fence(context, others)


@_round(lambda plan: plan.nodes > 2, weight=2, family=Family.NETWORK, prolonged=_STUCK)
def loss_of_the_dlm_network(context: RoundContext) -> None:
    boot, *others = context.nodes
    context.harm([boot])
    context.cluster.run(boot.number, DROP_DLM).check()
    _await_the_fence(context, others)


def _outlasts_sbd(plan: Plan) -> bool:
    """Whether the nodes decide on an outage of the array. sbd would reset them first."""
    return bool(plan.paths) and not plan.sbd_disks


@_round(lambda plan: _outlasts_sbd(plan) and plan.resets_in_an_outage, family=Family.STORAGE, prolonged=_ARRAY_AWAY)
def outage_of_an_array_with_a_cache(context: RoundContext) -> None:
    """The array may have lost its cache, so no node may go on writing."""
    context.harm(context.nodes)
    context.cluster.target.cut(context.cluster.members)
    context.until_down(len(context.nodes))


@_round(lambda plan: _outlasts_sbd(plan) and not plan.resets_in_an_outage, family=Family.STORAGE, prolonged=_ARRAY_AWAY)
def array_returns_node_by_node(context: RoundContext) -> None:
    """The last node has then stalled for longer than timeouts.stuck, but only briefly while the others could work.

    Only the setup of reservations makes I/O wait for longer than open-iscsi's 120 s.
    """
    target, (last, *others) = context.cluster.target, [boot.number for boot in context.nodes]
    target.cut([last, *others])
    time.sleep(_limit(context) + 10 if context.plan.reservations else 60)
    target.repair(others)
    time.sleep(12)
    target.repair([last])
    context.checker.await_writes(context.nodes)
    time.sleep(20)
