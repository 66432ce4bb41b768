"""`ocfs2_ctl ok-to-stop` and `ocfs2_ctl config` against real daemons."""

import json
import tomllib

import pytest

from libo2cb.config import parse
from libo2cb.ctl.__main__ import main
from libo2cb.sandbox.homes import NodeSettings
from tests.process.lab import OCFS2, until

pytestmark = pytest.mark.process


@pytest.fixture
def ctl(capsys):
    def run(node, *words):
        code = main([*words, "--config", str(node.home.config)])
        return code, "".join(capsys.readouterr())

    return run


def test_ok_to_stop_and_the_check_follow_a_failure_and_its_fence(up, ctl):
    lab = up(3, NodeSettings(fencing="manual", driver="dlm"))
    n1, vm = lab["n1"], lab.volume("vm")
    for name in ("n1", "n3"):
        lab[name].mount(vm, "/vm")
    n1.group(vm, members=["n1", "n3"])
    assert ctl(n1, "ok-to-stop") == (0, "yes, n1 can be stopped: n2 and n3 would keep quorum\n")
    assert ctl(n1, "ok-to-stop", "n9")[0] == 1

    def quorum_grade():
        return next(it["grade"] for it in json.loads(ctl(n1, "check", "--json")[1])["lines"] if it["topic"] == "quorum")

    lab.power_off("n3")
    n1.group(vm, "stopped", lost=["n3"])
    assert "n3 is not fenced yet" in ctl(n1, "ok-to-stop", "n3")[1]
    assert quorum_grade() == "wrong"

    n1.fenced("n3")
    n1.group(vm, members=["n1"])
    assert quorum_grade() == "note"
    assert ctl(n1, "ok-to-stop", "N3")[0] == 0
    code, text = ctl(n1, "ok-to-stop", "--json", "n2")
    reasons = ["the others would lose quorum (missing: n3)"]
    assert (code, json.loads(text)) == (
        2,
        {"schema": 1, "exit": 2, "node": "n2", "ok": False, "reasons": reasons, "notes": []},
    )


def test_config_hides_secrets_and_names_what_the_daemons_have_not_read(up, ctl):
    n1 = up(1, NodeSettings(fencing="manual"))["n1"]
    code, text = ctl(n1, "config")
    assert (code, text.count("runs with these values")) == (0, 2)
    assert parse(text).timeouts == parse(n1.home.config.read_text()).timeouts
    assert "differs" not in ctl(n1, "status")[1]

    device = '[[fencing.device]]\nagent = "fence_apc"\noptions = { ip = "10.0.1.1", community = "s3cret" }\n'
    n1.home.config.write_text(n1.home.config.read_text().replace('"manual"', '"agents"') + device)
    _, text = ctl(n1, "config")
    fencing = tomllib.loads(text)["fencing"]
    assert (fencing["delay"], fencing["device"][0]["options"]) == (20, {"ip": "10.0.1.1", "community": "REDACTED"})
    assert "ocfs2_controld runs with other values of fencing.kind, fencing.device" in text
    code, text = ctl(n1, "status")
    assert code == 0
    assert "controld.toml differs from what the daemons use in fencing.kind, fencing.device" in text

    n1.kill(OCFS2)
    until("the daemon does not answer", lambda: n1.ocfs2() is None or None)
    differs = json.loads(ctl(n1, "config", "--json")[1])["differs"]
    assert differs == {"o2cb_controld": ["fencing.kind", "fencing.device"], "ocfs2_controld": None}
    assert ctl(n1, "ok-to-stop")[0] == 3
