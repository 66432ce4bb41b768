"""Which volumes in use the daemon finds uncovered, on a made-up sysfs."""

import os
from dataclasses import replace

from libo2cb.config import parse
from libo2cb.kernel import gfs2_sysfs, mounts
from libo2cb.kernel.disks import block
from ocfs2_controld.plugins.reservations import survey
from protocol.frozen import FrozenMap
from tests.real.fence.storage import Storage
from tests.support.fence_agents import HEAD
from tests.unit.libo2cb.fence.scsi.sysfs import Sysfs
from tests.unit.ocfs2_controld.plugin_support import A, state_of


def test_a_volume_in_use_on_another_disk_is_found(tmp_path, monkeypatch):
    sysfs = Sysfs(tmp_path, monkeypatch)
    covered, _ = sysfs.disk("sda", "1"), sysfs.disk("sdb", "2")
    fencing = parse(HEAD + Storage(tmp_path).table("n1", devices=covered, key=1)).fencing
    table = b"1 0 8:0 / /a rw - ocfs2 /dev/sda rw\n2 0 8:16 / /b rw - ocfs2 /dev/sdb rw\n"
    monkeypatch.setattr(mounts, "_read_table", lambda: table)
    monkeypatch.setattr(block, "by_number", lambda device: sysfs.sys / ("sdb" if os.minor(device) else "sda"))
    monkeypatch.setattr(gfs2_sysfs, "ROOT", tmp_path / "root")
    (gfs2_sysfs.ROOT / "sys/fs/gfs2/demo:data").mkdir(parents=True)
    (gfs2_sysfs.ROOT / "sys/fs/gfs2/demo:data" / "device").symlink_to(sysfs.sys / "sdb")

    def uncovered(*points, **lockspaces):
        state = replace(state_of(A, **lockspaces), mounts=FrozenMap({"UUID": points}))
        return survey.survey(fencing, state, tmp_path).uncovered

    assert uncovered("/a") == ""  # /b is then a local volume
    assert uncovered("/a", "/b") == "/b on /dev/sdb"
    assert uncovered("/a", data=(1,)) == "GFS2 demo:data on /dev/sdb"
