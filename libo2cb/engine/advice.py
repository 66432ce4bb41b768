"""Warnings and remedies about quorum and fencing, for the log and for status. It does no I/O."""

from collections.abc import Iterable, Sequence
from typing import Final

from libo2cb.drivers import traits
from libo2cb.engine.kinds import engine_kind
from libo2cb.engine.votes import Votes

TWO: Final = 2

MANUAL_FENCING: Final = "fencing is manual: the cluster will not recover automatically from a node failure"
UNSAFE: Final = "fencing is none: a failed node that still writes destroys data"
"""Every mount prints this too."""

_IF_OFF: Final = "; only if they are certainly off, continue without them:"
_CANCEL_WAIT: Final = f"{_IF_OFF} corosync-cmapctl -s quorum.cancel_wait_for_all u8 1"
IF_DISKLESS: Final = (
    "if that node has no shared disk, set diskless = true under [node] in its controld.toml, and run ocfs2_ctl replace"
    " there"
)
IF_DISKLESS_HERE: Final = (
    "if this node has no shared disk, set diskless = true under [node] in controld.toml, and run ocfs2_ctl replace"
)
IS_DISKLESS: Final = "this node has no shared disk (node.diskless in controld.toml)"
UNDECLARE_DISKLESS: Final = "if it has one now, remove that key, and run ocfs2_ctl replace"
BRING_UP: Final = "bring the missing nodes up, or repair the network to them"
"""What to do if nodes are missing for quorum. They may be running, and have quorum themselves."""

_PARTITION: Final = "when the network between the two nodes is cut, two_node gives each of them quorum alone"

SAMPLE: Final = "corosync has Debian's sample /etc/corosync/corosync.conf"
SAMPLE_DANGER: Final = "each machine is then a cluster of its own, and two that mount the same disk destroy the volume"
SET_UP_COROSYNC: Final = (
    "give every node your cluster's corosync.conf, and run: systemctl restart corosync"
    " (step 2 of /usr/share/doc/ocfs2-controld/docs/install.md)"
)


def is_sample(cluster: str, addresses: Iterable[str]) -> bool:
    """Whether this is the cluster that Debian's package of corosync starts. Renaming its node makes it no safer."""
    return cluster == "debian" and list(addresses) == ["127.0.0.1"]


def fencing_warnings(kind: str) -> str:
    """Return the warning that every mount prints for this fencing.kind, or "" if there is none."""
    return UNSAFE if kind == "none" else ""


def advice(nodes: int, kind: str, *, two_node: bool, device: bool = False, alone: str = "") -> tuple[str, ...]:
    """Return warnings about how this cluster behaves when a node or the network fails.

    Without two_node, two nodes both have to be up for quorum. With it, each has quorum alone once they have seen each
    other (wait_for_all, which two_node implies), so after a partition only fencing decides which one continues:

        A and B have F mounted, and the cable between them fails. Each has quorum and considers the other failed.
        With a fence command, one of them is powered off first. With manual fencing both wait
        until an operator powers one off. Without fencing both continue, each with its own view of F.

    Args:
        nodes: the number of configured nodes.
        kind: fencing.kind; "" if something else does the fencing.
        two_node: whether either of two nodes has quorum alone.
        device: whether there is a quorum device, which decides which node continues.
        alone: the one of two nodes that has quorum without the other, through more votes or a tie breaker.
    """
    warnings: list[str] = []
    if kind == "manual":
        warnings.append(f"{MANUAL_FENCING}; see ocfs2_ctl fence setup")
    elif kind == "none":
        warnings.append(f"{UNSAFE}: set fencing.command, or fencing.kind to manual")
    if nodes != TWO or not kind or device:
        return tuple(warnings)
    if alone:
        warnings.append(
            f"of the two nodes only {alone} has quorum without the other: if it fails, all filesystems stop until it"
            " is back"
        )
    elif not two_node:
        warnings.append(
            "two nodes without two_node: if one fails, the other has no quorum, and stops all filesystems until it is"
            " back"
        )
    elif kind == "manual":
        warnings.append(f"{_PARTITION}: each then reports that the other has failed; power off only one of them")
    elif kind == "none":
        warnings.append(f"{_PARTITION}: both keep using the same filesystems, and data is lost: set fencing.command")
    return tuple(warnings)


def quorum_advice(
    votes: Votes, here: Iterable[int], configured: Iterable[int], driver: str = "", engine: str = ""
) -> str:
    """Return advice for regaining quorum.

    Args:
        here: numbers of the members.
        configured: numbers of the configured nodes.
        driver: kernel.driver. With dlm, umount needs locks and blocks without quorum.
        engine: engine.kind. On real machines, the advice covers unfreezing volumes without the missing nodes.
    """
    umount = "" if traits(driver).stop_freezes else "; umount works without quorum"
    nodes, members = set(configured), set(here)
    frozen = traits(driver).stop_freezes and engine_kind(engine).real_machines
    if votes.together and nodes - members and votes.has_quorum(members, nodes):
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
    return "no node is missing: see what the membership layer is waiting for (corosync-quorumtool -s)"


def critical_nodes(
    votes: Votes, members: Iterable[int], configured: Iterable[int], *, two_node: bool, with_device: bool = True
) -> set[int]:
    """Return the members whose failure would cost the others quorum, counting a device's vote if `with_device`."""
    here = set(members)
    if two_node or len(here) < TWO:
        return set()
    counted = here if votes.shrinking else here.union(configured)
    return {node for node in here if not votes.has_quorum(here - {node}, counted, with_device=with_device)}


def device_without_vote(names: Sequence[str]) -> str:
    """Return the warning that the quorum device does not vote for these nodes."""
    return f"the quorum device gives no vote to {', '.join(names)}"


def partition_advice(name: str, link: int, address: str) -> tuple[str, str, str]:
    """Return finding, reason and remedy for when the network link that the DLM uses to a member is down."""
    return (
        f"link {link} to {name} is down: locks and mounts that need {name} wait",
        f"the DLM talks to {address} only; corosync uses another link, so {name} stays a member",
        f"repair the network to {address} (corosync-cfgtool -n shows the links); or power off the isolated node",
    )
