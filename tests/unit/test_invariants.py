"""Each checker passes a history that satisfies its invariant, and fails one that violates it."""

import json
import time
from collections.abc import Mapping
from pathlib import Path

import pytest

from libo2cb.daemon.logs import Logger, Origin
from libo2cb.events import Event, log
from libo2cb.sandbox.kernel.tree import SandboxFs, boot
from tests.invariants import (
    INVARIANTS,
    NUMBER_OF_INVARIANTS,
    O2CB,
    OCFS2,
    RULES,
    Checker,
    Client,
    Engine,
    Fact,
    Kernel,
    Process,
    Rule,
    Source,
    Violation,
    check_invariants,
    report,
    violations_of,
)
from tests.invariants.__main__ import main
from tests.invariants.checkers.recovery import start_key
from tests.invariants.cluster_state import ClusterState
from tests.invariants.loading import kernel_fact, load
from tests.invariants.scenarios import BREAKS, KEEPS, Scenario, ScenarioFactory
from tests.invariants.scenarios.clients import unprivileged_mount
from tests.invariants.scenarios.cluster import F, G, mounted_pair, mounted_three
from tests.invariants.scenarios.lifecycle import ready_with_queue
from tests.invariants.scenarios.ordering import forgotten_removal, rmdir_under_link
from tests.invariants.scenarios.passing import return_and_leave
from tests.invariants.scenarios.recovery import start_before_all_stopped
from tests.invariants.verdict import Handler, Key

NOT_AT_REST = frozenset({ready_with_queue})
"""Passing scenarios that end with something queued, which a settled cluster must not have."""

VIOLATIONS = [(invariant, scenario) for invariant, scenarios in BREAKS.items() for scenario in scenarios]


def describe(violations: list[Violation]) -> str:
    return "\n".join(f"invariant {b.invariant}: {b.sentence} {b.trace}" for b in violations)


@pytest.mark.parametrize("scenario", KEEPS, ids=lambda scenario: scenario.__name__)
def test_passing_scenario_violates_no_invariant(scenario: ScenarioFactory) -> None:
    history = scenario().history(at_rest=scenario not in NOT_AT_REST)
    assert describe([b for verdict in check_invariants(history) for b in verdict.violations]) == ""


@pytest.mark.parametrize(("invariant", "scenario"), VIOLATIONS, ids=lambda it: getattr(it, "__name__", str(it)))
def test_failing_scenario_violates_its_invariant(invariant: int, scenario: ScenarioFactory) -> None:
    s = scenario()
    history = s.history(at_rest=True)
    violations = list(INVARIANTS[invariant](history))
    assert violations
    for violation in violations:
        assert violation.invariant == invariant
        assert violation.sentence
        assert all(0 <= order < len(history) for order in violation.trace)
        assert list(violation.trace) == sorted(violation.trace)
    assert [v.violations for v in check_invariants(history) if v.invariant == invariant] == [tuple(violations)]


@pytest.mark.parametrize(("invariant", "scenario"), VIOLATIONS, ids=lambda it: getattr(it, "__name__", str(it)))
def test_violation_is_found_only_at_the_end_of_its_scenario(invariant: int, scenario: ScenarioFactory) -> None:
    """Otherwise a checker that fails for another reason would go unnoticed."""
    facts = scenario().facts
    bench = Checker([rule for rule in RULES if rule.invariant == invariant])
    at = [fact.order for fact in facts if bench.feed(fact)]
    assert not at or at[0] >= len(facts) - 10


FORGETTING = frozenset({Event.STARTING, *Process, Engine.PAUSED, Engine.RESUMED, Engine.DIED, Client.MOUNTED})
"""Facts that reset what a checker remembers of a run or a boot. Any of them does, so each alone is redundant."""


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: f"{rule.invariant} {rule.__name__}")
@pytest.mark.long
def test_each_handler_of_a_checker_is_needed_by_a_scenario(rule: type[Rule]) -> None:
    """Without one handler, a checker must reach another verdict on some scenario.

    Otherwise that handler is untested.
    """
    scenarios = [scenario().history(at_rest=True) for scenario in BREAKS[rule.invariant]]
    scenarios += [scenario().history(at_rest=scenario not in NOT_AT_REST) for scenario in KEEPS]
    verdicts = [tuple(violations_of(rule, history)) for history in scenarios]
    for key in rule(ClusterState()).handlers():
        if key[1] in FORGETTING:
            continue

        class Deaf(rule):  # type: ignore[valid-type, misc]  # a base known only at run time
            def handlers(self, deaf: Key = key) -> Mapping[Key, Handler]:
                return {k: handler for k, handler in super().handlers().items() if k != deaf}

        assert [tuple(violations_of(Deaf, history)) for history in scenarios] != verdicts, f"nothing needs {key}"


