"""Notes on where disk images are kept, and on their format under libvirt and Proxmox VE. No volume is touched."""

import os
import re
import shlex
from collections import defaultdict
from collections.abc import Collection, Iterator
from pathlib import Path, PurePath
from typing import Final

from libo2cb.ctl.check.libvirt import guest_disks
from libo2cb.human import some
from libo2cb.kernel.tasks.open_files import writers
from libo2cb.status.check_line import CheckLine, note
from libo2cb.volumes.fstab import FstabLine

STORAGE_CFG: Final = Path("/etc/pve/storage.cfg")
_MANUAL: Final = "/usr/share/doc/ocfs2-controld/docs/images.md"
_GFS2_RISK: Final = "on GFS2, where a node's failure can leave an image with the blocks of another file"
_GFS2_REMEDY: Final = f"move the images to OCFS2 or to logical volumes: see {_MANUAL}"
_MAX_LINKS: Final = 40
_DIRECT_CACHE_MODES: Final = frozenset({"none", "directsync"})
_IGNORES_FLUSHES: Final = "unsafe"
_SUFFIXES: Final = (".qcow2", ".raw", ".img", ".vmdk")
_VM_DISK_CONTENT: Final = frozenset({"images", "vm-vol"})
_GUEST_CONTENT: Final = _VM_DISK_CONTENT | {"vm-state", "rootdir", "ct-vol"}
"""Since VE 9.3 a storage can name the parts of "images", and "rootdir" has a second name."""
_SECTION: Final = re.compile(r"^(\w+):[ \t]*(\S+).*((?:\n[ \t#].*)*)", re.MULTILINE)
_SETTING: Final = re.compile(r"^[ \t]+(\S+)[ \t]+(.*\S)", re.MULTILINE)


def check_images(mounts: Collection[FstabLine], *, protected: bool = False) -> Iterator[CheckLine]:
    """Notes on disk images that are open on GFS2, on the unsafe disks and storages of libvirt and Proxmox VE.

    Args:
        protected: the module ocfs2_safe_writes works, here and below. Raw disks and direct writes are safe then.
    """
    if any(mount.fstype == "gfs2" for mount in mounts):
        opened = ((writer.program, path) for writer in writers("gfs2") for path in writer.files)
        images = {path for program, path in opened if program.startswith(("qemu", "kvm")) or path.endswith(_SUFFIXES)}
        if images:
            yield note("volumes", f"{some(sorted(images))}: disk images are written {_GFS2_RISK}", _GFS2_REMEDY)
    yield from check_libvirt(mounts, protected=protected)
    try:
        text = os.fsdecode(STORAGE_CFG.read_bytes())
    except OSError:  # this is no node of Proxmox VE, or its cluster filesystem is down
        return
    yield from check_storages(text, mounts, protected=protected)


def check_libvirt(
    mounts: Collection[FstabLine], root: Path = Path("/"), *, protected: bool = False
) -> Iterator[CheckLine]:
    """Yield notes on the guests of libvirt that have unsafe disks on OCFS2, whether they run or not."""
    raw: defaultdict[str, set[str]] = defaultdict(set)
    miscached: defaultdict[str, set[str]] = defaultdict(set)
    for disk in guest_disks(root):
        if not _is_on_ocfs2(Path(disk.path), mounts):
            continue
        if disk.raw and not protected:
            raw[disk.guest].add(disk.path)
        if disk.cache == _IGNORES_FLUSHES or (disk.cache in _DIRECT_CACHE_MODES and not protected):
            miscached[disk.guest].add(f"{disk.path} (cache='{disk.cache}')")
    for guest, paths in sorted(raw.items()):
        what = f"libvirt's guest {guest} has raw disks, whose flushed writes OCFS2 can lose in any cache mode"
        yield note("volumes", f"{what}: {', '.join(sorted(paths))}", f"convert them to qcow2: see {_MANUAL}")
    for guest, paths in sorted(miscached.items()):
        what = f"libvirt's guest {guest} has disks whose cache mode can lose flushed writes on OCFS2"
        where = f"with {shlex.join(('virsh', 'edit', guest))}, or in the template of a manager that defines it"
        do = f"set cache='writeback' {where}, and start it anew: see {_MANUAL}"
        yield note("volumes", f"{what}: {', '.join(sorted(paths))}", do)


def _is_on_ocfs2(path: Path, mounts: Collection[FstabLine], links: int = _MAX_LINKS) -> bool:
    """Whether a file is on OCFS2. Symbolic links are followed, except on a filesystem that could hang."""
    for part in (*reversed(path.parents), path):
        if _fstype(part, mounts).startswith(("ocfs2", "gfs2", "nfs", "cifs", "ceph", "fuse")):
            break
        if links and os.path.islink(part):  # noqa: PTH114 (raises no error)
            target = os.path.normpath(part.parent / part.readlink() / path.relative_to(part))
            return _is_on_ocfs2(Path(target), mounts, links - 1)
    return _fstype(path, mounts) == "ocfs2"


def _fstype(path: PurePath, mounts: Collection[FstabLine]) -> str:
    directories = set(map(str, (path, *path.parents)))
    above = [mount for mount in mounts if mount.mount_point in directories]
    return max(above, key=lambda mount: len(mount.mount_point)).fstype if above else ""


def check_storages(storage_cfg: str, mounts: Collection[FstabLine], *, protected: bool = False) -> Iterator[CheckLine]:
    """A note for each storage of Proxmox VE whose new guests could lose flushed writes. Pure."""
    for _, name, body in _SECTION.findall(storage_cfg):
        settings = dict(_SETTING.findall(body))
        fstype = _fstype(PurePath(settings.get("path", "")), mounts)
        content = set(re.findall(r"[\w-]+", settings.get("content", "images,rootdir")))
        if fstype == "gfs2" and content & _GUEST_CONTENT:
            yield note("volumes", f"the storage {name} keeps disk images {_GFS2_RISK}", _GFS2_REMEDY)
        elif (
            fstype == "ocfs2"
            and not protected
            and content & _VM_DISK_CONTENT
            and settings.get("format", "raw") == "raw"
        ):
            what = f"the storage {name} makes raw disks, whose flushed writes OCFS2 can lose in any cache mode"
            yield note("volumes", what, shlex.join(("pvesm", "set", name, "--format", "qcow2")))
