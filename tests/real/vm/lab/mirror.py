"""A part of Debian's archive for machines in User-Mode Linux, which reach no network."""

import hashlib
import shlex
import shutil
from collections.abc import Iterable
from pathlib import Path

from tests.package import chroot
from tests.real.vm.lab import cache
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.system import System


def mirror(suite: str, packages: tuple[str, ...], wanted: str, *, of: str = "") -> Path:
    """An archive with what `apt-get WANTED` downloads in a Debian with these packages. `of` is another release."""

    def make(new: Path) -> None:
        with chroot.fresh(suite, packages) as debian:
            debian.run(f"sed -i '1!d; s/{suite}/{of or suite}/' /etc/apt/sources.list; apt-get -qq update").check()
            debian.run(f"apt-get -qq --download-only -o Dir::Cache::archives=/mnt {wanted}").check()
            _fill(new, sorted(debian.files.glob("*.deb")))

    return cache.entry(f"mirror-{of or suite}-{cache.digest([suite, *packages, wanted])}", make)


def of_files(*files: Path) -> Path:
    """An archive with these packages, which have to be in the cache."""
    return cache.entry(f"programs-mirror-{cache.digest(map(str, files))}", lambda new: _fill(new, files))


def _fill(archive: Path, files: Iterable[Path]) -> None:
    entries = []
    for number, file in enumerate(files):
        content = Path(shutil.copy(file, archive / f"{number}.deb")).read_bytes()
        where = f"Filename: {number}.deb\nSize: {len(content)}\nSHA256: {hashlib.sha256(content).hexdigest()}"
        entries.append(f"{cache.run('dpkg-deb', '--field', str(file)).rstrip()}\n{where}\n")
    (archive / "Packages").write_text("\n".join(entries))


def mount(machine: System, directory: Path, point: str) -> None:
    """Show a machine a directory of the host.

    Raises:
        Unavailable: it is emulated.
    """
    if machine.emulated:
        raise Unavailable("only User-Mode Linux mounts a directory of the host")
    # hostfs takes a bare path as an option only by the old system call.
    options = shlex.quote(f"ro,{directory}")
    machine.run(f"LIBMOUNT_FORCE_MOUNT2=always mount --mkdir -t hostfs -o {options} none {point}").check()


def use(machine: System, archive: Path) -> None:
    """Make it apt's only source until the next boot. The lists are not fetched yet."""
    mount(machine, archive, "/run/mirror")
    script = """set -e; echo 'deb [trusted=yes] file:/run/mirror ./' >/etc/apt/sources.list
        printf '%s\\n' force-unsafe-io path-exclude=/usr/share/{doc,man,locale,info}/\\* >/etc/dpkg/dpkg.cfg.d/lab"""
    machine.run(script).check()
