"""A plugin that fails, wherever it does, is reported and takes nothing else with it."""

import asyncio
from pkgutil import resolve_name

import pytest

from libo2cb.status.facts import Facts
from libo2cb.status.verdict import Verdict, findings
from ocfs2_controld.core.events import JoinBlock
from ocfs2_controld.core.plugin import Plugin, PluginSpec
from ocfs2_controld.plugins import registry
from ocfs2_controld.runtime import plugin_host
from ocfs2_controld.runtime.queries import QueryHandler
from tests.unit import samples
from tests.unit.ocfs2_controld.plugin_support import A, host_of, state_of


class Healthy(Plugin):
    updates = 0
    closed = False

    def update(self, _state):
        self.updates += 1

    async def close(self):
        self.closed = True


class Faulty(Healthy):
    where = ""

    def check(self, place):
        if place == self.where:
            raise ZeroDivisionError("private detail")

    def __init__(self, context):
        super().__init__(context)
        self.check("constructor")

    async def start(self):
        self.check("start")
        if self.where == "hang":
            await asyncio.Event().wait()
        asyncio.get_running_loop().call_soon(self.context.guard(self.check), "callback")
        self.context.spawn(self.work())

    async def work(self):
        self.check("task")

    def update(self, _state):
        self.check("update")

    def extend_report(self, report):
        self.check("report")
        return report

    async def close(self):
        raise RuntimeError("closing fails too")


@pytest.fixture
def spec(monkeypatch):
    monkeypatch.setattr(plugin_host, "TIMEOUT", 0.2)
    for kind in (Healthy, Faulty):
        monkeypatch.setattr(registry, kind.__name__, kind, raising=False)
    return lambda name, kind, **more: PluginSpec(name, f"plugins.registry:{kind}", bool, "nothing works", **more)


@pytest.mark.parametrize("blocks_joins", [False, True])
@pytest.mark.parametrize("where", ["import", "constructor", "start", "hang", "callback", "task", "update", "report"])
def test_a_failed_plugin_shows_in_status_and_the_others_go_on(where, blocks_joins, spec, tmp_path, monkeypatch):
    monkeypatch.setattr(Faulty, "where", where)
    posted, state = [], state_of(A)
    bad = spec("bad", "Missing" if where == "import" else "Faulty", blocks_joins=blocks_joins)
    host = host_of([bad, spec("good", "Healthy")], tmp_path, post=posted.append)

    async def run():
        await host.start()
        for _ in range(3):
            await asyncio.sleep(0)
            host.update(state)
        report = host.extend_report(QueryHandler("dlm", host.logger, lambda: state, lambda: 0.0).report())
        await host.close()
        return report

    report = asyncio.run(run())
    good = host.slots["good"].running
    assert (good.updates, good.closed) == (3, True)
    assert [plugin.name for plugin in report.failed_plugins] == ["bad"]
    assert "private detail" not in report.model_dump_json()
    assert any(x.verdict is Verdict.ACTION and "plugin bad" in x.head for x in findings(Facts(ocfs2=report)))
    assert posted == (
        [JoinBlock("the plugin bad has failed, so nothing works", confirmed=True)] if blocks_joins else []
    )


def test_a_failure_that_a_running_plugin_reports_itself_stays_beside_that_of_another(spec, tmp_path):
    host = host_of([spec("bad", "Missing"), spec("plocks", "Healthy")], tmp_path, post=[].append)
    asyncio.run(host.start())
    own = (host.slots["bad"].failure().model_copy(update={"name": "plocks"}),)
    host.slots["plocks"].running.extend_report = lambda report: report.model_copy(update={"failed_plugins": own})
    assert [plugin.name for plugin in host.extend_report(samples.ocfs2()).failed_plugins] == ["plocks", "bad"]


def test_joins_stay_blocked_until_every_plugin_has_lifted_its_block(spec, tmp_path):
    posted = []
    a, b = host_of([spec("a", "Healthy"), spec("b", "Healthy")], tmp_path, post=posted.append).slots.values()
    a.block_joins("a waits")
    b.block_joins("b refuses", refuse=True)
    b.block_joins("")
    a.block_joins("")
    assert posted == [JoinBlock("a waits"), JoinBlock("b refuses", confirmed=True), JoinBlock("a waits"), JoinBlock("")]


@pytest.mark.parametrize("line", registry.PLUGINS, ids=lambda line: line.name)
def test_every_line_of_the_registry_names_a_plugin(line):
    assert issubclass(resolve_name(f"ocfs2_controld.{line.target}"), Plugin)


def test_a_failed_guard_against_dlm_controld_blocks_joins():
    assert next(line for line in registry.PLUGINS if line.name == "dlm_guard").blocks_joins
