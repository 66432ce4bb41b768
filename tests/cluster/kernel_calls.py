"""Executes o2cb_controld's kernel actions on the immutable kernel of a simulated node."""

from collections.abc import Iterable

from o2cb_controld import actions as do
from o2cb_controld import events as ev
from tests.cluster.kernel import KernelModel, Refusal

CALLS = (
    *(do.ReadKernel, do.MakeCluster, do.RemoveCluster, do.TryLock, do.Unlock, do.ListLinks, do.MakeNode, do.RemoveNode),
    *(do.ClaimService, do.ReleaseService, do.FindUsers, do.CheckRestart, do.RemoveEntries),
)
"""The actions that are kernel calls."""


def execute(
    kernel: KernelModel, action: do.Action, mounts: Iterable[str] = (), *, refusal: int = 0
) -> tuple[KernelModel, ev.ControllerEvent | None]:
    """Return the kernel after a call, and the resulting event.

    Args:
        kernel: its state before the call.
        action: the call.
        mounts: what the node has mounted.
        refusal: an errno with which the call fails in any state; 0 for none.
    """
    try:
        if refusal:
            raise Refusal(refusal)
        return _call(kernel, action, mounts)
    except Refusal as no:
        if isinstance(action, do.MakeNode):
            return kernel, ev.CallFailed(action.identity.number, no.errno)
        if isinstance(action, do.RemoveNode):
            return kernel, ev.CallFailed(action.number, no.errno)
        if isinstance(action, do.MakeCluster | do.RemoveCluster):
            return kernel, ev.ClusterRefused(no.errno)
        raise


def _call(k: KernelModel, action: do.Action, mounts: Iterable[str]) -> tuple[KernelModel, ev.ControllerEvent | None]:
    match action:
        case do.ReadKernel(cluster):
            return k, ev.KernelRead((k.cluster,) if k.cluster else (), k.nodes if k.cluster == cluster else ())
        case do.MakeCluster(cluster):
            return k.create_cluster(cluster), ev.ClusterMade()
        case do.RemoveCluster(cluster):
            return k.remove_cluster(cluster), ev.ClusterRemoved()
        case do.TryLock(number):
            locked = k.flock(str(number), True, "o2cb") if number else k
            return (k, ev.LockBusy(number)) if locked is None else (locked, ev.LockTaken(number))
        case do.Unlock(number):
            return k.close(str(number), True, "o2cb") if number else k, None
        case do.ListLinks(number, name):
            return k, ev.LinksListed(number, k.linked(name))
        case do.MakeNode(identity, local):
            return k.make_node(identity, local), ev.NodeMade(identity.number, identity, local)
        case do.RemoveNode(number, name):
            return k.remove_node(name), ev.NodeRemoved(number, name)
        case do.ClaimService():
            claimed = k.flock("service", True, "o2cb")
            return claimed or k, ev.ServiceLockResult(claimed is not None)
        case do.ReleaseService():
            return k.close("service", True, "o2cb"), None
        case do.CheckRestart():  # as without systemd; search/move.py has one
            return k, ev.RestartChecked(ev.MoveOutcome.IMPOSSIBLE)
        case do.RemoveEntries():
            return k, ev.EntriesRemoved(ev.MoveOutcome.IMPOSSIBLE)
        case do.FindUsers():
            uses = (
                *(f"{r} links {n}" for r, n in sorted(k.links)),
                *(f"region {r} stands" for r in sorted(k.used)),
                *(f"{m} is mounted" for m in sorted(mounts)),
            )
            return k, ev.UsersFound(uses)
    raise AssertionError(f"not a kernel action: {action}")


__all__ = ["CALLS", "execute"]
