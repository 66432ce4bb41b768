"""The disk heartbeat as a module of its own. No stock kernel has one, so these use a directory tree."""

import os

import pytest

from libo2cb.errors import ModuleNotLoaded
from libo2cb.kernel.modules import load_disk_heartbeat

STOCK = "kernel/fs/ocfs2/cluster/ocfs2_nodemanager.ko.xz: kernel/fs/configfs/configfs.ko.xz\n"
SEPARATE = f"{STOCK}kernel/fs/ocfs2/cluster/ocfs2_disk_heartbeat.ko: kernel/fs/ocfs2/cluster/ocfs2_nodemanager.ko\n"


@pytest.mark.parametrize(
    ("listing", "loaded", "loads"), [(STOCK, False, False), (SEPARATE, True, False), (SEPARATE, False, True)]
)
def test_modprobe_runs_only_for_a_separate_module_that_is_missing(tmp_path, monkeypatch, listing, loaded, loads):
    modules = tmp_path / "lib/modules" / os.uname().release
    modules.mkdir(parents=True)
    (modules / "modules.dep").write_text(listing)
    if loaded:
        (tmp_path / "sys/module/ocfs2_disk_heartbeat").mkdir(parents=True)
    (tmp_path / "modprobe").write_text('#!/bin/sh\necho "no key for $1" >&2; exit 1\n')
    (tmp_path / "modprobe").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    if loads:
        with pytest.raises(ModuleNotLoaded, match="no key for ocfs2_disk_heartbeat"):
            load_disk_heartbeat(tmp_path)
    else:
        load_disk_heartbeat(tmp_path)