def test_every_invariant_has_a_checker() -> None:
    invariants = set(range(1, NUMBER_OF_INVARIANTS + 1))
    assert set(INVARIANTS) == invariants
    assert set(BREAKS) == set(INVARIANTS)
    assert [rule.invariant for rule in RULES] == sorted(INVARIANTS)


def test_incremental_and_batch_checks_agree() -> None:
    s = start_before_all_stopped()
    bench = Checker(RULES)
    found = [violation for fact in s.facts for violation in bench.feed(fact)]
    found += bench.finish(at_rest=True)
    assert sorted(found, key=str) == sorted(
        [b for v in check_invariants(s.history(at_rest=True)) for b in v.violations], key=str
    )


def test_doubt_becomes_a_violation_if_the_daemon_logs_again() -> None:
    s = mounted_three()
    s.lose(3, 1)
    s.fenced(3, 1)
    bench = Checker([rule for rule in RULES if rule.invariant == 6])
    for fact in s.facts:
        assert not bench.feed(fact)
    s.start(1, s.lives(1, 2), s.lives(3))
    assert not bench.feed(s.facts[-1]), "n2's line may be missing"
    (violation,) = bench.feed(s.daemon_logs("n2", OCFS2, Event.STATED, ring="1.8", life=s.life(2)))
    assert "n2 still runs" in violation.sentence


def test_eventual_conditions_are_checked_only_when_settled() -> None:
    assert not list(INVARIANTS[3](forgotten_removal().history()))
    assert list(INVARIANTS[3](forgotten_removal().history(at_rest=True)))


def test_the_owner_of_a_sandbox_counts_as_root() -> None:
    assert not list(INVARIANTS[14](unprivileged_mount().history(owner=1000)))


def test_controller_log_entries_can_be_added() -> None:
    s = Scenario()
    fact = s.log("n1", OCFS2, log(Event.GROUP_STOPPED, fs="ab", cause="x"), incarnation="i1")
    assert (fact.kind, fact.fs, fact.daemon, fact.source) == ("group_stopped", "AB", OCFS2, Source.DAEMON)


def test_invalid_boot_field_is_an_error() -> None:
    bench = Checker(RULES)
    s = mounted_pair()
    for fact in s.facts:
        bench.feed(fact)
    with pytest.raises(ValueError, match="does not name a boot"):
        bench.feed(s.daemon_logs("n1", OCFS2, Event.LIFE_FENCED, life="n2", cause=""))


@pytest.mark.parametrize(
    ("name", "key"), [("1.8#2", (8, 2)), ("1.8#x", ()), ("abc", ()), ("", ()), ("3.12#0", (12, 0))]
)
def test_start_names_give_their_sort_keys(name: str, key: tuple[int, ...]) -> None:
    assert start_key(name) == key


@pytest.mark.long
def test_a_long_history_takes_seconds() -> None:
    s = mounted_three()
    count = 1
    while len(s.facts) < 100_000:
        count += 1
        for n in (1, 2, 3):
            s.stop(n)
        for n in (1, 2, 3):
            s.start(n, s.lives(1, 2, 3), count=count)
        for n in (1, 2, 3):
            s.finish(n, s.lives(1, 2, 3), count=count)
            s.daemon_logs(f"n{n}", OCFS2, Event.VIOLATION, peer="x", cause="y")
            s.ask(n, Event.MOUNT_ASKED, G, uid=1000)
            s.ask(n, Event.MOUNT_ANSWERED, G, code=13)
    began = time.process_time()
    assert all(verdict.kept for verdict in check_invariants(s.history(at_rest=True)))
    assert time.process_time() - began < 60, "linear passes take a few seconds"


