"""Which activity counts as progress. tests/real/vm/test_long_unmount.py has the real kernel."""

import pytest

from libo2cb.kernel import gfs2_sysfs, unmounts
from libo2cb.kernel.disks import block
from libo2cb.kernel.unmounts import Activity, makes_progress


def stack(*functions):
    return "".join(f"[<0>] {name.replace(' ', '+0x4c/0x90 ')}\n" for name in functions).encode()


UNMOUNT = ("generic_shutdown_super ", "kill_block_super ", "deactivate_locked_super ", "cleanup_mnt ")
OCFS2 = stack("ocfs2_drop_lock [ocfs2]", "ocfs2_evict_inode [ocfs2]", "evict_inodes ", *UNMOUNT)
GFS2 = stack("gfs2_gl_hash_clear [gfs2]", "gfs2_put_super [gfs2]", *UNMOUNT)
FLUSH = stack("wb_wait_for_completion ", "sync_inodes_sb ", "sync_filesystem ", *UNMOUNT)
NFS = stack("rpc_wait_bit_killable [sunrpc]", "nfs_kill_super [nfs]", *UNMOUNT)
WRITER = stack("ocfs2_cluster_lock [ocfs2]", "ocfs2_file_write_iter [ocfs2]", "vfs_write ")


@pytest.mark.parametrize(
    ("task", "sectors", "is_progress"),
    [
        (Activity(100, False, OCFS2), 0, True),
        (Activity(0, True, GFS2), 0, True),
        (Activity(0, False, FLUSH), 100_000, True),
        (Activity(0, False, OCFS2), 0, False),
        (Activity(0, False, OCFS2), 100_000, False),
        (Activity(3, False, GFS2), 0, False),
        (Activity(0, False, FLUSH), 2, False),
        (Activity(100, False, NFS), 0, False),
        (Activity(100, True, WRITER), 100_000, False),
    ],
    ids=[
        *("locks", "computing", "dirty data", "frozen", "frozen beside a busy volume", "polling", "only a heartbeat"),
        *("another filesystem", "no unmount"),
    ],
)
def test_only_an_unmount_of_a_cluster_volume_that_goes_forward_counts(task, sectors, is_progress):
    assert makes_progress(task, sectors) == is_progress


@pytest.mark.parametrize("waits_in", ["ocfs2_recovery_exit [ocfs2]", "__flush_workqueue "])
def test_an_unmount_behind_orphans_goes_forward_while_its_disk_is_read(waits_in):
    task = Activity(0, False, stack(waits_in, "ocfs2_dismount_volume [ocfs2]", *UNMOUNT))
    assert makes_progress(task, 0, sectors_read=600)
    assert not makes_progress(task, 2, sectors_read=24), "test reads and a heartbeat"
    assert not makes_progress(Activity(0, False, OCFS2), 0, sectors_read=600)


@pytest.mark.parametrize("listed_as", ["ocfs2/{}/filecheck", "fs/jbd2/{}-57/info"])
@pytest.mark.parametrize(("busy", "advancing"), [("sda", []), ("sdb", [7])], ids=["still mounted", "departing"])
def test_only_writes_to_a_volume_that_is_being_unmounted_count(tmp_path, monkeypatch, busy, advancing, listed_as):
    def write(name, text):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)

    for disk, number in (("sda", "8:0"), ("sdb", "8:16")):
        write(listed_as.format(disk), "")
        write(f"block/{disk}/dev", number)
        write(f"block/{disk}/stat", "0 0 0 0 0 0 0")
    write("mountinfo", "40 1 8:0 / /vm rw - ocfs2 /dev/sda rw\n")
    write("7/status", "Name:\tumount\nState:\tD (disk sleep)\nvoluntary_ctxt_switches:\t3\n")
    write("7/stack", FLUSH.decode())
    for name, path in (("PROC", ""), ("_OCFS2", "ocfs2"), ("_MOUNTINFO", "mountinfo")):
        monkeypatch.setattr(unmounts, name, tmp_path / path)
    monkeypatch.setattr(block, "BY_NAME", tmp_path / "block")
    monkeypatch.setattr(gfs2_sysfs, "ROOT", tmp_path)
    monkeypatch.setattr(unmounts.procfs, "pids", lambda: [7])
    monkeypatch.setattr(unmounts.procfs, "threads", lambda pid: [pid])
    monkeypatch.setattr(unmounts.time, "sleep", lambda _: write(f"block/{busy}/stat", "0 0 0 0 0 0 100000"))
    assert unmounts.advancing_unmounts() == advancing
