"""ocfs2_ctl metrics and the alert rules, checked by promtool against the command's real output."""

import json
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.parser import text_string_to_metric_families

from libo2cb.ctl.__main__ import main
from libo2cb.status.facts import Facts, NoAnswer
from libo2cb.status.metrics import StatusCollector
from libo2cb.status.schema import Detour, Detours, FenceTest, PosixLocks
from libo2cb.status.schema_counters import Counters, LockspaceCounters
from libo2cb.status.schema_health import KernelProblem
from ocfs2_controld.plugins.health.holds import as_stopped
from tests.unit import samples
from tests.unit.tool_daemons import node

__all__ = ["node"]

ROOT = Path(__file__).parents[4]
RULES = ROOT / "libo2cb/system/monitoring/alerts.yml"
VM = {"lockspace": samples.VM, "volume": "vm-images"}
needs_promtool = pytest.mark.skipif(not shutil.which("promtool"), reason="needs promtool, from Debian's prometheus")


def changed(facts, **fields):
    return replace(facts, ocfs2=facts.ocfs2.model_copy(update=fields))


def with_tests(facts, *passed):
    tests = tuple(FenceTest(node="n2", agent="fence_ipmilan", ok=ok, text="", at="") for ok in passed)
    return changed(facts, fencing=facts.ocfs2.fencing.model_copy(update={"tests": tests}))


def with_recoveries(facts, count):
    totals = LockspaceCounters(
        fs=samples.VM, stopped_seconds=9, recoveries=count, recovery_seconds=7, last_recovery_seconds=3
    )
    return changed(facts, counters=Counters(fence_attempts=3, fence_failures=2, lockspaces=(totals,)))


def everything():
    """Facts from which every metric has a sample."""
    locks = (PosixLocks(lockspace=samples.VM, held=4, waiting=1),)
    problems = (KernelProblem(kind="disk_failed", node="n2", seconds=9, what="", why=""),)
    facts = with_recoveries(with_tests(samples.dead(), False, True), 2)
    facts = replace(facts, expected_mounts=(("/srv/vm", True),))
    return changed(facts, driver="dlm", posix_locks=locks, kernel_problems=problems)


def exposition(facts, now=0.0):
    registry = CollectorRegistry()
    registry.register(StatusCollector(facts, now))
    return generate_latest(registry).decode()


def values(text, name, **labels):
    found = (sample for family in text_string_to_metric_families(text) for sample in family.samples)
    return [it.value for it in found if it.name == f"ocfs2_{name}" and labels.items() <= it.labels.items()]