def hub_line(fact: Fact) -> dict[str, object] | None:
    """What the hub would have recorded of an engine's or a process's fact, if anything."""
    node = int((fact.node or "n0")[1:])
    match fact.kind:
        case Engine.BOOTED:
            return {"op": "boot", "node": node, "boot": fact.text("boot")}
        case Engine.READDRESSED:
            return {"op": "configured", "nodes": [[node, fact.node, fact.text("address")]]}
        case Engine.DIED:
            return {"op": "dead", "node": node, "boot": ""}
        case Engine.MEMBERS:
            describe = {"op": "deliver", "node": node, "listener": O2CB, "stream": "membership", "kind": "Members"}
            return {**describe, **fact.fields}
        case Process.KILLED:
            return {"op": "detach", "node": node, "listener": fact.daemon, "stream": "membership", "cause": "died"}
    return None


def write_home(home: Path, s: Scenario) -> None:
    """Write a sandbox directory with what this scenario would have recorded."""
    nodes = [[n, f"n{n}", f"10.0.0.{n}"] for n in (1, 2, 3)]
    journal = {"hub.jsonl": [json.dumps({"time": 1, "op": "hub_up", "nodes": nodes})]}
    paths = {
        Kernel.MAKE_NODE: ("mkdir", "c/node/{name}"),
        Kernel.REMOVE_NODE: ("rmdir", "c/node/{name}"),
        Kernel.SET_NODE: ("write", "c/node/{name}/{attribute}"),
        Kernel.MAKE_REGION: ("mkdir", "c/heartbeat/{fs}"),
        Kernel.REMOVE_REGION: ("rmdir", "c/heartbeat/{fs}"),
        Kernel.LINK: ("symlink", "c/heartbeat/{fs}/{name}"),
        Kernel.UNLINK: ("unlink", "c/heartbeat/{fs}/{name}"),
    }
    for fact in s.facts:
        mono = 1_000 + fact.order
        fields = dict(fact.fields)
        lines: list[tuple[str, dict[str, object]]] = []
        if fact.source is Source.KERNEL:
            call, path = paths[Kernel(fact.kind)]
            entry = {"seq": mono, "mono": mono, "pid": 1, "call": call, "path": path.format(**fields)}
            lines.append(
                (f"{fact.node}/log/kernel.jsonl", {**entry, "errno": fields["errno"], "value": fields.get("value")})
            )
        elif fact.source is Source.CLIENT:
            call = "mount" if fact.kind == Client.MOUNTED else "umount"
            entry = {"mono": mono, "call": call, "uuid": fields["fs"], "mount_point": fields["mount_point"]}
            lines.append((f"{fact.node}/log/mounts.jsonl", entry))
        elif fact.source is Source.ENGINE or fact.kind in list(Process):
            if hub := hub_line(fact):
                lines.append(("hub.jsonl", {"time": mono, **hub}))
        else:
            stamp = {"time": "2026-01-01T00:00:00Z", "mono": mono, "boot": "", "node": fact.node, "level": "info"}
            lines.append((f"{fact.node}/log/{fact.daemon}.jsonl", {**stamp, "event": fact.kind, **fields}))
        for name, line in lines:
            journal.setdefault(name, []).append(json.dumps(line))
    for name, texts in journal.items():
        (home / name).parent.mkdir(parents=True, exist_ok=True)
        (home / name).write_text("\n".join(texts) + "\n")


