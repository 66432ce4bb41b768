"""Every setup has the shared conditions. The setups are taken from the parser, so a new one is tested too."""

import os

import pytest

from libo2cb.config import Fencing
from libo2cb.ctl.__main__ import main
from libo2cb.ctl.check.fencing import check_second_fencer
from libo2cb.ctl.parser import SUBCOMMANDS
from libo2cb.ctl.setup import conditions
from libo2cb.engine.port import ConfiguredNode, EngineUp
from libo2cb.fence import pacemaker
from libo2cb.status.check_line import Grade, failed
from tests.real.fence.agents import script
from tests.support.manual import ROOT, snippets

SETUPS = [name for name in SUBCOMMANDS if "setup" in name.split()[:-1]]
ON_COROSYNC = [name for name in SETUPS if name != "setup o2cb"]
FENCES = [name for name in SETUPS if name.startswith("fence")]
SAMPLE = "totem {\ncluster_name: debian\n}\nnodelist {\nnode {\nname: node1\nring0_addr: 127.0.0.1\n}\n}\n"
CIB = """<cib><configuration><crm_config><cluster_property_set><nvpair name="stonith-enabled" value="{}"/>
</cluster_property_set></crm_config></configuration></cib>"""


@pytest.fixture
def set_up(tmp_path, monkeypatch, capsys):
    """Runs a setup on a missing disk, in a cluster of one node. With no name for it, corosync does not run."""
    monkeypatch.setenv("OCFS2_CONTROLD_CONFIG", str(ROOT / "libo2cb/system/config/controld.toml"))
    monkeypatch.setattr(conditions, "_require_boot_mounts", lambda *_: None)
    monkeypatch.setattr(conditions.corosync, "CONF", tmp_path / "corosync.conf")

    def run(name, cluster="prod", address="127.0.0.1", uid=0):
        async def ask_engine(_):
            engine = EngineUp(cluster, 1, (ConfiguredNode(1, "n1", address),))
            return (engine, None) if cluster else failed("engine", "it is stopped", "start it")

        monkeypatch.setattr(conditions, "ask_engine", ask_engine)
        monkeypatch.setattr(os, "geteuid", lambda: uid)
        operands = [str(tmp_path / "none")] * (2 if name == "setup volume" else 1)
        assert main([*name.split(), "--dry-run", *operands]) == 1
        return "".join(capsys.readouterr())

    return run


@pytest.fixture
def stored_cib(tmp_path, monkeypatch):
    """The CIB of a Pacemaker that is installed, and stopped."""
    script(tmp_path / "pacemakerd", "exit 1")
    monkeypatch.setattr(pacemaker, "find_program", lambda name: name if (tmp_path / name).exists() else None)
    monkeypatch.setattr(pacemaker, "STORED_CIB", tmp_path / "cib.xml")
    pacemaker.STORED_CIB.write_text(CIB.format("true"))
    return pacemaker.STORED_CIB


@pytest.mark.parametrize("name", [*SETUPS, "fence drop"])
def test_root_is_asked_for_first(set_up, name):
    assert set_up(name, "debian", uid=1000).startswith("ocfs2_ctl: only root")


@pytest.mark.parametrize("name", ON_COROSYNC)
def test_the_cluster_is_shown_first_and_only_the_sample_is_refused(set_up, name):
    for cluster, address, refused in (
        ("debian", "127.0.0.1", True),
        ("lab", "127.0.0.1", False),
        ("debian", "10.0.0.1", False),
    ):
        output = set_up(name, cluster, address)
        assert output.startswith(f"cluster {cluster}: n1\n")
        assert ("sample /etc/corosync/corosync.conf" in output) == refused


@pytest.mark.parametrize("name", ON_COROSYNC)
def test_a_stopped_corosync_is_judged_by_its_file(set_up, tmp_path, name):
    assert "Install corosync" in set_up(name, "")
    (tmp_path / "corosync.conf").write_text(SAMPLE)
    assert "Debian's sample" in set_up(name, "")
    (tmp_path / "corosync.conf").write_text(snippets("text corosync.conf")[0])
    output = set_up(name, "")
    assert output.startswith("cluster prod (corosync does not answer): n1 n2\n")
    assert "step 2" not in output


@pytest.mark.parametrize("name", FENCES)
def test_no_fencer_is_added_beside_a_stopped_pacemaker_that_fences(set_up, stored_cib, name):
    assert 'kind = "pacemaker"' in set_up(name)
    stored_cib.write_text(CIB.format("false"))
    assert "Pacemaker" not in set_up(name)


def test_the_cib_of_a_removed_pacemaker_does_not_count(set_up, stored_cib):
    stored_cib.with_name("pacemakerd").unlink()
    assert "Pacemaker" not in set_up("fence setup scsi")


@pytest.mark.usefixtures("stored_cib")
@pytest.mark.parametrize(
    ("fencing", "grades"),
    [
        ({"kind": "agents", "device": [{"agent": "fence_scsi"}]}, [Grade.WRONG]),
        ({"kind": "command", "command": ["/bin/off"]}, [Grade.WRONG]),
        ({"kind": "command", "command": ["/bin/sh", "-c", "stonith_admin -B $OCFS2_FENCE_NODE"]}, []),
        ({"kind": "manual"}, [Grade.NOTE]),
        ({"kind": "pacemaker"}, []),
    ],
)
def test_check_reports_a_second_fencer(fencing, grades):
    assert [line.grade for line in check_second_fencer(Fencing.model_validate(fencing))] == grades
