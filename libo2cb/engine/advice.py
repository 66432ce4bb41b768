"""Warnings and remedies about quorum and fencing, for the log and for status. Pure."""

from collections.abc import Iterable, Sequence
from typing import Final

from libo2cb.drivers import traits
from libo2cb.engine.kinds import engine_kind
from libo2cb.engine.votes import Votes

TWO: Final = 2

NOT_ALONE: Final = "fencing is manual: the cluster will not recover alone from the loss of a node"
"""Every mount prints this too."""
UNSAFE: Final = "fencing is none: a lost node that still writes destroys data"
"""Every mount prints this too."""

_IF_OFF: Final = "; only if they are off for certain, go on without them:"
_CANCEL_WAIT: Final = f"{_IF_OFF} corosync-cmapctl -s quorum.cancel_wait_for_all u8 1"
BRING_UP: Final = "bring the missing nodes up, or repair the network to them"
"""What to do if nodes are missing for quorum. They may be running, and have quorum themselves."""

_OPERATOR: Final = "its filesystems stay stopped until an operator has switched it off and said `ocfs2_ctl fence ack`"
_CUT: Final = "when the network between the two nodes is cut, two_node gives each of them quorum alone"


def about_fencing(kind: str) -> str:
    """What fencing of this kind (fencing.kind) means for everybody who mounts; empty when nothing has to be said."""
    return {"manual": NOT_ALONE, "none": UNSAFE}.get(kind, "")


def advice(nodes: int, kind: str, *, two_node: bool, device: bool = False, alone: str = "") -> tuple[str, ...]:
    """What can happen to such a cluster.

    Two nodes without two_node need both for quorum. With it each is a quorum alone after both have seen each other once
    (wait_for_all, which two_node implies), so after a cut nothing but a fence decides who goes on:

        A and B have F mounted, and the cable between them goes. A and B each have quorum, each take the other for lost.
        By a command one of them is off first. By hand both wait, and both write on meanwhile, until an operator has
        switched one off. Without fencing both go on for good, each with its own view of F.

    Args:
        nodes: how many are configured.
        kind: fencing.kind; "" where fencing is not ours.
        two_node: whether the engine grants quorum to either of two nodes alone.
        device: whether a quorum device votes: it decides who goes on.
        alone: name of the one of two nodes that has quorum without the other, by more votes or by a tie breaker.
    """
    said: list[str] = []
    if kind == "manual":
        said.append(f"{NOT_ALONE}: {_OPERATOR}")
    elif kind == "none":
        said.append(f"{UNSAFE}: set fencing.command, or fencing.kind to manual")
    if nodes != TWO or not kind or device:
        return tuple(said)
    if alone:
        said.append(
            f"of the two nodes {alone} alone has quorum without the other: when it is lost all filesystems stop until"
            " it is back"
        )
    elif not two_node:
        said.append(
            "two nodes without two_node: when one is lost the other has no quorum, and stops all filesystems until it"
            " is back"
        )
    elif kind == "manual":
        said.append(f"{_CUT}: both stop their filesystems, both write on, and both wait for an operator")
    elif kind == "none":
        said.append(f"{_CUT}: both go on with the same filesystems, and data is lost: set fencing.command")
    return tuple(said)


def for_quorum(votes: Votes, here: Iterable[int], configured: Iterable[int], driver: str = "", engine: str = "") -> str:
    """What an operator does while there is no quorum.

    Args:
        votes: how they are counted.
        here: numbers of the members.
        configured: numbers of the configured nodes.
        driver: kernel.driver. With dlm an umount needs locks, and waits for them.
        engine: engine.kind. On real machines, frozen volumes get a way forward without the missing nodes.
    """
    umount = "" if traits(driver).stop_freezes else "; umount works without quorum"
    nodes, members = set(configured), set(here)
    frozen = traits(driver).stop_freezes and engine_kind(engine).real_machines
    if votes.together and nodes - members and votes.suffice(members, nodes):
        return (
            "bring all missing nodes up, or repair the network to them: quorum needs all nodes to have been members"
            f" at once (wait_for_all){umount}{_CANCEL_WAIT if frozen else ''}"
        )
    device = "see why the quorum device gives no vote (corosync-qdevice-tool -s)" if votes.device else ""
    if nodes - members:
        lower = f"{_IF_OFF} corosync-quorumtool -e {max(1, votes.of(members))}" if frozen else ""
        return f"{BRING_UP}{f'; or {device}' if device else ''}{umount}{lower}"
    if device:
        return device
    if votes.expected > votes.of(nodes):
        return (
            f"correct quorum.expected_votes in corosync.conf on all nodes, then corosync-cfgtool -R: it is"
            f" {votes.expected}, and all nodes together have {votes.of(nodes)} votes"
        )
    return "no node is missing: see what the cluster engine waits for (corosync-quorumtool -s)"


def critical_nodes(votes: Votes, members: Iterable[int], configured: Iterable[int], *, two_node: bool) -> set[int]:
    """The members whose failure would leave the others without quorum, even if a quorum device votes for them."""
    here = set(members)
    if two_node or len(here) < TWO:
        return set()
    counted = here if votes.shrinking else here.union(configured)
    return {node for node in here if not votes.suffice(here - {node}, counted, with_device=True)}


def device_without_vote(names: Sequence[str]) -> str:
    """That the quorum device does not vote for these nodes."""
    return f"the quorum device gives no vote to {', '.join(names)}"


def about_cut(name: str, link: int, address: str) -> tuple[str, str, str]:
    """The finding when the DLM's link to a member is down, why, and what to do."""
    return (
        f"link {link} to {name} is cut: locks and mounts that need {name} wait",
        f"the DLM talks to {address} only; corosync uses another link, so {name} stays a member and is not fenced",
        f"repair the network to {address} (corosync-cfgtool -n shows the links); or power off the isolated node",
    )
