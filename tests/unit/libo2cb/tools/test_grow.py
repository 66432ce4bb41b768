"""What ocfs2_grow refuses before it asks anybody."""

import pytest

from libo2cb.tools import grow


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
