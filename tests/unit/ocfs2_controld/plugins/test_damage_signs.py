"""Which lines of the kernel's log are damage."""

import pytest

from ocfs2_controld.plugins.damage.signs import Sign, SignFinder

OCFS2, GFS2 = "OCFS2: ERROR (device dm-3): ", "gfs2: fsid=demo:web.2.0: "
WEB = Sign(table="demo:web.2")


@pytest.mark.parametrize(
    ("line", "sign"),
    [
        (f"{OCFS2}ocfs2_validate_inode_block: Invalid dinode #16917: i_blkno is 1482184792", Sign(device="dm-3")),
        ("(ls,712,0):ocfs2_check_dir_entry:325 ERROR: bad entry in directory #513: rec_len % 4 != 0", Sign()),
        ("(cat,9,1):ocfs2_validate_inode_block:1474 ERROR: Checksum failed for dinode 16917", Sign()),
        (f"{GFS2}fatal: invalid metadata block - bh = 4 (bad magic number)", WEB),
        (f"{GFS2}fatal: filesystem consistency error\n  inode = 1 2", WEB),
        (f"{GFS2}rgrp 17 has an error, marking it readonly until umount", WEB),
        (f"{GFS2}recover_slot jid -2 short size 3", WEB),
        (f"{OCFS2}ocfs2_abort_trigger: JBD2 has aborted our journal, ocfs2 cannot continue", None),
        (f"{OCFS2}__ocfs2_journal_access: A previous attempt to write this buffer head failed", None),
        ("OCFS2: abort (device dm-3): ocfs2_start_trans: Detected aborted journal", None),
        ("On-disk corruption discovered. Please run fsck.ocfs2 once the filesystem is unmounted.", None),
        (f"{GFS2}fatal: I/O error - block = 4", None),
        (f"{GFS2}withdrawing from cluster at user's request", None),
    ],
)
def test_an_inconsistency_is_damage_and_a_failed_write_is_not(line, sign):
    assert SignFinder().read(line) == sign


def test_what_follows_an_io_error_does_not_count_until_the_next_mount():
    fault = "gfs2: fsid=demo:web.0: fatal: filesystem consistency error"
    error, mount = "gfs2: fsid=demo:web.0: Error 6 writing to journal", "gfs2: fsid=demo:web: Trying to join cluster"
    assert list(map(SignFinder().read, (error, fault, mount, fault))) == [None, None, None, Sign(table="demo:web")]


def test_an_inode_that_may_only_be_deleted_is_doubtful_and_no_damage():
    finder = SignFinder()
    assert not finder.doubtful
    cause = "Invalid dinode #70211: Corrupt state (nlink = 0 or mode = 0) detected!"
    assert finder.read(f"(cat,812,0):ocfs2_validate_inode_block:1480 ERROR: {cause}") is None
    assert finder.doubtful
