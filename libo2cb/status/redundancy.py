"""The state of every configured node, and whether the cluster is degraded. Pure.

A degraded cluster works, so its verdict may be OK and its exit code 0. But something is missing, or one more failure
would stop it.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Final

from libo2cb.engine.advice import device_without_vote
from libo2cb.human import listed
from libo2cb.status.facts import Facts
from libo2cb.status.schema import Detour, EngineState, ListedNode
from libo2cb.status.verdict import exit_code, findings

EXIT_DEGRADED: Final = 1


class NodeState(StrEnum):
    """A node's state, in Pacemaker's words where it has them."""

    ONLINE = "online"
    OFFLINE = "offline"
    UNCLEAN = "unclean"
    """Not a member, and not fenced yet: it may still write."""
    NO_DAEMON = "no daemon"
    """A member of corosync whose ocfs2_controld does not respond."""
    UNKNOWN = "unknown"


def _engine(facts: Facts) -> EngineState | None:
    """The membership as a daemon knows it; preferably one that is connected to corosync."""
    engines = [report.engine for report in (facts.ocfs2, facts.o2cb) if report]
    return max(engines, key=lambda engine: engine.up, default=None)


def configured_nodes(facts: Facts) -> tuple[ListedNode, ...]:
    """The nodelist. It is empty while no daemon has heard from corosync."""
    engine = _engine(facts)
    return engine.nodelist if engine else ()


def node_state(facts: Facts, number: int) -> NodeState:
    """The state of one node."""
    engine, peer = _engine(facts), facts.peer(number)
    if engine is None or not engine.up or engine.ring is None:
        return NodeState.UNKNOWN
    if number in engine.members:
        return NodeState.NO_DAEMON if peer and peer.up is None else NodeState.ONLINE
    lost = [*(facts.ocfs2.unfenced if facts.ocfs2 else ()), *(x for group in facts.groups for x in group.lost)]
    return NodeState.UNCLEAN if any(x.number == number and not x.fenced for x in lost) else NodeState.OFFLINE


def node_states(facts: Facts) -> dict[str, NodeState]:
    """The state of every configured node, by name."""
    return {node.name: node_state(facts, node.number) for node in configured_nodes(facts)}


def degraded(facts: Facts) -> tuple[str, ...]:
    """Why the cluster is degraded; empty if it is not."""
    return tuple(_reasons(facts))


def strict_exit_code(facts: Facts) -> int:
    """The exit code of status, but EXIT_DEGRADED instead of 0 if the cluster is degraded or a volume is not mounted."""
    return exit_code(findings(facts)) or (EXIT_DEGRADED if degraded(facts) or facts.unmounted else 0)


def _reasons(facts: Facts) -> Iterator[str]:
    nodes, states = configured_nodes(facts), node_states(facts)
    if missing := [name for name, state in states.items() if state in {NodeState.OFFLINE, NodeState.UNCLEAN}]:
        yield f"{listed(missing)} {'is' if len(missing) == 1 else 'are'} missing"
    if idle := [name for name, state in states.items() if state is NodeState.NO_DAEMON]:
        yield f"ocfs2_controld does not respond on {listed(idle)}"
    for obstacle in facts.reboot_obstacles:
        yield f"{obstacle.after_reboot} (do: {obstacle.do})"
    yield from _unable_to_fence(facts, states)
    yield from _detour_reasons(member_detours(facts))
    if facts.classic:  # its filesystems do not depend on quorum
        return
    if facts.ocfs2 and (device := facts.ocfs2.quorum_device) and device.no_vote_for:
        yield device_without_vote([node.name for node in nodes if node.number in device.no_vote_for])
    if critical := [node.name for node in nodes if node.critical]:
        yield f"quorum is lost if {listed(critical, 'or')} fails"


def _unable_to_fence(facts: Facts, states: Mapping[str, NodeState]) -> Iterator[str]:
    """The members that cannot fence although this node can. Left alone with a failed node, they would stay frozen."""
    report = facts.ocfs2
    if report is None or not any(peer.can_fence for peer in report.nodes if peer.number == report.local):
        return
    online = (peer for peer in report.nodes if states.get(peer.name) is NodeState.ONLINE)
    unable = [peer for peer in online if peer.can_fence is False and not peer.diskless]
    if lacking := [peer.name for peer in unable if not peer.has_fence_method]:
        yield f"{listed(lacking)} cannot fence: fencing is not set up there (see ocfs2_ctl check)"
    if hindered := [peer.name for peer in unable if peer.has_fence_method]:
        yield f"{listed(hindered)} cannot fence now (see ocfs2_ctl status there)"


def member_detours(facts: Facts) -> list[Detour]:
    """The detours to the nodes that are members. Nothing can be said of the way to one that is off."""
    if facts.o2cb is None or facts.o2cb.detours is None:
        return []
    return [it for it in facts.o2cb.detours.peers if it.number in facts.o2cb.engine.members]


def detour_in_use(detours: Sequence[Detour]) -> str:
    """One sentence on detours that all avoid the same link, and take the same other one."""
    first, names = detours[0], listed([it.name for it in detours])
    link = "the network of dlm_addr" if first.link is None else f"link {first.link}"
    state = "is down" if first.direct_down else "has just been down"
    return f"{link} to {names} {state}, and the DLM takes a detour over link {first.via_link}"


def _detour_reasons(detours: Sequence[Detour]) -> Iterator[str]:
    alike: defaultdict[object, list[Detour]] = defaultdict(list)
    for it in (it for it in detours if it.in_use):
        alike[it.link, it.via_link, it.direct_down].append(it)
    yield from map(detour_in_use, alike.values())
    if broken := [it.name for it in detours if it.obstacle]:
        yield f"the DLM's detour to {listed(broken)} does not work (see ocfs2_ctl check)"
