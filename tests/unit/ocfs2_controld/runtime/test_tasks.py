"""Every RunFence is answered, whatever the fence method does."""

import asyncio
from types import SimpleNamespace

import pytest

from libo2cb.config import parse
from libo2cb.engine.corosync import quorum_device
from libo2cb.engine.port import ConfiguredNode
from libo2cb.engine.votes import Votes
from libo2cb.fence.methods.command import CommandMethod
from libo2cb.fence.proof import Proof
from ocfs2_controld.core.actions import RunFence
from ocfs2_controld.core.cluster import Engine
from ocfs2_controld.runtime.tasks import BackgroundTasks
from protocol.identity import UNKNOWN_BOOT, Life


def answer(name, command, engine=None, *, requested=False):
    head = '[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n[fencing]\nkind = "command"\n'
    logged = []

    async def fence():
        done = asyncio.Future()
        tasks = BackgroundTasks(
            None,
            parse(f"{head}command = {command}"),
            SimpleNamespace(write=logged.append),
            done.set_result,
            lambda _: True,
            reservations=lambda: None,
        )
        tasks.fence(RunFence(Life(3, UNKNOWN_BOOT), name, ""), engine or Engine(), requested=requested, mounted=False)
        return await asyncio.wait_for(done, 60)

    return asyncio.run(fence()), str(logged)


def test_a_method_that_raises_is_a_failed_attempt(monkeypatch):
    monkeypatch.setattr(CommandMethod, "fence", lambda *_: {}["hush"])
    done, logged = answer("n3", ["true"])
    assert (done.number, done.proof) == (3, Proof.NOTHING)
    assert "KeyError" in done.text
    assert "hush" not in done.text
    assert "hush" in logged


def test_a_node_without_a_name_is_not_fenced(tmp_path):
    assert answer("", ["touch", f"{tmp_path}/made"])[0].proof is Proof.NOTHING
    assert not (tmp_path / "made").exists()


def test_the_output_of_a_command_goes_to_the_log_alone():
    done, logged = answer("n3", ["echo", "hush"])
    assert done.proof is Proof.OFF
    assert "hush" not in done.text
    assert "hush" in logged


@pytest.mark.parametrize(
    ("voted", "requested", "fenced"),
    [({1}, False, True), (set(), False, False), (None, False, False), (set(), True, True)],
)
def test_half_of_the_nodes_fence_only_with_the_quorum_device_or_on_request(monkeypatch, voted, requested, fenced):
    monkeypatch.setattr(quorum_device, "nodes_with_vote", lambda: voted)
    nodes = tuple(ConfiguredNode(n, f"n{n}", f"10.0.0.{n}") for n in (1, 3))
    engine = Engine(local=1, nodes=nodes, members=frozenset({1}), votes=Votes(device=1))
    assert (answer("n3", ["true"], engine, requested=requested)[0].proof is Proof.OFF) == fenced
