"""Which activity counts as progress. tests/real/vm/test_long_unmount.py has the real kernel."""

import pytest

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
