"""The kinds of storage that the benchmark compares. Ours take their settings from the product's own code."""

import os
import shlex
import sys
import tempfile
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from libo2cb.ctl.check import barriers
from libo2cb.ctl.setup.disk import Disk
from libo2cb.ctl.setup.mkfs import NewVolume
from libo2cb.volumes import profile
from tests.bench.guests.model import DELAY
from tests.bench.guests.work import LOGICAL_VOLUMES, POINT, SERVED, Settings
from tests.real.vm.lab import safe_writes
from tests.real.vm.lab.corosync import NAME
from tests.real.vm.lab.stock import StockCluster
from tests.support.proxmox import IMAGE, RAW, Host


@dataclass(frozen=True)
class Storage:
    """A column of the table.

    Attributes:
        kind: lv, nfs, ocfs2 or gfs2.
        is_ours: it is made and mounted as by `setup volume`, and its images are those of our plugin.
        has_modules: they cannot be unloaded, so these columns are measured last.
        mkfs: further options.
    """

    title: str
    kind: str
    is_ours: bool = False
    has_modules: bool = False
    mkfs: str = ""


STORAGES: Final = {
    "lv": Storage("Logical volume", "lv"),
    "ours": Storage("Ours", "ocfs2", is_ours=True, has_modules=True),
    "bare": Storage("Ours without the module", "ocfs2", is_ours=True),
    "ocfs2": Storage("Stock OCFS2", "ocfs2"),
    "vmstore": Storage("With `-T vmstore`", "ocfs2", mkfs="-T vmstore"),
    "ours-gfs2": Storage("Ours on GFS2", "gfs2", is_ours=True, has_modules=True),
    "gfs2": Storage("Stock GFS2", "gfs2"),
    "nfs": Storage("NFS", "nfs"),
}
_SERVE: Final = f"""mount -o noinit_itable $DISK {SERVED}; modprobe -a nfsd nfsv4; mount -t nfsd nfsd /proc/fs/nfsd
    touch /etc/exports /var/lib/nfs/{{etab,rmtab}}; tc qdisc add dev lo root {DELAY}
    exportfs -o rw,sync,fsid=0,no_root_squash,no_subtree_check 127.0.0.1:{SERVED}
    rpc.mountd -N 3 &>/dev/null; rpc.nfsd -N 3 --grace-time 10 16
    mount -t nfs4 -o vers=4.2 127.0.0.1:/ {POINT}"""
_STOP_SERVING: Final = f"""umount {POINT}; exportfs -ua; rpc.nfsd 0; exportfs -f; umount {SERVED}
    tc qdisc del dev lo root"""
_LIMIT_DIRTY_DATA: Final = """
import pathlib, sys
from libo2cb.config.model import Kernel
from libo2cb.kernel.disks import block, dirty_limit
limits = dirty_limit.DirtyLimits(Kernel.model_fields["dirty_limit_mib"].default << 20, pathlib.Path("/run"))
assert not limits.apply(map(block.in_sysfs, sys.argv[1:]))
"""
"""What o2cb_controld does on a node of a cluster."""


@contextmanager
def in_use(cluster: StockCluster, storage: Storage, disk: str) -> Iterator[Settings]:
    """Make the storage on a disk, and let all nodes use it. Yields what its guests get."""

    def run(number: int, script: str) -> str:
        return cluster.run(number, f"set -e; export DM_DISABLE_UDEV=1 DISK={disk}; {script}", 1800).check()

    def everywhere(script: str) -> None:
        cluster.each(lambda number: run(number, script), cluster.on)

    everywhere(f"modprobe -a dm_mod gfs2 ocfs2; mkdir -p {POINT} {SERVED}")
    if storage.has_modules and cluster.run(1, f"test -e {safe_writes.WORKING}").code:
        safe_writes.load(cluster, *cluster.on)
    size = int(run(1, "dd if=/dev/zero of=$DISK bs=1M count=4 oflag=direct status=none; blockdev --getsize64 $DISK"))
    is_shared = cluster.rig.nodes > 1
    run(1, _format(storage, size, is_shared=is_shared))
    start, stop = _start_and_stop(storage)
    if storage.is_ours and storage.kind == "ocfs2" and not is_shared:
        limit = shlex.join((sys.executable, "-c", _LIMIT_DIRTY_DATA))
        start, stop = f"{start}; {limit} $DISK", f"{stop}; {limit}"
    everywhere(f"blockdev --flushbufs $DISK; {start}")
    yield _settings(cluster, storage)
    everywhere(stop)


