"""The module against races that can be aimed at, and beside the stock kernel: the same errors and requests."""

import json
import os
import shlex
import sys
from pathlib import Path

import pytest

from libo2cb.volumes import profile
from tests.real.vm.images import durability
from tests.real.vm.lab import cache, safe_writes, uml
from tests.real.vm.lab.stock import Rig, stock

pytestmark = [pytest.mark.apart, pytest.mark.parametrize("suite", [uml.STABLE, uml.FASTEST])]

LAYOUTS = {
    "images": profile.layout(durability.DISK_BYTES, 2, small_files=False),
    "older": ("-b", "4096", "-C", "64K", "--fs-features=append-dio,refcount"),
}


def play(suite, scenes, layout="images", *, with_module=True):
    """The result of each scene of aimed.py. A scene is the name of a method and its arguments."""
    job = {
        "writer": str(cache.program(Path(durability.__file__).with_name("durable_write.c"))),
        "mkfs": ["mkfs.ocfs2", "-qF", "-M", "local", *LAYOUTS[layout]],
        "options": f"{profile.BARRIER},commit=600,heartbeat=none",
        "scenes": scenes,
    }
    with stock(Rig(1, 0, 0, suite=suite, control="nobody")) as cluster:
        if with_module:
            safe_writes.load(cluster, 1)
        (cluster.guests[1].out / "job").write_text(json.dumps(job))
        program = f"{shlex.quote(sys.executable)} -m tests.real.vm.safe_writes.aimed"
        said = cluster.run(1, f"modprobe nbd; {program} </out/job", 300).check()
        assert "ERROR" not in cluster.run(1, "dmesg | grep ocfs2_").out
    return dict(zip(scenes, json.loads(said.splitlines()[-1]), strict=True))


@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_write_is_durable_although_its_cluster_is_freed_while_it_waits(suite, layout):
    scenes = [("race", rival, first) for rival in ("punch", "truncate") for first in ("write", "rival")]
    assert play(suite, scenes, layout) == dict.fromkeys(scenes, True)


def test_a_user_fills_a_hole_in_the_file_of_another(suite):
    """The module sets the file's times, which must need no ownership, and the write still ends set-user-ID."""
    scenes = [("stranger", "fdatasync"), ("stranger", "O_DSYNC")]
    assert play(suite, scenes) == {scene: [True, 0, 0o777] for scene in scenes}


def test_direct_writes_keep_their_errors_and_only_a_first_write_cannot_be_made_without_waiting(suite):
    expected = {
        ("result", "written", 100, 0): "EINVAL",
        ("result", "hole", 100, 0): "EINVAL",
        ("result", "written", 4096, os.RWF_NOWAIT): "written",
        ("result", "hole", 4096, os.RWF_NOWAIT): "EAGAIN",
        ("result", "preallocated", 4096, os.RWF_NOWAIT): "EAGAIN",
    }
    assert play(suite, list(expected)) == expected


def test_buffered_writes_and_direct_overwrites_send_no_more_requests(suite):
    """Also in a file that has shared extents, once the written one is its own."""
    ways = [(0, "fsync"), (0, "fdatasync"), (os.O_DSYNC, ""), (os.O_SYNC, "")]
    ways += [(os.O_DIRECT, ""), (os.O_DIRECT, "fsync"), (os.O_DIRECT, "fdatasync")]
    scenes = [("requests", place, *way) for place in ("written", "hole", "shared") for way in ways]
    without = play(suite, scenes, "older", with_module=False)
    assert min(without.values()) >= 16
    assert play(suite, scenes, "older") == without
