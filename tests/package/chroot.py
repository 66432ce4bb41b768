"""Fresh Debian chroots, and the package as `make deb` builds it in one. Nothing is installed on this machine."""

import functools
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from tests.real.vm.lab import cache, debian
from tests.real.vm.lab.guest import Done
from tests.real.vm.lab.machine import SOURCE
from tests.releases import PREVIOUS
from tests.simulation.older import unpack
from tests.support.manual import typed

PYTHONS: Final = {"bookworm": "3.11", "trixie": "3.13"}
BUILDER: Final = ("debhelper", "python3-venv", "lintian")
FILES: Final = (
    *debian.PROJECT,
    *("debian", "docs", "Makefile", "pyproject.toml", "constraints.txt", "README.md", "CHANGELOG.md", "LICENSE"),
)
_ENTER: Final = """
set -e
mount -t overlay overlay -o "lowerdir=$1,upperdir=$2/upper,workdir=$2/work" "$2/root"
mount -t proc proc "$2/root/proc"
ln -sfn /proc/self/fd "$2/root/dev/fd"
mount --bind "$2/files" "$2/root/mnt"
cp /etc/hosts /etc/resolv.conf "$2/root/etc"
exec chroot "$2/root" bash -ec "cd /mnt; $3"
"""
_ENVIRON: Final = {"PATH": "/usr/sbin:/usr/bin", "LANG": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive"}


class Chroot:
    """A Debian whose changes go into a directory of its own.

    Attributes:
        files: the working directory of its commands.
        changes: the files that its commands have written elsewhere.
    """

    def __init__(self, tree: Path, home: Path) -> None:
        self._places = (str(tree), str(home))
        self.files = home / "files"
        self.changes = home / "upper"
        for name in ("upper", "work", "root", "files"):
            (home / name).mkdir()

    def run(self, command: str) -> Done:
        """Run a command. All processes that it started end with it."""
        begin = time.monotonic()
        proxies = {name: value for name, value in os.environ.items() if name.lower().endswith("_proxy")}
        done = subprocess.run(
            ("unshare", "--mount", "--pid", "--ipc", "--kill-child", "sh", "-c", _ENTER, "sh", *self._places, command),
            env={**_ENVIRON, **proxies},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
            timeout=1800,
        )
        return Done(command, done.returncode, done.stdout, time.monotonic() - begin)


@contextmanager
def fresh(suite: str, packages: tuple[str, ...] = ()) -> Iterator[Chroot]:
    """A Debian with only these packages, in which no service starts."""
    tree = debian.bootstrap(suite, packages)
    with tempfile.TemporaryDirectory(prefix="chroot") as home:
        made = Chroot(tree, Path(home))
        made.run(r"printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d").check()
        yield made


def wheels(suite: str) -> Path:
    """The wheels that a build needs. They are fetched outside the chroot, where pip is configured."""
    pins = SOURCE / "constraints.txt"
    names = ("hatchling", "argparse-manpage", "shtab", "cffi", "prometheus-client", "psutil", "pydantic", "structlog")

    def make(new: Path) -> None:
        # This one is published only as source.
        cache.run(sys.executable, "-m", "pip", "wheel", "-c", str(pins), "-w", str(new), "argparse-manpage")
        fitting = ("--only-binary=:all:", "--find-links", str(new), "--python-version", PYTHONS[suite])
        cache.run(sys.executable, "-m", "pip", "download", "-c", str(pins), *fitting, "-d", str(new), *names)

    return cache.entry(f"wheels-{suite}-{cache.digest([pins.read_bytes(), *names])}", make)


@functools.cache
def built(suite: str, source: Path = SOURCE) -> Path:
    """The package built from the current source, or from another tree."""
    files = [file for name in FILES for file in sorted((source / name, *(source / name).rglob("*")))]
    files = [file for file in files if file.is_file() and "__pycache__" not in file.parts]

    def make(new: Path) -> None:
        with fresh(suite, BUILDER) as builder:
            cache.run("cp", "-r", *FILES, str(builder.files), cwd=source)
            shutil.copytree(wheels(suite), builder.files / "wheels")
            install, build = typed("build")
            builder.run(f"apt-get update; {install}").check()
            # A change of user cancels unshare's --kill-child, and an interrupted make would then spin for ever.
            as_user = "chown -R nobody .; setpriv --pdeathsig keep --reuid nobody --regid nogroup --clear-groups"
            builder.run(f"{as_user} env HOME=/mnt PIP_NO_INDEX=1 PIP_FIND_LINKS=/mnt/wheels {build}").check()
            shutil.copytree(builder.files / "dist", new, dirs_exist_ok=True)

    parts = (part for file in files for part in (str(file), file.read_bytes()))
    [package] = cache.entry(f"programs-{suite}-{cache.digest(parts)}", make).iterdir()
    return package


def previous_source() -> Path:
    """The tree of the last release, from the repository's history."""
    return cache.entry(f"whole-release-{PREVIOUS.commit}", lambda new: unpack(new, whole=True))


def previous_package(suite: str) -> Path:
    """The package of the last release."""
    return built(suite, previous_source())


def next_version(package: Path) -> bytes:
    """The same package with a later version, which its daemons print with -V."""
    with tempfile.TemporaryDirectory() as name:
        tree = Path(name, "tree")
        cache.run("dpkg-deb", "--raw-extract", str(package), str(tree))
        cache.run("sed", "-i", "s/^Version: .*/&+next/", str(tree / "DEBIAN" / "control"))
        [cli] = tree.glob("usr/lib/ocfs2-controld/lib/*/site-packages/libo2cb/daemon/cli.py")
        cache.run("sed", "-i", '/^VERSION/s/"$/+next"/', str(cli))
        cache.run("dpkg-deb", "-Zgzip", "-z1", "--build", str(tree))
        return tree.with_suffix(".deb").read_bytes()
