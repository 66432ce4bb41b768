"""What ocfs2_grow refuses before it asks anybody."""

import re
from types import SimpleNamespace

import pytest

from libo2cb.tools import grow
from libo2cb.tools.common import Failure


@pytest.mark.parametrize(
    ("driver", "arguments", "said"),
    [
        ("dlm", [], "MOUNTPOINT"),
        ("dlm", ["-L", "", "."], "--size: must not be empty"),
        ("dlm", ["-L", "+1G", "-l", "+1", "."], "not allowed with"),
        ("dlm", ["."], "is not a mounted OCFS2 or GFS2 filesystem"),
        ("dlm", ["no-vg/no-lv"], "no-vg/no-lv: ENOENT"),
        ("classic", ["."], 'need "dlm"'),
    ],
)
def test_a_refusal_names_its_cause(driver, arguments, said, tmp_path, monkeypatch, capsys):  # noqa: PLR0917
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("os.geteuid", lambda: 0)
    (tmp_path / "toml").write_text(f'[engine]\nkind = "corosync"\n[kernel]\ndriver = "{driver}"\n')
    assert grow.main(["--config", "toml", *arguments]) == 1
    assert said in capsys.readouterr().err.splitlines()[0]


@pytest.mark.parametrize(("fstype", "advice"), [("ocfs2", "tunefs.ocfs2 -S '/a  $(b)'"), ("gfs2", "gfs2_grow '/c; d'")])
def test_advice_can_be_pasted_into_a_shell(fstype, advice):
    mount = SimpleNamespace(device=SimpleNamespace(device=0), fstype=fstype, source="/a  $(b)", mount_point="/c; d")
    with pytest.raises(Failure, match=re.escape(f"`{advice}`")):
        grow._logical_volume(mount)