def _format(storage: Storage, size: int, *, is_shared: bool) -> str:
    if storage.kind == "lv":
        return "true"
    if storage.kind == "nfs":
        return "mkfs.ext4 -qF -T largefile4 -E nodiscard,lazy_itable_init=1 $DISK"
    if storage.is_ours:
        words = _mkfs_of_the_setup(storage.kind, size)
    elif storage.kind == "ocfs2":
        words = ["mkfs.ocfs2", "-N", "4", "--cluster-stack=cman", f"--cluster-name={NAME}"]
    else:
        words = ["mkfs.gfs2", "-O", "-p", "lock_dlm", "-t", f"{NAME}:vm", "-j", "2"]
    if storage.kind == "gfs2":
        return f"{shlex.join(words)} -qK {'' if is_shared else '-p lock_nolock'} $DISK"
    if not is_shared:
        words = [*(word for word in words if not word.startswith("--cluster-")), "-M", "local"]
    return f"{shlex.join(words)} -qF --nodiscard {storage.mkfs} $DISK"


def _mkfs_of_the_setup(fstype: str, size: int) -> list[str]:
    with tempfile.TemporaryDirectory() as sysfs:
        Path(sysfs, "size").write_text(str(size // 512))
        volume = NewVolume(fstype, Path(POINT), NAME, "cman", 2, False, uuid.uuid4())
        return list(volume.command(Disk(os.devnull, Path(sysfs)))[:-1])


def _start_and_stop(storage: Storage) -> tuple[str, str]:
    if storage.kind == "nfs":
        return _SERVE, _STOP_SERVING
    if storage.kind == "lv":  # what LVM makes of a linear volume; each node has its own
        sectors, start = 1 << 21, []
        for index, name in enumerate(LOGICAL_VOLUMES):
            offset = f"$(((${{HOSTNAME#n}} * {len(LOGICAL_VOLUMES)} + {index}) * {sectors}))"
            start.append(f'dmsetup create {name} --table "0 {sectors} linear $DISK {offset}"')
        return "; ".join((*start, "dmsetup mknodes")), f"dmsetup remove {' '.join(LOGICAL_VOLUMES)}"
    options = {"ocfs2": profile.BARRIER, "gfs2": barriers.TURN_OFF}[storage.kind] if storage.is_ours else "defaults"
    return f"mount -t {storage.kind} -o {options} $DISK {POINT}", f"umount {POINT}"


def _settings(cluster: StockCluster, storage: Storage) -> Settings:
    """The others have Proxmox VE's defaults. So has the cache of ours without the module, to show what that costs."""
    if not storage.is_ours:
        return Settings(is_lv=storage.kind == "lv")
    with tempfile.TemporaryDirectory() as home:
        plugin = Host(Path(home))
        preallocation = plugin.call("read_section")[0]["preallocation"]
        if not storage.has_modules:
            return Settings(preallocation=preallocation)
        mounts = plugin.home / "mounts"
        mounts.write_text(mounts.read_text().replace("ocfs2", storage.kind))
        module = f"/sys/module/{safe_writes.NAME}"
        for name, path in (("working", "parameters/working"), ("version", "version")):
            (plugin.home / name).write_text(cluster.run(1, f"cat {module}/{path}").check())
        modes = [plugin.call("cache_mode", qemu_server="9", disk={"file": f"vm:{it}"})[0] for it in (RAW, IMAGE)]
    raw, qcow2 = (mode.removeprefix("cache=") for mode in modes)
    return Settings(raw_cache=raw, qcow2_cache=qcow2, preallocation=preallocation)
