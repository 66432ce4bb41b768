"""A filesystem without locks is not taken for the user of a lockspace."""

from libo2cb.ctl import lockspaces
from libo2cb.kernel import gfs2_sysfs


def test_a_snapshot_without_locks_does_not_pass_for_its_original(tmp_path):
    for name, device, protocol in (("prod:web", "8:0", "lock_dlm"), ("copy:web", "8:16", "lock_nolock")):
        (module := tmp_path / "sys/fs/gfs2" / name / "lock_module").mkdir(parents=True)
        (module / "first").write_text("1\n")
        (module / "proto_name").write_text(f"{protocol}\n")
        (module.parent / "id").write_text(f"{device}\n")
    (tmp_path / "proc/self").mkdir(parents=True)
    mounts = "1 0 8:0 / /srv/web rw - gfs2 /dev/sda rw\n2 0 8:16 / /mnt ro - gfs2 /dev/sdb ro\n"
    (tmp_path / "proc/self/mountinfo").write_text(mounts)
    assert [each.name for each in gfs2_sysfs.directories("web", tmp_path)] == ["prod:web"]
    assert list(lockspaces._gfs2(tmp_path)) == [("web", ("/srv/web",))]


def test_the_protocol_is_not_read_before_the_kernel_has_chosen_it(tmp_path):
    (module := tmp_path / "sys/fs/gfs2/prod:web/lock_module").mkdir(parents=True)
    (module / "first").write_text("0\n")
    (module / "proto_name").write_text("lock_nolock\n")
    assert [each.lockless for each in gfs2_sysfs.filesystems(tmp_path)] == [False]
