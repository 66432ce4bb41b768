"""Adopts or creates this cluster's configfs directory. Another cluster's directory is never touched.

At startup the kernel is the source of truth: existing entries of this cluster are adopted as they are. Nothing is
removed before the first membership event, or a daemon that starts before corosync would remove entries in use.
"""

from errno import EEXIST, ENOSPC

from libo2cb.errors import O2cbError
from libo2cb.events import Event, log
from libo2cb.kernel.limits import check_cluster_name
from libo2cb.wording import errno_text, shown
from o2cb_controld.actions import Exit, MakeCluster, ReadKernel
from o2cb_controld.events import ClusterRefused, KernelRead, KernelReadFailed
from o2cb_controld.state import ShutdownPhase, State, Step, Tree

RETRY_SECONDS = 1.0
"""Seconds before a failed read or mkdir is retried."""


def why_cannot_serve(state: State, cluster: str) -> str:
    """Return why this daemon cannot serve a cluster of this name, or "" if it can."""
    try:
        check_cluster_name(cluster, state.remedies)
    except O2cbError as e:
        return e.sentence()
    if state.expected and cluster != state.expected:
        return (
            f"{state.setup.kind.title} reports cluster {shown(cluster)}, but cluster.name in the configuration is"
            f" {shown(state.expected)}: correct {state.remedies.cluster_key}, or cluster.name in controld.toml"
        )
    return ""


def refuse_to_start(s: Step, cause: str) -> None:
    """Exit with an error and leave configfs as it is."""
    s.state.shutdown = ShutdownPhase.ENDED
    s.do(log(Event.EXITING, "error", cause=cause), Exit(1))


def handle_read(s: Step, event: KernelRead) -> None:
    """Handle the contents of configfs, read at startup or after an unexpected result."""
    state, cluster = s.state, s.state.engine.cluster
    if state.tree not in (Tree.READING, Tree.EXISTS):
        return
    if cluster in event.clusters:
        entries = tuple(sorted(event.nodes))
        if state.tree is Tree.READING:
            names = [state.display_name(n.name) for n in entries]
            s.do(log(Event.CLUSTER_ADOPTED, cluster=cluster, nodes=names))
        state.tree = Tree.EXISTS
        state.entries = entries
        state.errno = 0
        state.retrying = False
    elif event.clusters:
        refuse_to_start(s, _other_cluster_error(cluster, event.clusters))
    else:
        state.tree = Tree.MAKING
        state.entries = ()
        state.errno = 0
        state.retrying = False
        s.do(MakeCluster(cluster))


def handle_read_failure(s: Step, event: KernelReadFailed) -> None:
    """Handle a failed read: retry at startup, otherwise keep the known state."""
    if s.state.tree is Tree.READING:
        _schedule_retry(s, event.errno, event.why)
    else:
        s.surprise(s.state.tree.name, f"read: {event.why or errno_text(event.errno)}")


def handle_created(s: Step) -> None:
    """Record that the cluster directory was created."""
    if s.state.tree is Tree.MAKING:
        s.state.tree = Tree.EXISTS
        s.state.errno = 0
        s.state.retrying = False
        s.do(log(Event.CLUSTER_MADE, cluster=s.state.engine.cluster))
    else:
        s.surprise(s.state.tree.name, "a cluster was created")


def handle_create_failure(s: Step, event: ClusterRefused) -> None:
    """Handle a failure to create the cluster directory."""
    cluster = s.state.engine.cluster
    if event.errno == EEXIST:
        s.state.tree = Tree.READING
        s.do(ReadKernel(cluster))
    elif event.errno == ENOSPC:
        refuse_to_start(s, _other_cluster_error(cluster, ()))
    else:
        _schedule_retry(s, event.errno)


def run_timers(s: Step) -> None:
    """Retry a failed read or mkdir. Status keeps showing the last error until the result arrives."""
    if _failing(s.state) and s.state.retry_at <= s.now:
        cluster = s.state.engine.cluster
        s.state.retrying = True
        s.do(ReadKernel(cluster) if s.state.tree is Tree.READING else MakeCluster(cluster))


def deadlines(state: State) -> list[float]:
    """Return the times at which `run_timers` has work."""
    return [state.retry_at] if _failing(state) else []


def _schedule_retry(s: Step, errno: int, why: str = "") -> None:
    s.state.errno = errno
    s.state.error_text = why
    s.state.retry_at = s.now + RETRY_SECONDS
    s.state.retrying = False


def _failing(state: State) -> bool:
    return state.errno != 0 and not state.retrying and state.tree in (Tree.READING, Tree.MAKING)


def _other_cluster_error(cluster: str, others: tuple[str, ...]) -> str:
    names = ", ".join(shown(o) for o in others)
    return (
        f"another cluster is in the kernel{f' ({names})' if names else ''}, which supports only one: cluster"
        f" {shown(cluster)} cannot be served. Unmount the other cluster's filesystems, take it offline, and start again"
    )
