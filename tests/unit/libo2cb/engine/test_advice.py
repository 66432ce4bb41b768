"""Advance warnings about fencing: in the log, in status, and at every mount."""

from dataclasses import replace

import pytest

from libo2cb.engine.advice import UNSAFE, advice
from libo2cb.engine.port import Configured, ConfiguredNode, EngineUp, MembershipEvent
from libo2cb.events import Event, Log
from libo2cb.status import screens
from libo2cb.status.process import DaemonRun
from o2cb_controld.controller import step
from o2cb_controld.state import State
from o2cb_controld.status.report import Facts, build
from ocfs2_controld.core.settings import FencingKind
from tests.cluster.manual import ManualCluster
from tests.unit import samples

TWO = (ConfiguredNode(1, "n1", "10.0.0.1"), ConfiguredNode(2, "n2", "10.0.0.2"))
THREE = (*TWO, ConfiguredNode(3, "n3", "10.0.0.3"))


@pytest.mark.parametrize(
    ("nodes", "kind", "two_node", "words"),
    [
        (3, "command", False, []),
        (2, "command", True, []),
        (3, "manual", False, ["will not recover automatically"]),
        (3, "none", False, ["destroys data"]),
        (2, "command", False, ["two nodes without two_node"]),
        (2, "manual", False, ["will not recover automatically", "two nodes without two_node"]),
        (2, "manual", True, ["will not recover automatically", "power off only one"]),
        (2, "none", True, ["destroys data", "data is lost"]),
        (2, "", True, []),
        (1, "manual", False, ["will not recover automatically"]),
    ],
)
def test_each_fencing_kind_gets_its_advice(nodes: int, kind: str, two_node: bool, words: list[str]) -> None:
    output = advice(nodes, kind, two_node=two_node)
    assert len(output) == len(words)
    assert all(word in sentence for word, sentence in zip(words, output, strict=True))


def notes(state: State, event: MembershipEvent) -> tuple[State, list[object]]:
    state, actions = step(state, 0.0, event)
    return state, [dict(a.fields)["cause"] for a in actions if isinstance(a, Log) and a.event is Event.NOTE]


def test_notes_are_logged_at_start_and_on_change_and_appear_in_the_report() -> None:
    state, output = notes(
        State("links", 7777, fencing="manual"), EngineUp("prod", 1, TWO, two_node=True, notes=("n2 is its host's not",))
    )
    both = advice(2, "manual", two_node=True)
    assert output == ["n2 is its host's not", *both]
    state, output = notes(state, Configured(TWO, two_node=True, notes=("n2 is its host's not",)))
    assert output == []
    state, output = notes(state, Configured(TWO, two_node=True, notes=("another",)))
    assert output == ["another"]
    assert build(state, 0.0, Facts(DaemonRun("0.1.0", 1, "i", "b", 0.0), 0.0)).notes == ("another", *both)
    state, output = notes(state, Configured(THREE))
    assert output == []
    assert build(state, 0.0, Facts(DaemonRun("0.1.0", 1, "i", "b", 0.0), 0.0)).notes == advice(
        3, "manual", two_node=False
    )


def test_status_shows_notes_and_the_classic_driver() -> None:
    facts = replace(samples.healthy(), o2cb=samples.o2cb().model_copy(update={"notes": ("one", "two")}))
    assert [line for line in screens.status(facts) if line.startswith("note: ")] == ["note: one", "note: two"]
    classic = replace(facts, ocfs2=None, o2cb=samples.o2cb().model_copy(update={"driver": "classic"}))
    assert "classic driver" in screens.status(classic)[0]


@pytest.mark.parametrize(
    ("kind", "warning"),
    [(FencingKind.AUTOMATIC, ""), (FencingKind.MANUAL, ""), (FencingKind.NONE, f"; {UNSAFE}")],
)
def test_every_mount_is_warned_that_recovery_is_not_automatic(kind: FencingKind, warning: str) -> None:
    cluster = ManualCluster(fencing=kind)
    first, second = cluster.call(), cluster.call()
    first.mount()
    cluster.settle()
    assert first.statuses == [(0, f"OK{warning}")]
    cluster.mounted("/mnt")
    first.result()
    second.mount()
    assert second.statuses == [(114, f"Already mounted, go ahead{warning}")]
