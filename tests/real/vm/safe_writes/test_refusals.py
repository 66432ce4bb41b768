"""What programs hear when the disk refuses a write, as a full thin pool does, and how they recover."""

import pytest

from tests.real.vm.lab import uml
from tests.real.vm.safe_writes import scenes

pytestmark = [pytest.mark.apart, pytest.mark.parametrize("suite", ["bookworm", uml.STABLE, uml.FASTEST])]
both_filesystems = pytest.mark.parametrize("volume", ["images", "gfs2"])


def assert_results(suite, volume, expected, **more):
    assert scenes.play("refusals", suite, volume, list(expected), logs_errors=True, **more) == expected


@both_filesystems
def test_a_refused_write_is_never_acknowledged_to_the_file_that_made_it(suite, volume):
    lasting = {
        "first": "EIO",
        "repeated": ["EIO", "EIO"],
        "shows the disk's data": True,
        "reopened": "ok",
        "afterwards": "EIO",
    }
    expected = {("synchronous_write", flag): "EIO" for flag in ("O_DSYNC", "O_SYNC", "RWF_DSYNC", "O_DIRECT")}
    for first in ("fsync", "fdatasync", "O_DSYNC"):
        expected["repeated_fsync", first] = lasting
    expected["refused_flush",] = ["EIO", "EIO", "ok"]
    expected["two_threads",] = ["EIO", "EIO"]
    assert_results(suite, volume, expected)


def test_without_the_module_ocfs2_acknowledges_it(suite):
    expected = {("synchronous_write", "O_DSYNC"): "ok", ("refused_flush",): ["EIO", "ok", "ok"]}
    assert_results(suite, "images", expected, with_module=False)


@both_filesystems
def test_the_nfs_server_recovers_by_itself_and_a_loop_device_once_it_is_attached_again(suite, volume):
    expected = {("loop_device",): ["EIO", "EIO", "ok"], ("nfs",): ["EIO", "ok", True]}
    assert_results(suite, volume, expected, packages=["nfs-kernel-server"])


def test_postgresql_restarts_by_itself_and_keeps_its_commit(suite):
    expected = {"checkpoint": None, "panicked": True, "rows": "1", "next checkpoint": "CHECKPOINT"}
    assert_results(suite, "images", {("postgresql",): expected}, packages=["postgresql"])


def test_without_the_module_fsync_succeeds_after_a_withdraw_of_gfs2(suite):
    assert (
        "ok"
        in scenes.play("refusals", suite, "gfs2", [("withdrawn",)], with_module=False, logs_errors=True)["withdrawn",]
    )


def test_fsync_fails_on_gfs2_once_a_commit_is_refused_or_the_volume_has_withdrawn(suite):
    expected = {("refused_commit", "file"): "EIO", ("refused_commit", "folder"): "EIO", ("withdrawn",): ["EIO"] * 3}
    assert_results(suite, "gfs2", expected)
