"""Random walks of clients and the kernel on one node: every request is answered, and nothing is left behind."""

import random

import pytest

from libo2cb.events import Event, Log
from ocfs2_controld.core import actions as do
from ocfs2_controld.core import events as ev
from ocfs2_controld.core.filesystem import Role, ServiceKind
from ocfs2_controld.drivers.links.holders import kind_of
from tests.cluster.manual import Caller, ManualCluster

SERVICES = ("ocfs2", "/mnt/a", "/mnt/b", "fsck.ocfs2", "by hand")

WHATS = (
    *("connect", "close", "process ends"),
    *("mount", "mount", "mount", "other device", "result", "result", "failed", "wrong result", "unmount"),
    *("kernel mounts", "kernel mounts", "kernel unmounts", "kernel unmounts", "busy", "free", "refuse", "let"),
    *("settle", "settle", "settle", "one thing", "wait", "long wait"),
)
"""The possible steps. More frequent ones are listed more often."""
Op = tuple[str, int, str]


class Walk:
    """Clients that do anything at any time, except report a mount that did not happen."""

    def __init__(self) -> None:
        self.cluster = ManualCluster()
        self.callers: list[Caller] = [self.cluster.call() for _ in range(3)]
        self.gone: set[int] = set()
        self.asked: dict[int, int] = {}
        self.mounted: set[int] = set()

    def requested(self, caller: Caller) -> None:
        self.asked[caller.connection] = self.asked.get(caller.connection, 0) + 1

    def granted_service(self, caller: Caller) -> str:
        """The service for which this client was told to mount; empty if there is none."""
        session = self.cluster.state.sessions.get(caller.connection)
        return session.service if session is not None and session.role is Role.MOUNTING else ""

    def mount(self, caller: Caller) -> None:
        """Mount once, as a client does after it was told to."""
        service = self.granted_service(caller)
        if kind_of(service) is not ServiceKind.MOUNT or caller.connection in self.mounted:
            return
        self.mounted.add(caller.connection)
        points = self.cluster.here.mounts.setdefault("F", [])
        point = service if service.startswith("/") else f"/mnt/{caller.connection}"
        self.cluster.mounted(*points, *(() if point in points else (point,)))

    def do(self, op: Op) -> None:
        what, which, service = op
        cluster, points = self.cluster, self.cluster.here.mounts.setdefault("F", [])
        open_ones = [c for c in self.callers if c.connection not in self.gone]
        caller = open_ones[which % len(open_ones)] if open_ones else None
        match what:
            case "connect":
                self.callers.append(cluster.call(service))
            case "mount" | "other device" if caller is not None:
                self.requested(caller)
                if not self.granted_service(caller):
                    self.mounted.discard(caller.connection)
                caller.mount(service, device="G" if what == "other device" else None)
            case "result" | "failed" | "wrong result" if caller is not None:
                self.requested(caller)
                output = service if what == "wrong result" else self.granted_service(caller)
                if what != "failed" and output == self.granted_service(caller):
                    self.mount(caller)
                caller.result(5 if what == "failed" else 0, output or service)
            case "unmount" if caller is not None:
                self.requested(caller)
                caller.unmount(service)
            case "kernel mounts" if caller is not None:
                self.mount(caller)
            case "close" if caller is not None:
                self.gone.add(caller.connection)
                caller.close()
            case "kernel unmounts" if points:
                cluster.mounted(*points[1:])
            case "busy":
                cluster.here.busy.add("F")
            case "free":
                cluster.here.busy.clear()
            case "process ends" if caller is not None:
                cluster.ocfs2(1, ev.ProcessEnded(caller.peer.pid, caller.peer.started))
            case "settle":
                cluster.settle()
            case "one thing" if cluster.choices():
                cluster.do(cluster.choices()[0])
            case "wait":
                cluster.wait(2)
            case "long wait":
                cluster.wait(400)
            case "refuse":
                cluster.here.refusals[("LINK", "UNLINK")[which % 2], "n1", ""] = 5
            case "let":
                cluster.here.refusals.clear()
            case _:
                pass

    def end(self) -> None:
        """End all faults, and close, unmount and end everything."""
        cluster = self.cluster
        cluster.here.refusals.clear()
        cluster.here.busy.clear()
        cluster.wait(400)
        for caller in self.callers:
            if caller.connection not in self.gone:
                assert len(caller.statuses) == self.asked.get(caller.connection, 0), (
                    "each request needs exactly one reply"
                )
        for caller in self.callers:
            if caller.connection not in self.gone:
                caller.close()
        cluster.mounted()
        for service in list(cluster.services):
            if kind_of(service) is ServiceKind.MANUAL:
                cluster.call().unmount(service)
        for caller in self.callers:
            cluster.ocfs2(1, ev.ProcessEnded(caller.peer.pid, caller.peer.started))
        cluster.wait(400)


@pytest.mark.parametrize("seed", range(50))
def test_every_request_has_its_one_answer_and_nothing_is_left_behind(seed: int) -> None:
    r = random.Random(seed)  # noqa: S311 (reproducible from the seed)
    walk = Walk()
    for _ in range(100):
        walk.do((r.choice(WHATS), r.randrange(4), r.choice(SERVICES)))
    walk.end()
    cluster = walk.cluster
    assert cluster.left, cluster.local
    assert not any(cluster.here.refs.values()), "the kernel should have no references left"
    assert not [a for a in cluster.done if isinstance(a, Log) and a.event is Event.SURPRISE]
    assert not [a for a in cluster.done if isinstance(a, do.Exit | do.Reset)]
    assert not [s for s in cluster.state.sessions.values() if s.fs and s.role.name != "FREE"]
    assert cluster.state.service is False, "o2cb_controld is not needed any more"
