"""GFS2's module against races that can be aimed at, and beside the stock kernel."""

import os

import pytest

from tests.real.vm.lab import uml
from tests.real.vm.safe_writes import scenes

pytestmark = [pytest.mark.apart, pytest.mark.parametrize("suite", [uml.STABLE, uml.FASTEST])]
LEAKS = [
    ("mapping",),
    ("upload_in_flight", "writeback"),
    ("upload_in_flight", "sync"),
    ("uploads_beside_commits", "append"),
]


def test_no_file_shows_a_deleted_one_after_a_power_loss(suite):
    assert scenes.play("gfs2_aimed", suite, "gfs2", LEAKS) == dict.fromkeys(LEAKS, 0)


def test_each_of_those_scenes_does_without_the_module(suite):
    leaked = scenes.play("gfs2_aimed", suite, "gfs2", LEAKS, with_module=False)
    print(leaked)
    assert all(leaked.values()), "the kernel may have been repaired"


def test_an_overwrite_with_fdatasync_does_not_wait_for_other_files(suite):
    """It takes one write, and one flush."""
    overwrites = [("beside_a_large_writer", flags) for flags in (0, os.O_DIRECT)]
    assert scenes.play("gfs2_aimed", suite, "gfs2", overwrites) == dict.fromkeys(overwrites, 2)
