"""The configfs adapter's own logic, on a plain directory. test_tree.py covers configfs itself."""

import errno
import io
import os
from pathlib import Path

import pytest

from libo2cb.errors import NotAllowed, NotThere
from libo2cb.kernel.o2cb import configfs
from libo2cb.kernel.o2cb.configfs import RealFs
from libo2cb.kernel.tree import DirectoryEntry, EntryType, TreeKernel
from libo2cb.kernel.verbose import o2cb_set_verbose


@pytest.fixture
def root(tmp_path: Path) -> Path:
    root = tmp_path / "config" / "cluster"
    (root / "c" / "node" / "n1").mkdir(parents=True)
    (root / "c" / "heartbeat" / "F1").mkdir(parents=True)
    (root / "c" / "heartbeat" / "mode").write_text("local\n")
    return root


def test_kernel_link_target_is_returned_relative_to_the_root(root: Path) -> None:
    (root / "c/heartbeat/F1/n1").symlink_to("../../../../cluster/c/node/n1")
    assert RealFs(str(root)).readlink("c/heartbeat/F1/n1") == "c/node/n1"


def test_links_are_absolute_whatever_the_working_directory(
    root: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    kernel = TreeKernel(RealFs(str(root)))
    kernel.link("c", "F1", "n1")
    assert (root / "c/heartbeat/F1/n1").readlink() == root / "c/node/n1"
    assert kernel.linked("c", "n1") == ["F1"]
    kernel.unlink("c", "F1", "n1")
    assert kernel.linked("c", "n1") == []


def test_absolute_target_is_passed_on_unchanged(root: Path) -> None:
    RealFs(str(root)).symlink("/etc", "c/heartbeat/F1/etc")
    assert (root / "c/heartbeat/F1/etc").readlink() == Path("/etc")


def test_directories_attributes_and_links_are_told_apart(root: Path) -> None:
    fs = RealFs(str(root))
    fs.symlink("c/node/n1", "c/heartbeat/link")
    assert {(e.name, e.what) for e in fs.listdir("c/heartbeat")} == {
        ("F1", EntryType.DIRECTORY),
        ("mode", EntryType.ATTRIBUTE),
        ("link", EntryType.LINK),
    }
    assert DirectoryEntry("mode", EntryType.ATTRIBUTE) in fs.listdir("c/heartbeat")


def test_missing_module_raises_not_there(tmp_path: Path) -> None:
    kernel = TreeKernel(RealFs(str(tmp_path / "nothing")))
    with pytest.raises(NotThere):
        kernel.clusters()
    with pytest.raises(NotThere):
        kernel.create_cluster("c")


def test_boot_id_comes_from_the_kernel(root: Path) -> None:
    assert TreeKernel(RealFs(str(root))).boot_id() == Path("/proc/sys/kernel/random/boot_id").read_text().strip()


def test_reset_needs_explicit_permission(root: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    trigger = tmp_path / "trigger"
    monkeypatch.setattr(configfs, "SYSRQ_TRIGGER", str(trigger))
    with pytest.raises(NotAllowed) as refusal:
        TreeKernel(RealFs(str(root))).power_off("others recovered this life")
    assert refusal.value.errno == errno.EPERM
    assert not trigger.exists()
    TreeKernel(RealFs(str(root), real=True)).power_off("others recovered this life")
    assert trigger.read_bytes() == b"b"


def test_verbose_mode_logs_each_call_and_result(root: Path) -> None:
    reported = io.StringIO()
    kernel = TreeKernel(RealFs(str(root)))
    o2cb_set_verbose(reported)
    try:
        kernel.link("c", "F1", "n1")
        with pytest.raises(NotThere):
            kernel.unlink("c", "F1", "n2")
    finally:
        o2cb_set_verbose(None)
    assert reported.getvalue().splitlines() == [
        'o2cb: symlink("c/heartbeat/F1/n1") = 0',
        'o2cb: unlink("c/heartbeat/F1/n2") = -1 ENOENT (No such file or directory)',
    ]


def test_a_reset_writes_no_cache_out(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The other nodes may have recovered this one, so its cache is stale."""
    flushes = []
    monkeypatch.setattr(configfs, "SYSRQ_TRIGGER", str(tmp_path / "trigger"))
    monkeypatch.setattr(os, "sync", lambda: flushes.append("sync"))
    monkeypatch.setattr(Path, "write_bytes", lambda path, command: flushes.append((path.name, command)))
    configfs.RealFs(str(tmp_path), real=True).power_off("why")
    assert flushes == [("trigger", b"b")]