def promtool(*arguments, stdin=""):
    done = subprocess.run(["promtool", *arguments], input=stdin, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_metrics_show_a_volume_that_waits_for_fencing(node, capsys):
    node.will_report(everything()).start()
    assert main(["metrics", "--config", str(node.config)]) == 0
    text = capsys.readouterr().out
    for name, labels, expected in [
        ("status", {"verdict": "stopped"}, [1]),
        ("status", {"verdict": "ok"}, [0]),
        ("findings", {"code": "fence_failed"}, [1]),
        ("needs_operator", {}, [1]),
        ("daemon_up", {}, [1, 1]),
        ("quorate", {}, [1]),
        ("degraded", {}, [1]),
        ("node_state", {"state": "unclean"}, [0, 0, 1]),
        ("lockspace_state", VM | {"state": "stopped"}, [1]),
        ("lockspace_current_stop_seconds", VM, [pytest.approx(42, abs=1)]),
        ("lockspace_stopped_seconds_total", VM, [9]),
        ("recoveries_total", VM, [2]),
        ("recovery_seconds_total", VM, [7]),
        ("last_recovery_seconds", VM, [3]),
        ("kernel_problems", {"node": "n2", "kind": "disk_failed"}, [1]),
        ("fence_pending", {}, [1]),
        ("fence_attempts_total", {}, [3]),
        ("fence_failures_total", {}, [2]),
        ("fence_device_ok", {"node": "n2"}, [0]),
        ("posix_locks", {"state": "held"}, [4, 0]),
    ]:
        assert values(text, name, **labels) == expected, name


def test_unresponsive_daemons_and_an_invalid_configuration_are_exported_as_metrics(node, tmp_path):
    node.config.write_text(node.config.read_text() + "[cluster]\nprot = 1\n")
    file = tmp_path / "ocfs2.prom"
    file.write_text("old")
    with file.open() as reader:
        assert main(["metrics", "-o", str(file), "--config", str(node.config)]) == 0
        assert reader.read() == "old", "a reader never sees a half-written file"
    text = file.read_text()
    assert (values(text, "daemon_up"), values(text, "config_valid"), values(text, "quorate")) == ([0, 0], [0], [])
    assert list(tmp_path.iterdir()) == [file]


@pytest.mark.parametrize(("name", "message"), [("absent/ocfs2.prom", "does not exist"), ("link", "not a regular file")])
def test_an_unusable_output_path_is_refused(node, tmp_path, capsys, name, message):
    (tmp_path / "link").symlink_to("elsewhere")
    assert main(["metrics", "-o", str(tmp_path / name), "--config", str(node.config)]) == 1
    assert message in capsys.readouterr().err


@needs_promtool
def test_promtool_accepts_the_metrics_with_any_volume_label():
    facts = everything()
    odd = facts.groups[0].model_copy(update={"label": 'a"}\\\n\udcff 1'})
    promtool("check", "metrics", stdin=exposition(changed(facts, groups=(odd, *facts.groups[1:]))))


def test_the_manual_lists_every_metric():
    names = {line.split()[2] for line in exposition(everything()).splitlines() if line.startswith("# TYPE")}
    manual = (ROOT / "docs" / "programs.md").read_text()
    assert [name for name in names if f"`{name.removeprefix('ocfs2_')}`" not in manual] == []


def with_detour(facts):
    peer = Detour(name="n2", number=2, address="10.0.0.12", link=0, via_link=1, in_use=True, direct_down=True)
    return replace(facts, o2cb=facts.o2cb.model_copy(update={"detours": Detours(enabled=True, peers=(peer,))}))


def scenarios():
    """The facts at the start and for the next 20 minutes, and the alerts that fire at the end."""
    healthy, dead = with_recoveries(with_tests(samples.healthy(), True), 0), samples.dead()
    frozen = changed(dead, groups=(dead.groups[0].model_copy(update={"stopped_for": 600.0}),))
    alone = samples.engine(1, 3)
    isolated = Facts(samples.o2cb(engine=alone), samples.ocfs2(engine=alone))
    silent = Facts(healthy.o2cb, silent=(NoAnswer("ocfs2_controld", "it has crashed", "start it"),))
    hold = KernelProblem(kind="slot_lost", node="n2", lockspaces=(samples.VM,), seconds=90, what="held", why="no slot")
    held = changed(healthy, kernel_problems=(hold,), groups=tuple(as_stopped(it, [hold]) for it in healthy.groups))
    return healthy, [
        (held, ["VolumeNeedsReset", "VolumeFrozen", "NeedsAction"]),
        (healthy, []),
        (frozen, ["VolumeFrozen", "NodeNotFenced", "NeedsAction", "Degraded"]),
        (isolated, ["QuorumLost", "NeedsAction", "Degraded"]),
        (silent, ["DaemonDown"]),
        (with_tests(healthy, False), ["FenceDeviceFailing", "NeedsAction"]),
        (with_recoveries(healthy, 1), ["NodeRecovered"]),
        (replace(healthy, expected_mounts=(("/srv/vm", False),)), ["VolumeNotMounted"]),
        (with_detour(healthy), ["DetourInUse", "Degraded"]),
        (None, ["MetricsStale"]),
    ]


@needs_promtool
def test_each_alert_fires_in_its_scenario_and_in_no_other(tmp_path):
    first, cases = scenarios()
    tests = []
    for facts, alerts in cases:
        scrapes = [exposition(first), *(exposition(facts or first, 60.0 * n if facts else 0) for n in range(1, 21))]
        parsed = [dict(line.rsplit(" ", 1) for line in it.splitlines() if not line.startswith("#")) for it in scrapes]
        names = dict.fromkeys(name for scrape in parsed for name in scrape)
        series = [{"series": name, "values": " ".join(it.get(name, "stale") for it in parsed)} for name in names]
        firing = {
            "expr": 'group by (alertname) (ALERTS{alertstate="firing"})',
            "eval_time": "20m",
            "exp_samples": [{"labels": f'{{alertname="Ocfs2{name}"}}', "value": 1} for name in alerts],
        }
        tests.append({"interval": "1m", "input_series": series, "promql_expr_test": [firing]})
    (tmp_path / "test.yml").write_text(json.dumps({"rule_files": [str(RULES)], "tests": tests}))
    promtool("check", "rules", "--lint-fatal", RULES)
    promtool("test", "rules", tmp_path / "test.yml")
    assert RULES.read_text().count("- alert:") == len({name for _, alerts in cases for name in alerts})
