import io

import pytest

from libo2cb.command.common import Failure
from libo2cb.config import load
from libo2cb.ctl.setup.changes import Command, apply, edit_configuration, edit_file

TEXT = '[engine]\nkind = "corosync"\n[kernel]\ndriver = "dlm"\n# grüß\n[fencing]\nkind = "manual"\n'


class Terminal(io.StringIO):
    def isatty(self):
        return True


def planned(path):
    return edit_configuration(path, {"node": "n1", "agent": "fence_sbd"}, lambda table: table["agent"] == "fence_sbd")


@pytest.fixture
def path(tmp_path):
    (tmp_path / "controld.toml").write_text(TEXT)
    return tmp_path / "controld.toml"


@pytest.mark.parametrize(
    "raw",
    [TEXT.encode(), TEXT.replace("\n", "\r\n").encode("utf-8-sig"), TEXT.encode("utf-16"), TEXT.encode("latin-1")],
    ids=["plain", "windows", "utf-16", "latin-1"],
)
def test_the_file_is_changed_once_and_its_old_content_is_backed_up(path, raw, monkeypatch, capsys):
    path.write_bytes(raw)
    path.chmod(0o640)
    link = path.with_name("link")
    link.symlink_to(path)
    monkeypatch.setattr("sys.stdin", Terminal("y\n"))
    assert apply([planned(link)])
    assert '  - kind = "manual"\n  + # kind = "manual"\n  + kind = "agents"' in capsys.readouterr().out
    assert load(path).fencing.device[0].agent == "fence_sbd"
    assert (link.is_symlink(), path.stat().st_mode & 0o777) == (True, 0o640)
    assert (b"\r\n" in path.read_bytes()) == (b"\r\n" in raw)
    assert apply([planned(link)])
    assert "Nothing needs to change" in capsys.readouterr().out
    assert [each.read_bytes() for each in path.parent.glob("*~")] == [raw]


@pytest.mark.parametrize(
    ("stdin", "why"), [(Terminal("\n"), "nothing"), (Terminal(), "nothing"), (io.StringIO("y\n"), "--yes")]
)
def test_nothing_is_changed_without_confirmation(path, stdin, why, monkeypatch):
    monkeypatch.setattr("sys.stdin", stdin)
    changes = [Command("Touch", ("touch", f"{path}.made")), planned(path)]
    with pytest.raises(Failure, match=why):
        apply(changes)
    assert not apply(changes, dry_run=True)
    assert [each.read_text() for each in path.parent.iterdir()] == [TEXT]


def test_an_edit_made_in_the_meantime_is_not_overwritten(path):
    change = planned(path)
    path.write_text(f"{TEXT}retry = 2\n")
    with pytest.raises(Failure, match="in the meantime"):
        apply([change], yes=True)


def test_a_failed_command_stops_the_remaining_changes(path):
    new = path.parent / "conf.d" / "new"
    with pytest.raises(Failure, match="`false` failed"):
        apply([edit_file(new, lambda old: f"{old}text\n"), Command("Fail", ("false",)), planned(path)], yes=True)
    assert (new.read_text(), path.read_text()) == ("text\n", TEXT)


def test_a_plan_shows_no_neighbour_of_a_changed_line(tmp_path, capsys):
    share = "//nas/{0} /mnt/{0} cifs password=secret 0 0\n"
    (fstab := tmp_path / "fstab").write_text(f"{share.format('a')}old\n{share.format('b')}")
    apply([edit_file(fstab, lambda text: text.replace("old", "new") + "added\n")], dry_run=True)
    assert capsys.readouterr().out.splitlines()[1:] == ["  - old", "  + new", "  + added", ""]
