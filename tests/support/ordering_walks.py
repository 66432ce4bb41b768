"""The steps of random walks through o2cb_controld's transcript language."""

from tests.transcripts.ordering_node import OrderingNode, ScriptedOcfs2

LINES = [
    "fail n2",
    "back n2",
    "back n2 10.0.0.22",
    "restarts n2 10.0.0.23",
    "reload n2=10.0.0.24",
    "engine down gone",
    "engine up",
    "o2cb killed",
    "o2cb killed in mkdir",
    "o2cb starts",
    "ocfs2 connects",
    "ocfs2 asks lock n2",
    "ocfs2 asks lock n2; ocfs2 reads; ocfs2 links F/n2",
    "ocfs2 asks lock n2; ocfs2 reads; ocfs2 links G/n2",
    "ocfs2 reads",
    "ocfs2 links F/n2",
    "ocfs2 links G/n2",
    "ocfs2 unlinks F/n2",
    "ocfs2 unlinks G/n2",
    "ocfs2 closes lock n2",
    "ocfs2 closes lock n2 silently",
    "ocfs2 killed",
    "pin n2",
    "unpin n2",
    "wait 1",
    "thread slow",
    "thread slow; fail n2; thread works; thread works; back n2",
    "thread works",
    "thread works",
    "thread fast",
    "signal SIGTERM",
    "signal SIGUSR1",
]


def possible(cluster: OrderingNode, line: str) -> bool:
    """Whether this step is allowed now: the script must follow ocfs2_controld's side of the protocol."""
    side = cluster.ocfs2
    assert isinstance(side, ScriptedOcfs2)
    up = cluster.state is not None
    match line.split():
        case ["o2cb", "starts"]:
            return not up
        case ["o2cb", *_] | ["signal", *_]:
            return up
        case ["ocfs2", "connects"]:
            return up and not cluster.connected
        case ["ocfs2", "asks", *_]:
            return cluster.connected
        case ["ocfs2", "links", _]:
            return bool(side.held)  # whatever was granted must match the existing entry
        case ["ocfs2", "closes", *_]:
            return not cluster.kernel.linked("n2")
        case ["engine", "down", _]:
            return cluster.engine_up
        case ["engine", "up"]:
            return not cluster.engine_up
        case _:
            return cluster.engine_up or line.startswith(("ocfs2", "wait", "pin", "unpin"))
