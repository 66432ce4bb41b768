"""The further rows of test_durability.py: acknowledged changes other than one plain write. They are made in a guest."""

import fcntl
import mmap
import os
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from tests.real.vm.images.durability import CLUSTER, FILE, POINT, PUNCH_HOLE, fallocate, sync_file_range, syncfs
from tests.real.vm.images.volatile_disk import BLOCK

DATA: Final = b"new data" * (BLOCK // 8)
NFS_POINT: Final = "/run/nfs"
_OCFS2_IOC_MOVE_EXT: Final = 0x40406F06
_MOVE_REQUEST: Final = struct.Struct("7Q2I")
_VM: Final = Path("/proc/sys/vm")
_GROUP: Final = Path("/run/groups/short")


def _nothing() -> None:
    pass


class Change(NamedTuple):
    """One row.

    Attributes:
        place: what the file's second cluster is at first.
        act: makes the change, and returns once it has been promised to be durable. It leaves its files open.
        before: further preparation, which is made durable first.
        after: undoes that, as far as it would keep the volume busy.
    """

    place: str
    act: Callable[[], object]
    before: Callable[[], object] = _nothing
    after: Callable[[], object] = _nothing


CHANGES: Final[dict[str, Change]] = {}


def _row(name: str, place: str, act: Callable[[], object], *around: Callable[[], object]) -> None:
    CHANGES[f"{name} [{place}]"] = Change(place, act, *around)


def shell(command: str) -> None:
    """Run a command that has to succeed."""
    done = subprocess.run(("bash", "-ec", command), cwd="/", capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def aligned(data: bytes = DATA) -> mmap.mmap:
    """The data in memory that suits a direct write."""
    memory = mmap.mmap(-1, len(data))
    memory[:] = data
    return memory


# The promises.


def _fsync_after_closing(file: int) -> None:
    os.close(file)
    (_VM / "drop_caches").write_text("2")
    os.fsync(os.open(FILE, os.O_RDWR))


def _completed_writes() -> str:
    return Path("/sys/block/nbd0/stat").read_text().split()[4]


@contextmanager
def eager_writeback() -> Iterator[None]:
    """Have the kernel write dirty files in the background at once, as it otherwise does after half a minute."""
    usual = {}
    for name in ("dirty_expire_centisecs", "dirty_writeback_centisecs"):
        usual[name] = (_VM / name).read_text()
        (_VM / name).write_text("1")
    try:
        yield
    finally:
        for name, value in usual.items():
            (_VM / name).write_text(value)


def _after_writeback(call: Callable[[int], None], file: int) -> None:
    before = _completed_writes()
    with eager_writeback():
        while _completed_writes() == before:
            time.sleep(0.01)
    call(file)


_PROMISES: Final[dict[str, Callable[[int], object]]] = {
    "fsync": os.fsync,
    "fdatasync": os.fdatasync,
    "syncfs": syncfs,
    "sync": lambda _: os.sync(),
    "fsync of the folder": lambda _: os.fsync(os.open(POINT, os.O_RDONLY)),
    "fsync after closing": _fsync_after_closing,
    "fsync after background writeback": partial(_after_writeback, os.fsync),
    "fdatasync after background writeback": partial(_after_writeback, os.fdatasync),
    "O_DSYNC": lambda _: None,
    "nothing more": lambda _: None,
}


def _make(change: Callable[[int], object], promise: str, flags: int) -> None:
    file = os.open(FILE, os.O_RDWR | flags | (os.O_DSYNC if promise == "O_DSYNC" else 0))
    # A filesystem may remember that this file needs no commit. The change must make it forget that.
    os.fdatasync(file)
    change(file)
    _PROMISES[promise](file)


def _then(change: Callable[[int], object], promise: str = "nothing more", flags: int = 0) -> Callable[[], None]:
    return partial(_make, change, promise, flags)


# Writes of other kinds.

_MAPPINGS: Final[list[mmap.mmap]] = []
"""They stay, so that their end cannot help."""


def _write(file: int) -> None:
    os.pwrite(file, aligned(), CLUSTER)


def _append(file: int, flags: int = 0) -> None:
    os.pwritev(file, [aligned()], 0, flags)


def _store(file: int) -> None:
    _MAPPINGS.append(mmap.mmap(file, BLOCK, offset=CLUSTER))
    _MAPPINGS[-1][:] = DATA


def _store_and_msync(file: int) -> None:
    _store(file)
    _MAPPINGS[-1].flush()


def _write_after_fallocate(file: int) -> None:
    """Another descriptor, which promises nothing, has allocated the block."""
    os.posix_fallocate(os.open(FILE, os.O_RDWR), CLUSTER, CLUSTER)
    _write(file)


def _make_source() -> None:
    (POINT / "source").write_bytes(DATA * (CLUSTER // BLOCK))


def _sendfile(file: int) -> None:
    os.lseek(file, CLUSTER, os.SEEK_SET)
    assert os.sendfile(file, os.open(POINT / "source", os.O_RDONLY), 0, CLUSTER) == CLUSTER


def _copy_range(file: int) -> None:
    assert os.copy_file_range(os.open(POINT / "source", os.O_RDONLY), file, CLUSTER, 0, CLUSTER) == CLUSTER


def _splice(file: int) -> None:
    reading, writing = os.pipe()
    os.write(writing, DATA)
    assert os.splice(reading, file, BLOCK, offset_dst=CLUSTER) == BLOCK


def _fragment() -> None:
    with FILE.open("r+b", buffering=0) as file:
        for cluster in (2, 1):
            os.pwrite(file.fileno(), b"f" * CLUSTER, cluster * CLUSTER)


def defragment(file: int) -> int:
    """Have OCFS2 join the first three clusters, and return how many bytes it has moved."""
    automatic, threshold = 1, 1 << 20
    request = bytearray(_MOVE_REQUEST.pack(0, 3 * CLUSTER, 0, threshold, automatic, 0, 0, 0, 0))
    fcntl.ioctl(file, _OCFS2_IOC_MOVE_EXT, request)
    return _MOVE_REQUEST.unpack(request)[5]


def _defragment_and_write(file: int) -> None:
    assert defragment(file), "nothing has moved"
    _write(file)


def _add_writes() -> None:
    for place in ("written", "hole"):
        for promise in ("syncfs", "sync"):
            _row(f"direct write, {promise}", place, _then(_write, promise, os.O_DIRECT))
    _row("buffered write, syncfs", "written", _then(_write, "syncfs"))
    _row("buffered write, O_DSYNC", "written", _then(_write, "O_DSYNC"))
    _row("mmap, syncfs", "written", _then(_store, "syncfs"))
    _row("direct write, fsync after closing", "hole", _then(_write, "fsync after closing", os.O_DIRECT))
    for place in ("hole", "past-end"):
        _row("fallocate, direct write, O_DSYNC", place, _then(_write_after_fallocate, "O_DSYNC", os.O_DIRECT))
        for promise in ("fsync after background writeback", "fdatasync after background writeback"):
            _row(f"buffered write, {promise}", place, _then(_write, promise))
    for place in ("written", "hole", "preallocated", "shared"):
        _row("mmap, msync", place, _then(_store_and_msync))
    for name, flags in (("buffered", 0), ("direct", os.O_DIRECT)):
        _row(f"{name} append, O_DSYNC", "past-end", _then(_append, "O_DSYNC", flags | os.O_APPEND))
        forced = partial(_append, flags=os.RWF_APPEND | os.RWF_SYNC)
        _row(f"{name} append, RWF_SYNC", "past-end", _then(forced, flags=flags))
    _row(
        "defragment, direct write, fdatasync", "hole", _then(_defragment_and_write, "fdatasync", os.O_DIRECT), _fragment
    )
    _row("small file, RWF_DSYNC", "written", _overwrite_small_file, _make_others)
    _row("buffered write, fdatasync after memory ran short", "past-end", _write_and_lose_the_inode, _make_crowd)


def _make_crowd() -> None:
    for number in range(64):
        (POINT / f"crowd-{number}").touch()


def _write_and_lose_the_inode() -> None:
    """The inode is read again into the memory of another, which needed no commit.

    Only one control group is short of memory. drop_caches would also drop GFS2's locks, and that commits.
    """
    (_VM / "drop_caches").write_text("2")
    shell(f"""[ -d {_GROUP} ] || mount --mkdir -t cgroup2 none {_GROUP.parent}
        echo +memory >{_GROUP.parent}/cgroup.subtree_control; mkdir -p {_GROUP}; echo $PPID >{_GROUP}/cgroup.procs""")
    crowd = sorted(POINT.glob("crowd-*"))
    for path in (*crowd, FILE):
        with path.open("rb") as file:
            os.fdatasync(file)
    for path in crowd[::4]:
        os.open(path, os.O_RDONLY)  # these keep the pages in which the others lie
    with FILE.open("r+b") as file:
        _write(file.fileno())
        sync_file_range(file.fileno(), CLUSTER, BLOCK)
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)  # its pages would keep the inode

    with eager_writeback():
        for _ in range(20):
            time.sleep(0.05)
            with suppress(BlockingIOError):  # there is not that much to free
                (_GROUP / "memory.reclaim").write_text("1G")
    for path in crowd[: len(crowd) // 3]:
        path.stat()
    os.fdatasync(os.open(FILE, os.O_RDWR))


def _overwrite_small_file() -> None:
    file = os.open(POINT / "other", os.O_RDWR)
    os.fdatasync(file)
    os.pwritev(file, [b"new"], 2, os.RWF_DSYNC)


def _add_copies() -> None:
    for place in ("written", "hole", "past-end"):
        for name, change in (("sendfile", _sendfile), ("copy_file_range", _copy_range)):
            for promise in ("fdatasync", "O_DSYNC"):
                _row(f"{name}, {promise}", place, _then(change, promise), _make_source)
        _row("direct sendfile, fdatasync", place, _then(_sendfile, "fdatasync", os.O_DIRECT), _make_source)
    _row("copy_file_range, fsync", "hole", _then(_copy_range, "fsync"), _make_source)
    _row("splice, O_DSYNC", "hole", _then(_splice, "O_DSYNC"))


def _add_changes_of_extents() -> None:
    punch_cluster = partial(fallocate, mode=PUNCH_HOLE, start=CLUSTER, size=CLUSTER)
    punch_block = partial(fallocate, mode=PUNCH_HOLE, start=CLUSTER + BLOCK, size=BLOCK)
    for promise in ("fdatasync", "O_DSYNC"):
        _row(f"punch a cluster, {promise}", "written", _then(punch_cluster, promise))
    for place in ("written", "shared"):
        _row("punch a block, fdatasync", place, _then(punch_block, "fdatasync"))
    _row("fallocate, fdatasync", "past-end", _then(partial(fallocate, mode=0, start=CLUSTER, size=5000), "fdatasync"))
    for size in (0, CLUSTER + 100, 9 * CLUSTER):
        _row(f"truncate to {size}, fdatasync", "written", _then(partial(_truncate, size), "fdatasync"))


def _truncate(size: int, file: int) -> None:
    os.ftruncate(file, size)


# Names and attributes.


def _make_others() -> None:
    for name in ("folder", "empty"):
        (POINT / name).mkdir()
    for name in ("other", "folder/inner"):
        (POINT / name).write_text(name)
    os.setxattr(FILE, "user.old", b"old")


def _add_names_and_attributes() -> None:
    names = {
        "rename": lambda _: FILE.rename(POINT / "new"),
        "rename over a file": lambda _: (POINT / "other").rename(FILE),
        "rename from another folder over a file": lambda _: (POINT / "folder/inner").rename(POINT / "other"),
        "rename to another folder": lambda _: (POINT / "other").rename(POINT / "folder/new"),
        "link": lambda _: os.link(FILE, POINT / "new"),
        "symlink": lambda _: (POINT / "new").symlink_to("file"),
        "unlink": lambda _: (POINT / "other").unlink(),
        "mkdir": lambda _: (POINT / "new").mkdir(),
        "rmdir": lambda _: (POINT / "empty").rmdir(),
    }
    for name, change in names.items():
        _row(f"{name}, fsync of the folder", "written", _then(change, "fsync of the folder"), _make_others)
    for name in ("rename", "link"):
        _row(f"{name}, fsync of the file", "written", _then(names[name], "fsync"))
    attributes = {
        "setxattr": lambda file: os.setxattr(file, "user.new", b"new"),
        "large setxattr": lambda file: os.setxattr(file, "user.new", DATA[:3000]),
        "replace an xattr": lambda file: os.setxattr(file, "user.old", b"new"),
        "removexattr": lambda file: os.removexattr(file, "user.old"),
        "chmod": lambda file: os.fchmod(file, 0o600),
        "chown": lambda file: os.fchown(file, 7, 7),
    }
    for name, change in attributes.items():
        _row(f"{name}, fsync", "written", _then(change, "fsync"), _make_others)


# Through a loop device, QEMU and the NFS server.


def detach_loop_device() -> None:
    """Return once it has let go of its file."""
    shell("losetup -d /dev/loop0; while [ -e /sys/block/loop0/loop ]; do sleep 0.05; done")


def _add_loop_devices() -> None:
    write = partial(shell, "dd if=/bin/dash of=/dev/loop0 bs=4k count=1 seek=16 oflag=direct conv=fsync")
    zero = partial(shell, "blkdiscard -f -z -o 68K -l 8K /dev/loop0; sync /dev/loop0")
    for direct in ("on", "off"):
        attach = partial(shell, f"losetup -b {BLOCK} --direct-io={direct} /dev/loop0 {FILE}")
        for place in ("written", "hole"):
            _row(f"loop with direct-io={direct}, write, flush", place, write, attach, detach_loop_device)
        _row(f"loop with direct-io={direct}, zeroes, flush", "written", zero, attach, detach_loop_device)


def _qemu_io(options: str) -> None:
    """It kills itself, because an orderly end would flush. The variable has the command of Debian 13's QEMU."""
    shell(
        f"said=$($QEMU_IO -f raw -d unmap {options} -c 'sigraise 9' {FILE} 2>&1) || [ $? = 137 ]; [[ $said != *fail* ]]"
    )


def _add_qemu() -> None:
    requests = {
        "discard": "-c 'discard 64k 64k' -c flush",
        "zeroes": "-c 'write -z 68k 8k' -c flush",
        "forced unmapping zeroes": "-c 'write -z -u -f 68k 64k'",
        "discard and rewrite": "-c 'discard 64k 64k' -c 'write -P 7 68k 4k' -c flush",
    }
    for cache, aio in (("none", "native"), ("none", "threads"), ("none", "io_uring"), ("writeback", "threads")):
        for name, commands in requests.items():
            _row(f"QEMU {cache} {aio}, {name}", "written", partial(_qemu_io, f"-t {cache} -i {aio} {commands}"))


def export() -> None:
    """Serve the volume by NFS 4.2, and mount that on the same machine. nfsdcld spares the server its grace period."""
    shell(f"""modprobe -a nfsd nfsv4; mountpoint -q /proc/fs/nfsd || mount -t nfsd nfsd /proc/fs/nfsd
        ip link set lo up; touch /etc/exports /var/lib/nfs/{{etab,rmtab}}
        exportfs -o rw,sync,fsid=0,no_root_squash,no_subtree_check 127.0.0.1:{POINT}
        pgrep -x rpc.mountd || rpc.mountd -N 3 &>/dev/null
        mountpoint -q /run/rpc_pipefs || mount --mkdir -t rpc_pipefs sunrpc /run/rpc_pipefs
        pgrep -x nfsdcld || nfsdcld --pipefsdir /run/rpc_pipefs --storagedir /run/nfsdcld &>/dev/null
        rpc.nfsd -N 3 --grace-time 10 2
        mount --mkdir -t nfs4 -o vers=4.2 127.0.0.1:/ {NFS_POINT}; cat {NFS_POINT}/file >/dev/null""")


def unexport() -> None:
    """Undo that."""
    shell(f"umount {NFS_POINT}; exportfs -ua; rpc.nfsd 0; exportfs -f")


def _export_others() -> None:
    _make_others()
    _make_source()
    export()


def _add_nfs() -> None:
    commands = {
        "write and COMMIT": "dd if=/bin/dash of=file bs=4k seek=16 conv=notrunc,fsync",
        "stable write": "dd if=/bin/dash of=file bs=4k count=1 seek=16 conv=notrunc oflag=direct,sync",
        "new file": "dd if=/bin/dash of=new conv=fsync",
        "COPY": "cp source new; sync new",
        "DEALLOCATE": "fallocate -p -o 0 -l 64K file",
        "truncate": "truncate -s 100 file",
        "chmod": "chmod 600 file",
        "rename": "mv folder/inner other",
        "remove": "rm other",
        "link": "ln other new",
    }
    for name, command in commands.items():
        _row(f"NFS {name}", "hole", partial(shell, f"cd {NFS_POINT}; {command}"), _export_others, unexport)


_add_writes()
_add_copies()
_add_changes_of_extents()
_add_names_and_attributes()
_add_loop_devices()
_add_qemu()
_add_nfs()
