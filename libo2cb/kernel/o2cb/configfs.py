"""The real kernel's cluster tree in configfs."""

import errno
import os
from pathlib import Path

from libo2cb.kernel.tree import DirectoryEntry, EntryType

CLUSTER_ROOT = "/sys/kernel/config/cluster"
BOOT_ID = "/proc/sys/kernel/random/boot_id"
SYSRQ_TRIGGER = "/proc/sysrq-trigger"
_PAGE = 4096


class RealFs:
    """The primitive calls of a TreeKernel, on configfs.

    Whether the kernel allows heartbeat links shows only on creating one, which fails with EPERM if it does not.

    Args:
        root: the cluster root. Loading ocfs2_nodemanager creates it; until then every call fails with ENOENT.
        real: whether this process may reset the machine. Only a daemon configured with a real driver and a real
            membership layer sets it; otherwise power_off fails with EPERM.
    """

    def __init__(self, root: str = CLUSTER_ROOT, *, real: bool = False) -> None:
        self._root = os.path.normpath(root)
        self._real = real

    def _full(self, path: str) -> str:
        # Plain strings: removing a node may list a thousand regions, and Path would cost more than the system calls. An
        # absolute path stays absolute: as a link target, it is for the kernel to refuse.
        return path if path.startswith("/") else f"{self._root}/{path}"

    def mkdir(self, path: str) -> None:
        """Create a directory; the kernel creates its default files."""
        os.mkdir(self._full(path), mode=0o755)  # noqa: PTH102 (see _full; same below)

    def rmdir(self, path: str) -> None:
        """Remove a directory; the kernel removes its default files."""
        os.rmdir(self._full(path))  # noqa: PTH106

    def symlink(self, target: str, path: str) -> None:
        """Create a link. The target is made absolute, since configfs resolves it from the working directory."""
        os.symlink(self._full(target), self._full(path))  # noqa: PTH211

    def unlink(self, path: str) -> None:
        """Remove a link. On return, the kernel knows that the node is down in this region."""
        os.unlink(self._full(path))  # noqa: PTH108

    def read(self, path: str) -> bytes:
        """Read an attribute."""
        fd = os.open(self._full(path), os.O_RDONLY | os.O_CLOEXEC)  # a file object would add three system calls
        try:
            value = b""
            while more := os.read(fd, _PAGE):
                value += more
            return value
        finally:
            os.close(fd)

    def write(self, path: str, value: bytes) -> None:
        """Write an attribute. configfs needs the whole value in one write, even an empty value."""
        fd = os.open(self._full(path), os.O_WRONLY | os.O_CLOEXEC)
        try:
            os.write(fd, value)
        finally:
            os.close(fd)

    def listdir(self, path: str) -> list[DirectoryEntry]:
        """List a directory."""
        with os.scandir(self._full(path)) as found:
            return [
                DirectoryEntry(
                    e.name,
                    EntryType.LINK if e.is_symlink() else EntryType.DIRECTORY if e.is_dir() else EntryType.ATTRIBUTE,
                )
                for e in found
            ]

    def readlink(self, path: str) -> str:
        """Return a link's target relative to the cluster root; the kernel gives it relative to the link."""
        full = self._full(path)
        target = os.path.normpath(os.path.join(full.rpartition("/")[0], os.readlink(full)))  # noqa: PTH115, PTH118
        inside = f"{self._root}/"
        return target[len(inside) :] if target.startswith(inside) else os.path.relpath(target, self._root)

    def boot_id(self) -> str:
        """Return the boot id."""
        return Path(BOOT_ID).read_text(encoding="ascii").strip()

    def power_off(self, why: str) -> None:
        """Reset the machine immediately, without sync or unmount.

        Raises:
            OSError: EPERM unless constructed with real=True, or the kernel's error.
        """
        if not self._real:
            raise OSError(
                errno.EPERM, f"this process is not permitted to reset the machine, which was requested because {why}"
            )
        Path(SYSRQ_TRIGGER).write_bytes(b"b")
