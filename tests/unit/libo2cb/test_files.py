"""A stored file outlasts a power loss, and no lasting file is written in another way."""

import errno
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

import libo2cb
from libo2cb.files import store

ROOT = Path(libo2cb.__file__).parents[1]


def test_the_content_is_flushed_before_the_rename_and_each_new_name_after_it(tmp_path, monkeypatch):
    path, flushed = tmp_path / "a/b/file", []

    def fsync(descriptor):
        name = Path(f"/proc/self/fd/{descriptor}").readlink()
        flushed.append((name if name.is_dir() else name.read_text(), path.exists()))

    monkeypatch.setattr(os, "fsync", fsync)
    store(path, "new", mode=0o640)
    assert flushed == [("new", False), (tmp_path / "a/b", True), (tmp_path / "a", True), (tmp_path, True)]
    assert path.stat().st_mode & 0o777 == 0o640


def test_a_failed_flush_names_the_file_and_leaves_only_its_old_content(tmp_path, monkeypatch):
    def fsync(_):
        raise OSError(errno.ENOSPC, "No space left on device")

    store(tmp_path / "file", "old")
    monkeypatch.setattr(os, "fsync", fsync)
    with pytest.raises(OSError, match=r"No space left on device: .*/file'"):
        store(tmp_path / "file", "new")
    assert [each.read_text() for each in tmp_path.iterdir()] == ["old"]


def test_the_draft_of_a_killed_writer_is_removed_by_the_next_and_that_of_a_living_one_is_not(tmp_path, monkeypatch):
    path, fsync = tmp_path / "file", os.fsync
    script = f"import os, pathlib, libo2cb.files as it; os.fsync = os._exit; it.store(pathlib.Path('{path}'), 'half')"
    subprocess.run((sys.executable, "-c", script), check=False)
    (tmp_path / ".file.bak").write_text("the user's")
    assert len(list(tmp_path.iterdir())) == 2

    def beside_another_writer(descriptor):
        monkeypatch.setattr(os, "fsync", fsync)
        store(path, "other")
        fsync(descriptor)

    monkeypatch.setattr(os, "fsync", beside_another_writer)
    store(path, "new")
    assert {each.name: each.read_text() for each in tmp_path.iterdir()} == {"file": "new", ".file.bak": "the user's"}


def test_no_setup_and_no_user_of_the_state_directory_writes_a_file_by_other_means():
    packages = ("libo2cb", "o2cb_controld", "ocfs2_controld")
    texts = {path: path.read_text() for package in packages for path in (ROOT / package).rglob("*.py")}
    lasting = [path for path, text in texts.items() if re.search("STATE_DIR|/var/lib/ocfs2", text)]
    lasting += (ROOT / "libo2cb/ctl/setup").glob("*.py")
    assert [path for path in lasting if re.search(r"write_text|write_bytes|replace_file|mkstemp", texts[path])] == []
