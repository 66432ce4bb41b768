"""The scenarios for node locks and the queue on a real kernel: in a guest, with n1's daemons on its configfs.

They are those of tests/process/scenarios.py, and one that needs the kernel's own pin. `play` is what a guest calls.
"""

from pathlib import Path
from typing import Final, cast

from tests.process import scenarios
from tests.process.lab import CLUSTER, O2CB, OCFS2, Daemon, Lab, until
from tests.process.scenarios import (
    NODES,
    SETTINGS,
    Scenario,
    Strike,
    alone,
    changes,
    dies,
    fenced,
    fenced_again,
    mounted,
)
from tests.real.vm.lab.cluster import RealLab

PIN: Final = Path("/sys/module/ocfs2_nodemanager/parameters/links_pin")
KILLS: Final[dict[str, Daemon | None]] = {"none": None, "o2cb": O2CB, "ocfs2": OCFS2}


def refusals(lab: Lab) -> int:
    """How often n1's kernel has refused to remove n2, according to strace."""
    removal = ("rmdir", f"{CLUSTER}/node/n2", "EBUSY")
    return sum((call.name, call.path, call.error) == removal for call in cast("RealLab", lab).traced())


def scenario_10(lab: Lab, strike: Strike) -> None:
    """Something else pins the node in the kernel: the EBUSY is reported, and the rmdir follows the release."""
    n1, vm = lab["n1"], mounted(lab, "vm", "n1", "n2")
    PIN.write_text("2")
    try:
        dies(lab, vm)
        fenced(lab)
        n1.event(O2CB, "node_refused", number=2)
        strike()
        before = refusals(lab)
        until("the kernel call is retried", lambda: refusals(lab) > before)
        queued = n1.queued("n2")
        assert not queued.links
        assert "EBUSY" in (queued.queue or "")
    finally:
        PIN.write_text("0")
    until("n2 is gone", lambda: "n2" not in n1.addresses())
    fenced_again(lab)
    alone(lab, vm)
    assert changes(lab, vm) == ["mkdir", "link", "unlink", "rmdir"]


SCENARIOS: Final[dict[str, Scenario]] = scenarios.SCENARIOS | {"10": scenario_10}


def play(name: str, kill: str) -> None:
    """Run a scenario, with or without a kill, and check it with the invariants and the audit."""
    daemon = KILLS[kill]
    with RealLab.up(NODES.get(name, 2), SETTINGS) as lab:

        def strike() -> None:
            if daemon is None:
                return
            n1 = lab["n1"]
            n1.mark()
            n1.kill(daemon)
            n1.start(daemon)
            n1.event(daemon, "engine_up")

        SCENARIOS[name](lab, strike)
        broken = lab.violations() if name == "12" else lab.final_violations()
        assert not broken, broken
        found = lab.audit()
        assert found.links, "strace has seen no link at all"
        print(f"strace: {found.links} links, {found.removals} removals of nodes, {found.refused} of them EBUSY")
