"""Clusters for `ocfs2_ctl validate`, and its results. They are those of the failure rounds, without their writers."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from tests.failures.cluster import Cluster
from tests.failures.plan import Plan
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.stock import StockCluster
from tests.support.manual import typed

POINT = "/mnt/0"
[_VALIDATE], [_DRILL] = typed("validate"), typed("drill")
VALIDATE = f"ours {_VALIDATE}"
CRASH = f"ours {_DRILL.replace('/srv/vm', POINT)} --yes-i-am-sure"


@dataclass(frozen=True, slots=True)
class Result:
    """What one run has printed as JSON, and how long it took."""

    exit: int
    passed: bool
    lines: list[dict[str, str]]
    seconds: float

    def having(self, grade: str, topic: str = "") -> list[str]:
        """The text of those lines."""
        return [it["what"] for it in self.lines if it["grade"] == grade and topic in ("", it["topic"])]

    def __str__(self) -> str:
        return "\n".join(f"{it['grade']:8}{it['topic']:9}{it['what']}  {it['do']}" for it in self.lines)


def validate(cluster: StockCluster, number: int) -> Result:
    """Run the command on a node."""
    began = time.monotonic()
    done = cluster.run(number, f"{VALIDATE} --json")
    assert done.code in (0, 2), done.out
    document = json.loads(done.out.splitlines()[-1])
    assert document["exit"] == done.code
    result = Result(done.code, document["passed"], document["lines"], time.monotonic() - began)
    print(f"{result}\nThat took {result.seconds:.0f} s.")
    return result


def refusal(cluster: StockCluster, number: int, command: str = CRASH) -> str:
    """Why a drill does not begin."""
    done = cluster.run(number, command)
    assert done.code == 1, done.out
    return " ".join(done.out.split())


def settled(cluster: StockCluster) -> None:
    """Wait until status is OK on every node. In its first seconds, a daemon may not have registered yet."""
    for number in cluster.on:
        cluster.until(f"n{number} is OK", lambda number=number: cluster.run(number, "ours ocfs2_ctl status").code == 0)


def mount(cluster: Cluster) -> None:
    """Mount the volume on all nodes."""
    cluster.each(lambda number: cluster.run(number, cluster.volumes.mount()).check(), cluster.on)


def unmount(cluster: Cluster) -> None:
    """Unmount it on all nodes."""
    cluster.each(lambda number: cluster.run(number, cluster.volumes.unmount()).check(), cluster.on)


def come_back(cluster: Cluster, number: int) -> None:
    """Wait until a fence or its own reset has ended a node, and bring it up with its volume."""
    cluster.until(f"n{number} is off", lambda: number not in cluster.on)
    # A guest boots faster than corosync notices its absence. A machine does not.
    cluster.formed()
    for boot in cluster.revive():
        boot.up.result()


@contextmanager
def empty_cluster(plan: Plan) -> Iterator[Cluster]:
    """A cluster with its fence method set up, and an empty volume that every node has mounted."""
    with VmLab.up("uml", plan.suite) as lab:
        cluster = Cluster(lab, plan)
        cluster.works = False
        try:
            cluster.create()
            for boot in cluster.boots:
                boot.up.result()
            cluster.run(1, f"find {POINT} -mindepth 1 ! -name lost+found -delete").check()
            yield cluster
        except BaseException:
            print(f"The logs of all guests are in {cluster.keep()}")
            raise
        finally:
            cluster.close()
