"""Plays scenes in one guest, on a volume without a cluster. Its disk is the one of images/volatile_disk.py."""

import json
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from libo2cb.ctl.check import barriers
from libo2cb.volumes import profile
from tests.real.vm.images import durability
from tests.real.vm.lab import cache, safe_writes
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import Rig, stock

_OCFS2: Final = ("mkfs.ocfs2", "-qF", "-M", "local")
_OCFS2_OPTIONS: Final = f"{profile.BARRIER},commit=600,heartbeat=none"
VOLUMES: Final = {
    "images": ((*_OCFS2, *profile.layout(durability.DISK_BYTES, 2, small_files=False)), _OCFS2_OPTIONS),
    "older": ((*_OCFS2, "-b", "4096", "-C", "64K", "--fs-features=append-dio,refcount"), _OCFS2_OPTIONS),
    "gfs2": (("mkfs.gfs2", "-qO", "-p", "lock_nolock", "-J", "8"), f"commit=600,{barriers.TURN_OFF}"),
}
"""How each is made, and its options. A periodic commit would hide a loss."""


def play(
    program: str,
    suite: str,
    volume: str,
    scenes: Sequence[tuple],
    *,
    with_module: bool = True,
    packages: Sequence[str] = (),
    logs_errors: bool = False,
    real_kprobes: bool = False,
) -> dict[tuple, object]:
    """The result of each scene.

    Args:
        program: the module of this folder that has the scenes.
        suite: whose kernel the guest boots.
        volume: a key of VOLUMES.
        scenes: each is the name of a method, and its arguments.
        with_module: whether our kernel modules are loaded.
        packages: what the scenes need.
        logs_errors: whether the filesystem has a reason to complain. A crash of the kernel still fails the test.
        real_kprobes: whether the guest runs in QEMU, with the suite's usual kernel.
    """
    mkfs, options = VOLUMES[volume]
    writer = cache.program(Path(durability.__file__).with_name("durable_write.c"))
    job = {"writer": str(writer), "mkfs": mkfs, "options": options, "scenes": scenes}
    packages = ("gfs2-utils", *(cache.lacking(*packages) if packages else ()))
    fields = {"nodes": 1, "volumes": 0, "suite": suite, "control": "nobody", "packages": packages}
    with stock(emulated("the real kprobes", **fields) if real_kprobes else Rig(**fields)) as cluster:
        cluster.run(1, "modprobe -a nbd loop gfs2").check()
        if with_module:
            safe_writes.load(cluster, 1)
        (cluster.guests[1].out / "job").write_text(json.dumps(job))
        command = f"{shlex.quote(sys.executable)} -m tests.real.vm.safe_writes.{program} </out/job"
        said = cluster.run(1, command, 600).check()
        if logs_errors:
            cluster.power_off_unchecked(1)
        else:
            assert "ERROR" not in cluster.run(1, "dmesg | grep ocfs2_").out
    return dict(zip(scenes, json.loads(said.splitlines()[-1]), strict=True))
