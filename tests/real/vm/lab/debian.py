"""Disks for whole machines, made once and kept in the cache: a small Debian, and our programs for it.

The programs are installed in that Debian with the commands of docs/install.md. Only the packages come from outside:
they are fetched here, for the Python there.
"""

import functools
import re
import shutil
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.real.vm.lab import cache
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.kernel import Kernel
from tests.real.vm.lab.machine import PROJECT, SOURCE

SUITE: Final = "bookworm"
PACKAGES: Final = (
    *("systemd-sysv", "udev", "dbus", "libpam-systemd", "kmod", "procps", "ifupdown", "iproute2"),
    *("corosync", "dlm-controld", "ocfs2-tools", "python3-venv"),
)
"""The packages of a typical server, those that docs/install.md installs, and a user stack's DLM."""
NO_SUCH_HARDWARE: Final = frozenset(
    {"gpu", "media", "infiniband", "iio", "staging", "usb", "hwmon", "platform", "hid", "ethernet", "wireless"}
)
"""Directories of drivers that are left out, and with them half of the disk."""
PROGRAMS: Final = "/opt/ocfs2-controld"
WHEELS: Final = "/opt/wheels"
"""Where our own package is kept, for reinstalling it."""
DAY: Final = 86400.0

_INSTALL: Final = """
set -e
tree=$1 new=$2 wheels=$3
mkdir -p "$new/disk/wheels"
cp "$wheels"/ocfs2_controld-*.whl "$new/disk/wheels"
mount --bind "$new/disk" "$tree/opt"
mount -t tmpfs tmpfs "$tree/tmp"
cp -r "$wheels" "$tree/tmp/all"
chroot "$tree" python3 -m venv /opt/ocfs2-controld
chroot "$tree" /opt/ocfs2-controld/bin/pip install --quiet --no-index --find-links /tmp/all ocfs2-controld
"""


@dataclass(frozen=True, slots=True)
class Debian:
    """An installed Debian.

    Attributes:
        tree: its files, to run programs of it in. Nobody writes there.
        disk: the same as an ext4 file system.
    """

    tree: Path
    disk: Path


def bootstrap(suite: str, packages: tuple[str, ...] = ()) -> Path:
    """The files of a fresh Debian with these packages. Nobody writes there.

    Raises:
        Unavailable: a program or a package is missing.
    """

    def make(new: Path) -> None:
        included = [f"--include={','.join(packages)}"] if packages else []
        cache.run("mmdebstrap", "--quiet", "--mode=root", "--variant=minbase", *included, suite, str(new / "tree"))

    return cache.entry(f"bootstrap-{suite}-{cache.digest(packages)}", make) / "tree"


@functools.cache
def install(kernel: Kernel | None, suite: str = SUITE, packages: tuple[str, ...] = PACKAGES) -> Debian:
    """A Debian with a kernel's modules, or with none for User-Mode Linux, which takes them from the host.

    Raises:
        Unavailable: a program or a package is missing.
    """
    for program, package in (("mmdebstrap", "mmdebstrap"), ("mkfs.ext4", "e2fsprogs")):
        if shutil.which(program) is None:
            raise Unavailable(f"there is no {program} to make a machine's disk with (Debian: {package})")

    def make(new: Path) -> None:
        tree = new / "tree"
        cache.run("cp", "--archive", "--link", str(bootstrap(suite, packages)), str(tree))
        if kernel:
            modules = tree / "usr" / "lib" / "modules" / kernel.release
            # A package of headers brings its kernel along. Only the links to the headers are kept of that.
            others = (each for each in modules.glob("*") if each.name not in {"source", "build"})
            cache.run("rm", "-rf", *map(str, others))
            shutil.copytree(kernel.modules, modules, symlinks=True, ignore=_left_out, dirs_exist_ok=True)
            cache.run("depmod", "-b", str(tree / "usr"), kernel.release)
        _disk(tree, new / "disk", "root", 2000)

    name = cache.digest([kernel.package.entry if kernel else "", *packages, *sorted(NO_SUCH_HARDWARE)])
    place = cache.entry(f"{suite}-{name}", make)
    return Debian(place / "tree", place / "disk")


def _left_out(directory: str, names: list[str]) -> set[str]:
    return {name for name in names if name in NO_SUCH_HARDWARE and "/drivers" in directory} | {"source", "build"}


def _disk(tree: Path, disk: Path, label: str, megabytes: int) -> None:
    cache.run("mkfs.ext4", "-q", "-F", "-L", label, "-d", str(tree), str(disk), f"{megabytes}M")


def programs(debian: Debian) -> Path:
    """A disk with our programs as they are now, for the directory /opt of this Debian.

    Raises:
        Unavailable: a package cannot be fetched.
    """
    [python] = [found[1] for each in (debian.tree / "usr" / "lib").iterdir() if (found := _PYTHON.fullmatch(each.name))]

    def make(new: Path) -> None:
        wheels = new / "wheels"
        pip = (sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check")
        cache.run(*pip, "wheel", "--no-deps", "-w", str(wheels), str(SOURCE))
        [ours] = wheels.iterdir()
        pins = ("-c", str(SOURCE / "constraints.txt"))
        fitting = ("--only-binary=:all:", "--python-version", python)
        cache.run(*pip, "download", *pins, *fitting, "-d", str(wheels), str(ours))
        cache.run("unshare", "--mount", "sh", "-c", _INSTALL, "sh", str(debian.tree), str(new), str(wheels))
        _disk(new / "disk", new / "programs", "programs", 300)
        shutil.rmtree(new / "disk")
        shutil.rmtree(wheels)

    parts = [str(debian.tree), *(part for file in _sources() for part in (str(file), (SOURCE / file).read_bytes()))]
    place = cache.entry(f"programs-{cache.digest(parts)}", make)
    _forget(place)
    return place / "programs"


_PYTHON: Final = re.compile(r"python(3\.\d+)")


def _sources() -> Iterator[Path]:
    for name in PROJECT:
        for file in sorted((SOURCE / name).rglob("*")):
            if file.is_file() and "__pycache__" not in file.parts:
                yield file.relative_to(SOURCE)
    yield from (Path("pyproject.toml"), Path("constraints.txt"))


def _forget(present: Path) -> None:
    """Remove old builds of the programs, because each change of the code makes a new one."""
    for place in cache.root().glob("programs-*"):
        if place != present and time.time() - place.stat().st_mtime > DAY:
            shutil.rmtree(place, ignore_errors=True)
