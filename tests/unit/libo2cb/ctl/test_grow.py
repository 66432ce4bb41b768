"""What ocfs2_grow refuses before it contacts any node."""

from types import SimpleNamespace

import pytest

from libo2cb.ctl import grow


@pytest.mark.parametrize(
    ("driver", "arguments", "output"),
    [
        ("dlm", [], "MOUNTPOINT"),
        ("dlm", ["-L", "", "."], "--size: must not be empty"),
        ("dlm", ["-L", "+1G", "-l", "+1", "."], "not allowed with"),
        ("dlm", ["-L", "+1G", "--rescanned", "."], "not allowed with"),
        ("dlm", ["."], "is not a mounted OCFS2 or GFS2 filesystem"),
        ("dlm", ["no-vg/no-lv"], "no-vg/no-lv: ENOENT"),
        ("classic", ["."], 'need "dlm"'),
    ],
)
def test_a_refusal_names_its_cause(driver, arguments, output, tmp_path, monkeypatch, capsys):  # noqa: PLR0917
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("os.geteuid", lambda: 0)
    (tmp_path / "toml").write_text(f'[engine]\nkind = "corosync"\n[kernel]\ndriver = "{driver}"\n')
    assert grow.main(["--config", "toml", *arguments]) == 1
    assert output in capsys.readouterr().err.splitlines()[0]


@pytest.mark.parametrize("arguments", [[], ["-L", "+1G"]])
def test_advice_for_a_plain_disk_can_be_pasted_into_a_shell(arguments, tmp_path, monkeypatch, capsys):
    mount = SimpleNamespace(device=SimpleNamespace(device=0), fstype="ocfs2", source="/dev/sdb", mount_point="/c; $(d)")
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr(grow, "_mount_of", lambda _: mount)
    (tmp_path / "toml").write_text('[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n')
    assert grow.main(["--config", str(tmp_path / "toml"), *arguments, "."]) == 1
    assert "`ocfs2_ctl grow --rescanned '/c; $(d)'`" in capsys.readouterr().err
