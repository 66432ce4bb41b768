"""`fence unfence` declares absent nodes off, so it asks whoever can be asked."""

import io
from types import SimpleNamespace

import pytest

from libo2cb.command import common
from libo2cb.ctl.__main__ import main
from libo2cb.ctl.fence import unfence as fence_unfence
from libo2cb.engine.port import ConfiguredNode, EngineUp
from libo2cb.status.facts import KernelView

CONFIGURATION = """engine.kind = "corosync"
kernel.driver = "dlm"
fencing = { kind = "agents", device = [{ agent = "fence_scsi", options = { devices = "/none" } }] }
"""


@pytest.mark.parametrize(
    ("members", "answer", "flags", "unfenced"),
    [
        ((1,), "n", (), False),
        ((1,), "y", (), True),
        ((1,), "n", ("--yes",), True),
        ((1,), None, (), True),
        ((1, 2), "n", (), True),
    ],
)
def test_it_asks_only_at_a_terminal_and_while_a_node_is_absent(
    tmp_path, monkeypatch, *, members, answer, flags, unfenced
):
    async def ask_engine(_):
        nodes = tuple(ConfiguredNode(n, f"n{n}", f"10.0.0.{n}") for n in (1, 2))
        return EngineUp("prod", 1, nodes), SimpleNamespace(members=members)

    calls, stdin = [], io.StringIO(answer)
    stdin.isatty = lambda: answer is not None
    (path := tmp_path / "controld.toml").write_text(CONFIGURATION)
    monkeypatch.setattr("sys.stdin", stdin)
    monkeypatch.setattr(common, "kernel_view", lambda _: KernelView())
    monkeypatch.setattr(fence_unfence, "ask_engine", ask_engine)
    monkeypatch.setattr(fence_unfence, "method_for", lambda *_: SimpleNamespace(unfence=lambda: calls.append(1)))
    assert (main(["fence", "unfence", "--config", str(path), *flags]) == 0) == bool(calls) == unfenced
