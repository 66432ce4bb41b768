"""The kernel of the guests, and the small initrd that brings them to the host's root file system."""

import functools
import gzip
import lzma
import re
import shutil
import struct
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.real.vm.lab import cache
from tests.real.vm.lab.cache import Unavailable

META: Final = "linux-image-amd64"
"""It depends on the kernel that Debian has now."""
APPLETS: Final = ("sh", "mount", "umount", "insmod", "mkdir", "switch_root", "cat", "echo", "cp")


@dataclass(frozen=True, slots=True)
class Start:
    """How a guest gets to its root file system.

    Attributes:
        program: the first one.
        modules: what it loads; every other module is loaded from the root file system.
    """

    program: Path
    modules: tuple[str, ...]


OF_HOST: Final = Start(Path(__file__).with_name("init.sh"), ("virtio_pci", "9pnet_virtio", "9p", "overlay"))
"""The root file system of this machine, under a layer of memory."""
WITH_OWN_DISK: Final = Start(OF_HOST.program, (*OF_HOST.modules, "virtio_blk", "crc32c_generic", "ext4"))
"""The same, under the ext4 disk that OWN names on the kernel's command line."""


_XZ: Final = b"\xfd7zXZ\0"


def version_of(release: str) -> tuple[int, ...]:
    """The first two numbers of what `uname -r` says."""
    return tuple(map(int, re.findall(r"\d+", release)[:2]))


@dataclass(frozen=True, slots=True)
class Kernel:
    """An unpacked kernel package.

    Attributes:
        package: the Debian package.
        release: what `uname -r` says in a guest.
        root: where it is unpacked.
    """

    package: cache.Package
    release: str
    root: Path

    @property
    def version(self) -> tuple[int, ...]:
        """Such as (6, 12)."""
        return version_of(self.release)

    @property
    def packed(self) -> Path:
        """The file that a boot loader starts."""
        in_boot = self.root / "boot" / f"vmlinuz-{self.release}"
        return in_boot if in_boot.exists() else self.modules / "vmlinuz"

    @property
    def modules(self) -> Path:
        """What /lib/modules/RELEASE is to a guest."""
        return self.root / "lib" / "modules" / self.release


@functools.cache
def fetch(suite: str = "") -> Kernel:
    """The present kernel of this machine's Debian or of another release, from the cache or from the mirror.

    Args:
        suite: such as "trixie". With a version, as in "trixie-backports/6.17.13", that kernel of the suite.

    Raises:
        Unavailable: it cannot be fetched.
    """
    suite, _, version = suite.partition("/")
    meta = cache.candidate(META, suite)
    names = [name for name in meta.depends if re.fullmatch(r"linux-image-[0-9].*", name)]
    if not names:
        raise Unavailable(f"{META} depends on no kernel: {', '.join(meta.depends)}")
    package = cache.candidate(re.sub(r"\d[\d.]*(-\d+)?", version, names[0], count=1) if version else names[0], suite)
    release = package.name.removeprefix("linux-image-")

    def make(new: Path) -> None:
        cache.unpack(package, new)
        if f"linux-binary-{release}" in package.depends:  # recent kernels come in parts
            for part in ("base", "binary", "modules"):
                cache.unpack(cache.candidate(f"linux-{part}-{release}", suite), new)
        if not (new / "lib").exists():  # Debian 13 has its modules below /usr
            (new / "lib").symlink_to("usr/lib")
        cache.run("depmod", "-b", str(new), release)

    return Kernel(package, release, cache.entry(package.entry, make))


@functools.cache
def image(kernel: Kernel) -> Path:
    """The file that boots: the kernel itself, which QEMU can start as it is. To unpack it takes a guest 3 to 5 s."""
    packed = kernel.packed.read_bytes()
    # The header, by the kernel's Documentation/arch/x86/boot.rst: setup_sects, payload_offset and payload_length.
    offset, length = struct.unpack_from("<II", packed, 0x248)
    begin = (packed[0x1F1] + 1) * 512 + offset
    payload = packed[begin : begin + length]
    if not payload.startswith(_XZ):
        return kernel.packed

    def make(new: Path) -> None:
        (new / "vmlinux").write_bytes(lzma.LZMADecompressor().decompress(payload))

    return cache.entry(f"vmlinux-{kernel.package.entry}", make) / "vmlinux"


@functools.cache
def initrd(kernel: Kernel, start: Start = OF_HOST) -> Path:
    """The initrd of a kernel.

    Raises:
        Unavailable: busybox is missing.
    """
    busybox = shutil.which("busybox")
    if busybox is None:
        raise Unavailable("there is no busybox (Debian: busybox-static)")
    program = Path(busybox).read_bytes()

    def make(new: Path) -> None:
        tree = new / "tree"
        for name in ("bin", "dev", "proc", "sys", "modules", "host", "scratch", "new"):
            (tree / name).mkdir(parents=True)
        _write(tree / "bin" / "busybox", program)
        for applet in APPLETS:
            (tree / "bin" / applet).symlink_to("busybox")
        _write(tree / "init", start.program.read_bytes())
        order = list(closure(kernel, start.modules))
        for module in order:
            content = module.read_bytes()
            (tree / "modules" / module.name).write_bytes(
                lzma.decompress(content) if module.suffix == ".xz" else content
            )
        (tree / "modules" / "order").write_text("".join(f"{module.name}\n" for module in order))
        (new / "initrd.gz").write_bytes(archive(tree))
        shutil.rmtree(tree)

    name = cache.digest([kernel.package.entry, program, start.program.read_bytes(), *APPLETS, *start.modules])
    return cache.entry(f"initrd-{name}", make) / "initrd.gz"


def archive(tree: Path) -> bytes:
    """A directory as an initrd. One may follow another in the same file: the kernel unpacks both."""
    files = "".join(f"{path.relative_to(tree)}\n" for path in sorted(tree.rglob("*")))
    packed = subprocess.run(
        ("busybox", "cpio", "-o", "-H", "newc"), cwd=tree, input=files.encode(), capture_output=True, check=True
    )
    return gzip.compress(packed.stdout, 1, mtime=0)


def _write(path: Path, content: bytes) -> None:
    path.write_bytes(content)
    path.chmod(0o755)


def closure(kernel: Kernel, names: tuple[str, ...]) -> Iterator[Path]:
    """Modules with all that they need, in the order in which insmod can take them.

    Raises:
        Unavailable: the kernel has no such module.
    """
    needs: dict[str, list[str]] = {}
    for line in (kernel.modules / "modules.dep").read_text().splitlines():
        path, _, rest = line.partition(":")
        needs[path] = rest.split()
    by_name = {Path(path).name.partition(".")[0].replace("-", "_"): path for path in needs}
    built_in = (kernel.modules / "modules.builtin").read_text().split()
    linked = {Path(path).name.partition(".")[0].replace("-", "_") for path in built_in}
    seen: set[str] = set()
    for name in names:
        if name in linked:
            continue
        if name not in by_name:
            raise Unavailable(f"kernel {kernel.release} has no module {name}")
        path = by_name[name]
        # modules.dep names all that a module needs, what is to come last first.
        for one in (*reversed(needs[path]), path):
            if one not in seen:
                seen.add(one)
                yield kernel.modules / one


def needs(kernel: Kernel, name: str) -> list[Path]:
    """What has to be loaded before a module, in order."""
    return [path for path in closure(kernel, (name,)) if path.name.partition(".")[0] != name]