def test_recorded_sandbox_is_checked(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    s = return_and_leave()
    write_home(tmp_path, s)
    history = load(tmp_path)
    unsaid = [fact for fact in s.facts if fact.kind == Process.STARTED]
    assert len(history) == len(s.facts) - len(unsaid)
    assert not history.problems
    assert main([str(tmp_path), "--at-rest"]) == 0
    assert capsys.readouterr().out.startswith("0 invariants violated")


def test_recorded_violation_is_printed_with_its_facts(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write_home(tmp_path, rmdir_under_link())
    assert main([str(tmp_path)]) == 1
    out = capsys.readouterr().out
    assert out.startswith("1 invariant violated")
    assert "invariant 1, no change of a node while a link to it exists" in out
    assert "remove_node name=n2 errno=16" in out


def test_gaps_in_a_recorded_sandbox_are_reported(tmp_path: Path) -> None:
    write_home(tmp_path, mounted_pair())
    (tmp_path / "hub.jsonl").unlink()
    (tmp_path / "n1/log/mounts.jsonl").unlink()
    with (tmp_path / "n1/log/kernel.jsonl").open("a") as journal:
        journal.write('nonsense\n{"mono": "x"}\n{"cut short by a ki')
    history = load(tmp_path)
    bad_json, bad_object, no_hub = history.problems
    assert "kernel.jsonl, line" in bad_json
    assert "an object with mono is expected" in bad_object
    assert no_hub.startswith("hub.jsonl of ")
    assert "not read" in report(history, check_invariants(history))


def test_empty_directory_exits_with_2(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main([str(tmp_path)]) == 2
    assert "a sandbox directory is expected" in capsys.readouterr().err
    (tmp_path / "n1/log").mkdir(parents=True)
    assert main([str(tmp_path)]) == 2
    assert "nothing is recorded" in capsys.readouterr().err


def test_without_a_mount_table_the_log_is_used(tmp_path: Path) -> None:
    logs = tmp_path / "n1/log"
    logs.mkdir(parents=True)
    stamp = {"boot": "", "node": "n1", "daemon": OCFS2, "incarnation": "i1", "level": "info"}
    seen = {**stamp, "mono": 5, "event": "mount_seen", "fs": F, "mount_point": "/a"}
    gone = {**stamp, "mono": 9, "event": "mount_gone", "fs": F}
    (logs / "ocfs2_controld.jsonl").write_text(f"{json.dumps(seen)}\n{json.dumps(gone)}\n")
    kinds = [(fact.source, fact.kind, fact.mono) for fact in load(tmp_path)]
    assert (Source.CLIENT, "mounted", 5) in kinds
    assert (Source.CLIENT, "unmounted", 9) in kinds


def test_the_real_journal_and_the_real_log_are_read(tmp_path: Path) -> None:
    """The loader accepts what the sandbox's kernel and the daemons' log really write."""
    home = tmp_path / "n1"
    boot_id = boot(home)
    tree = SandboxFs(home)
    tree.mkdir("c")
    for name, number in (("n1", 1), ("n2", 2)):
        tree.mkdir(f"c/node/{name}")
        tree.write(f"c/node/{name}/ipv4_port", b"7777")
        tree.write(f"c/node/{name}/ipv4_address", f"10.0.0.{number}".encode())
        tree.write(f"c/node/{name}/num", str(number).encode())
    tree.write("c/node/n1/local", b"1")
    tree.mkdir(f"c/heartbeat/{F}")
    tree.symlink("c/node/n2", f"c/heartbeat/{F}/n2")
    with pytest.raises(OSError, match="busy"):
        tree.rmdir("c/node/n2")
    path = home / "log" / f"{O2CB}.jsonl"
    with path.open("wb") as out:
        logger = Logger(Origin(O2CB, "i1", boot_id, "n1"), form="json", descriptor=out.fileno())
        logger.write(log(Event.ENGINE_UP, cluster="c", local=1))
        logger.write(log(Event.WAITING, what="removal of n2", seconds=5, cause="the loop was blocked"))
        assert logger.close()
    history = load(tmp_path)
    assert [b.sentence for b in INVARIANTS[1](history)] == [
        f"rmdir of node n2 on n1, refused with errno 16, while {F} links it"
    ]
    assert not list(INVARIANTS[2](history))
    assert len(list(INVARIANTS[22](history))) == 1
    bench = Checker(RULES)
    for fact in history:
        bench.feed(fact)
    assert str(bench.cluster.node("n1").life) == f"1/{boot_id[:8]}"


def test_kernel_journal_lines_become_facts() -> None:
    assert kernel_fact({"call": "boot", "path": "", "errno": 0, "boot": "b1"}) == (Engine.BOOTED, {"boot": "b1"})
    assert kernel_fact({"call": "clear", "path": "", "errno": 0}) == (Engine.DIED, {"cause": "its tree was cleared"})
    assert kernel_fact({"call": "power_off", "path": "", "errno": 0, "why": "w"}) == (
        Kernel.POWER_OFF,
        {"why": "w", "errno": 0},
    )
    link = {"call": "symlink", "path": "c/heartbeat/F/n2", "target": "c/node/n2", "errno": 0}
    assert kernel_fact(link) == (Kernel.LINK, {"fs": "F", "name": "n2", "errno": 0})
    write = {"call": "write", "path": "c/node/n2/num", "value": "2", "content": "2\n", "errno": 0}
    assert kernel_fact(write) == (Kernel.SET_NODE, {"name": "n2", "attribute": "num", "value": "2", "errno": 0})
    assert kernel_fact({"call": "mkdir", "path": "c", "errno": 0}) is None
