"""`fence ack` and a node whose kernel still listens, with real SYN probes on the loopback network."""

import asyncio
import os
import socket
from types import SimpleNamespace

import pytest

from libo2cb.command import common
from libo2cb.config import parse
from libo2cb.ctl import hb_ctl
from libo2cb.ctl.__main__ import main
from libo2cb.ctl.fence import ack as fence_ack
from libo2cb.fence import still_running
from libo2cb.kernel.network import syn_probe
from libo2cb.status.schema import ListedNode, Lost, O2cbReport, PeerDaemon, TreeNode
from ocfs2_controld.core.events import Acknowledged
from ocfs2_controld.plugins.dlm_tool.server import DlmToolServer
from protocol.frozen import FrozenMap, replace
from protocol.group import Group, GroupTable
from protocol.identity import Life
from tests.unit import samples
from tests.unit.ocfs2_controld.plugin_support import A, state_of

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="a raw socket needs root")]


@pytest.fixture
def site(tmp_path, monkeypatch):
    """n2 has failed, and `dlm` is the socket of its kernel."""
    with socket.create_server(("127.0.0.2", 0)) as dlm:
        path = tmp_path / "controld.toml"
        path.write_text(f'engine.kind = "corosync"\nkernel.driver = "dlm"\ncluster.port = {dlm.getsockname()[1]}')
        it = SimpleNamespace(dlm=dlm, path=path, sent=[], configured="127.0.0.2", code=None, peers=())

        def ask_for(kind, *_):
            if kind is O2cbReport:
                entries = (TreeNode(name=f"n{n}", number=n, address=f"127.0.0.{n}", port=1, tree="ok") for n in (1, 2))
                return samples.o2cb().model_copy(update={"nodes": tuple(entries)})
            report = samples.ocfs2(unfenced=(Lost(name="n2", number=2, life="2/old", code=it.code),), nodes=it.peers)
            listed = (
                ListedNode(name=f"n{n}", number=n, address=at) for n, at in ((1, "127.0.0.1"), (2, it.configured))
            )
            engine = report.engine.model_copy(update={"nodelist": tuple(listed), "members": (1,)})
            return report.model_copy(update={"engine": engine})

        monkeypatch.setattr(common, "ask_for", ask_for)
        monkeypatch.setattr(fence_ack, "ask", lambda *args: it.sent.append(args[-1]) or SimpleNamespace(code=0))
        yield it


@pytest.fixture(params=["ocfs2_ctl", "ocfs2_hb_ctl"])
def ack(request, site):
    run, words = (main, ["fence", "ack"]) if request.param == "ocfs2_ctl" else (hb_ctl.main, ["--fenced"])
    return lambda *flags: run([*words, "n2", "--yes-i-am-sure", "--config", str(site.path), *flags])


@pytest.mark.parametrize("configured", ["127.0.0.2", "127.0.0.9"])
def test_a_node_that_answers_is_acknowledged_only_with_the_flag(site, ack, capsys, configured):
    site.configured = configured
    assert (ack(), site.sent) == (1, [])
    assert f"fence ack n2 {still_running.OVERRIDE}" in capsys.readouterr().err
    assert (ack(still_running.OVERRIDE), len(site.sent)) == (0, 1)


@pytest.mark.parametrize("answering", ["nobody", "another machine", "a later boot"])
def test_only_an_answer_of_the_failed_boot_counts(site, ack, answering):
    if answering == "nobody":
        site.dlm.close()
    site.code = "node_replaced" if answering == "another machine" else None
    site.peers = (PeerDaemon(name="n2", number=2, life="2/new", up=1.0),) if answering == "a later boot" else ()
    assert (ack(), len(site.sent)) == (0, 1)


def test_silence_costs_less_than_two_seconds():
    assert still_running.TRIES * syn_probe.PAUSE + fence_ack._ADDRESS_SECONDS < 2


def test_an_address_that_a_member_has_taken_is_not_probed():
    old, new = {1: "a", 2: "b", 3: "c"}, {1: "a", 3: "b"}
    assert list(still_running.routes(1, 2, {1, 3}, 7777, old, new)) == []


def test_dlm_tool_is_refused_in_the_log(site):
    posted, logged, config = [], [], parse(site.path.read_text())
    server = DlmToolServer(
        SimpleNamespace(config=config, logger=SimpleNamespace(write=logged.append), post=posted.append)
    )
    state = state_of(A)
    state.settings = replace(state.settings, port=config.cluster.port)
    nodes = tuple(replace(node, address=f"127.0.0.{node.number}") for node in state.engine.nodes)
    state.engine = replace(state.engine, nodes=nodes)
    state.table = GroupTable(FrozenMap({"F": Group(lost=(Life(2, "old"),))}))
    server._state = state
    asyncio.run(server._acknowledge(2, 0))
    assert (posted, "n2 is not off" in str(logged)) == ([], True)
    site.dlm.close()
    asyncio.run(server._acknowledge(2, 0))
    assert posted == [Acknowledged(2, 0)]
