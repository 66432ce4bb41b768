"""Checks the cluster as corosync reports it, which needs no daemon, and then the daemons' status."""

from collections.abc import Collection, Iterator

from libo2cb import peer_check as messages
from libo2cb.config import Config
from libo2cb.drivers import traits
from libo2cb.engine.advice import (
    BRING_UP,
    SAMPLE,
    SAMPLE_DANGER,
    SET_UP_COROSYNC,
    device_without_vote,
    is_sample,
    quorum_advice,
)
from libo2cb.engine.corosync.nodelist import TWO_NODE_LEFT
from libo2cb.engine.kinds import remedies_for
from libo2cb.engine.port import EngineUp, Members
from libo2cb.errors import O2cbError
from libo2cb.kernel.limits import bad_cluster_name, check_identity, node_limits
from libo2cb.status.causes import causes
from libo2cb.status.check_line import CheckLine, failed, note, passed, skipped
from libo2cb.status.facts import Facts
from libo2cb.status.findings_nodes import NODE_UNREACHABLE, SAMPLE_CONFIGURATION
from libo2cb.status.reason import MEMBERSHIP_DOWN, NO_QUORUM
from libo2cb.status.redundancy import NodeState, node_state
from libo2cb.status.verdict import Verdict, findings
from libo2cb.volumes import doubtful_inode
from protocol.identity import NodeIdentity


def check_nodelist(config: Config, engine: EngineUp) -> Iterator[CheckLine]:
    """Whether the kernel can hold the cluster's name and its nodes."""
    if is_sample(engine.cluster, (node.address for node in engine.nodes)):
        yield failed("names", f"{SAMPLE}: {SAMPLE_DANGER}", SET_UP_COROSYNC)
        return
    remedies, kind, found = remedies_for(config.engine.kind, config.kernel.driver), config.engine.kind, []
    if why := bad_cluster_name(engine.cluster):
        found.append(failed("names", f'cluster "{engine.cluster}": {why}', remedies.cluster))
    elif config.cluster.name not in {None, engine.cluster}:
        what = f"{kind} runs cluster {engine.cluster}, but cluster.name is {config.cluster.name}"
        found.append(failed("names", what, f"correct cluster.name in controld.toml, or {remedies.cluster_key}"))
    if all(node.number != engine.local for node in engine.nodes):
        found.append(failed("names", f"this node, id {engine.local}, is not in the nodelist", "add it to the nodelist"))
    limits = node_limits(config.kernel.driver, next((n.address for n in engine.nodes if n.number == engine.local), ""))
    for node in engine.nodes:
        try:
            check_identity(NodeIdentity(node.number, node.address, config.cluster.port, node.name), remedies, limits)
        except O2cbError as error:
            found.append(failed("names", f"{error.head()}: {error.why}", error.do))
        if node.unreached:
            found.append(failed("names", f"other nodes cannot reach {node.name}: {node.unreached}", node.do))
    me = messages.nodelist(engine.nodes).get(str(engine.local))
    yield from found or [passed("names", f"this is {me} in cluster {engine.cluster}")]
    for text in engine.notes:
        yield failed("quorum", *TWO_NODE_LEFT) if text == ": ".join(TWO_NODE_LEFT) else note("names", text)


def check_quorum(config: Config, engine: EngineUp, members: Members, facts: Facts | None = None) -> CheckLine:
    """Whether the cluster has quorum, and all its nodes. The daemons' facts tell whether a missing one may write."""
    missing = " ".join(node.name for node in engine.nodes if node.number not in members.members)
    here = f"{len(members.members)} of {len(engine.nodes)} nodes" + (f", missing: {missing}" if missing else "")
    if members.quorate and not missing:
        return passed("quorum", f"quorate with {here}")
    if members.quorate:
        absent = (node.number for node in engine.nodes if node.number not in members.members)
        settled = facts is not None and all(_needs_nothing(facts, number) for number in absent)
        return (note if settled else failed)("quorum", f"quorate with {here}", BRING_UP)
    do = quorum_advice(engine.votes, members.members, (node.number for node in engine.nodes), config.kernel.driver)
    return (note if traits(config.kernel.driver).disk_heartbeat else failed)("quorum", f"no quorum with {here}", do)


def _needs_nothing(facts: Facts, absent: int) -> bool:
    """Whether nothing waits for an absent node, so that status is OK without it."""
    if facts.ocfs2 is None:
        return facts.classic
    deferred = any(lost.number == absent and lost.deferred for lost in facts.ocfs2.unfenced)
    return deferred or node_state(facts, absent) is NodeState.OFFLINE


def check_quorum_device(engine: EngineUp, members: Members, with_vote: Collection[int] | None) -> CheckLine:
    """Whether the configured quorum device votes for every member. `with_vote` is None if that could not be read."""
    if with_vote is None:
        return skipped("quorum", "cannot tell whether the quorum device votes", "corosync-quorumtool -s")
    if without := [n.name for n in engine.nodes if n.number in members.members and n.number not in with_vote]:
        do = (
            "on those nodes: systemctl start corosync-qdevice; corosync-qdevice-tool -s shows whether it reaches"
            " corosync-qnetd"
        )
        return failed("quorum", device_without_vote(without), do)
    return passed("quorum", "the quorum device votes for every member")


def check_daemons(facts: Facts, *, engine_told: bool) -> Iterator[CheckLine]:
    """The findings of status, except those that other lines of the check report.

    Args:
        facts: the daemons' reports.
        engine_told: a line has reported that corosync is unavailable, or has no quorum.
    """
    reported = {NODE_UNREACHABLE, SAMPLE_CONFIGURATION}
    if engine_told:
        reported |= {MEMBERSHIP_DOWN, NO_QUORUM}
    found = [finding for finding in causes(facts, findings(facts)) if finding.volumes or finding.code not in reported]
    for finding in found:
        lines = dict(reversed(finding.lines))
        what = f"{finding.head}: {lines['why']}" if "why" in lines else finding.head
        grade = note if finding.verdict is Verdict.CHANGING else failed
        yield grade("daemons", what, lines.get("do", "ocfs2_ctl status"))
    if facts.ocfs2:
        for peer in facts.ocfs2.nodes:
            if peer.earlier_release:
                what = (
                    f"{peer.name} runs an earlier release, and some protections begin only when all nodes are updated"
                )
                yield note("daemons", what, f"update ocfs2-controld on {peer.name}")
        if doubtful_inode.NOTE in facts.ocfs2.notes:
            yield note("volumes", doubtful_inode.WHAT, doubtful_inode.DO)
    if not found:
        yield passed("daemons", "o2cb_controld answers" if facts.classic else "o2cb_controld and ocfs2_controld answer")
