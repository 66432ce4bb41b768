"""Which acknowledged writes outlast a power loss, for each way to write, each promise and each place in a file.

The known losses are expected, so a repaired kernel fails here too: then correct the table, and
docs/internals/ocfs2-faults.md. The volumes are mounted without a cluster. `-k 'trixie and gfs2'` chooses a kernel and a
filesystem.
"""

import itertools
import json
import shlex
import sys
from pathlib import Path

import pytest

from libo2cb.volumes import profile
from tests.real.vm.images.durability import DISK_BYTES
from tests.real.vm.lab import cache, safe_writes, uml
from tests.real.vm.lab.stock import Rig, stock

pytestmark = pytest.mark.slow

CACHED = ("buffered", "io_uring", "two-buffered", "mmap")
DIRECT = ("direct", "io_uring-direct", "two-direct")
"""With "two", an earlier write to the same 64 KiB is still on its way to the disk."""
CALLS, FLAGS = ("fsync", "fdatasync"), ("O_SYNC", "O_DSYNC", "RWF_DSYNC")
EMPTY = ("hole", "preallocated", "discarded")
PLACES = ("written", *EMPTY, "shared", "past-end")


def rows(writes=CACHED + DIRECT, promises=CALLS + FLAGS, places=PLACES):
    """No flag applies to a mapping, and none can extend its file."""
    every = itertools.product(writes, promises, places)
    return {it for it in every if it[0] != "mmap" or (it[1] in CALLS and it[2] != "past-end")}


def ocfs2(*layout):
    return {
        "mkfs": ["mkfs.ocfs2", "-qF", "-M", "local", *layout],
        "options": f"{profile.BARRIER},{NO_TIMER},heartbeat=none",
    }


NO_TIMER = "commit=600"
"""A periodic commit would hide a loss."""
FILESYSTEMS = {
    "ext4": {"mkfs": ["mkfs.ext4", "-qF", "-E", "lazy_itable_init=0"], "options": NO_TIMER},
    "ocfs2-images": ocfs2(*profile.layout(DISK_BYTES, 2, small_files=False)),
    "ocfs2-small-files": ocfs2(*profile.layout(DISK_BYTES, 2, small_files=True)),
    "ocfs2-older": ocfs2("-b", "4096", "-C", "64K", "--fs-features=append-dio,refcount"),
    # A flush that overtakes can leave a gap in GFS2's journal in any row: test_gfs2_fsync.py has that fault.
    "gfs2": {
        "mkfs": ["mkfs.gfs2", "-qO", "-p", "lock_nolock", "-J", "8"],
        "options": NO_TIMER,
        "flush_overtakes": False,
    },
}
OCFS2_LOSSES = (
    rows(CACHED, ["RWF_DSYNC"])  # the flag is ignored
    | rows(DIRECT, places=EMPTY)  # the new extent is not committed
    | rows(["direct", "two-direct"], FLAGS)  # neither a commit nor a flush
    | rows(["io_uring-direct"], FLAGS, ["past-end"])  # a write that extends the file takes that path too
)
ALLOCATED = ("written", "preallocated", "shared")
# GFS2 flushes only with a commit, and makes none for these.
GFS2_LOSSES = (
    rows(CACHED, ["fdatasync", "O_DSYNC", "RWF_DSYNC"], ALLOCATED)
    | rows(DIRECT, ["fdatasync"], ALLOCATED)
    | rows(["mmap"], ["fdatasync"])
)
GFS2_LOSSES_AFTER_6_1 = rows(DIRECT, ["fsync", "O_SYNC"], ALLOCATED)
KNOWN_LOSSES = {
    "gfs2": GFS2_LOSSES,
    "ext4": set(),
    "ocfs2-images": OCFS2_LOSSES,
    "ocfs2-small-files": OCFS2_LOSSES,
    "ocfs2-older": OCFS2_LOSSES | rows(DIRECT, places=["shared"]),
}


def lost_rows(suite, filesystem, chosen, *, with_module=False):
    writer = cache.program(Path(__file__).with_name("durable_write.c"))
    job = {"writer": str(writer), "rows": sorted(chosen)} | filesystem
    with stock(Rig(1, 0, 0, kind="uml", suite=suite, control="nobody", packages=("gfs2-utils",))) as cluster:
        if with_module:
            safe_writes.load(cluster, 1)
        (cluster.guests[1].out / "job").write_text(json.dumps(job))
        program = f"{shlex.quote(sys.executable)} -m tests.real.vm.images.durability"
        said = cluster.run(1, f"modprobe -a nbd gfs2; uname -r; {program} </out/job", 120 + 10 * len(chosen)).check()
    lost = set(map(tuple, json.loads(said.splitlines()[-1])))
    print(f"Linux {said.split()[0]}: {len(lost)} of {len(chosen)} lost")
    return lost


@pytest.mark.long
def test_the_writes_of_the_safe_profile_are_durable():
    """qcow2 and loop devices write through the page cache, and then flush. A raw image's write is the control."""
    control = {("io_uring", "RWF_DSYNC", "hole")}
    assert lost_rows(uml.FASTEST, FILESYSTEMS["ocfs2-images"], rows(CACHED, CALLS) | control) == control


@pytest.mark.apart
@pytest.mark.parametrize("name", FILESYSTEMS)
@pytest.mark.parametrize("suite", ["bookworm", uml.STABLE, uml.FASTEST])
def test_exactly_the_known_writes_are_lost(suite, name):
    lost, known = lost_rows(suite, FILESYSTEMS[name], rows()), KNOWN_LOSSES[name]
    if name == "gfs2" and suite != "bookworm":
        known = known | GFS2_LOSSES_AFTER_6_1
    # A commit in the background can hide a loss, so such a row gets a second trial. A loss is never tried again.
    if name == "gfs2" and known - lost:
        lost |= lost_rows(suite, FILESYSTEMS[name], known - lost)
    assert not lost - known, f"further losses: {sorted(lost - known)}"
    assert not known - lost, f"this kernel keeps: {sorted(known - lost)}"


@pytest.mark.apart
@pytest.mark.parametrize("name", [name for name in FILESYSTEMS if name.startswith("ocfs2")])
@pytest.mark.parametrize("suite", ["bookworm", uml.STABLE, uml.FASTEST])
def test_nothing_is_lost_with_the_module(suite, name):
    assert lost_rows(suite, FILESYSTEMS[name], rows(), with_module=True) == set()
