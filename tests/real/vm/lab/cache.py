"""What the lab needs of Debian, fetched once and unpacked into a cache outside the checkout. Nothing is installed.

    $XDG_CACHE_HOME/ocfs2-controld/            ~/.cache where that is not set
        linux-image-6.1.0-56-amd64_6.1.192-2/  an unpacked package, by name and version
        initrd-4f1c.../                        things made from them, by the digest of all that went in
        .locks/, .making/                      for entries that are being built

An entry is built aside and moved into place by one rename(2), under a lock that the kernel releases if its holder is
killed. So it is complete or absent, even for concurrent callers.
"""

import compileall
import fcntl
import functools
import hashlib
import os
import py_compile
import re
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

APT: Final = ("-qq", "-o", "APT::Sandbox::User=root", "-o", "Acquire::Retries=3")
KEYRING: Final = "/usr/share/keyrings/debian-archive-keyring.gpg"
APT_SECONDS: Final = 600
"""Seconds after which a download fails."""


class Unavailable(Exception):
    """The lab is not available on this machine. Tests are skipped, with this text as the reason."""


def root() -> Path:
    """The cache's directory."""
    named = os.environ.get("XDG_CACHE_HOME")
    return (Path(named) if named else Path.home() / ".cache") / "ocfs2-controld"


@contextmanager
def _locked(name: str) -> Iterator[None]:
    (root() / ".locks").mkdir(parents=True, exist_ok=True)
    with (root() / ".locks" / name).open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def entry(name: str, make: Callable[[Path], None]) -> Path:
    """The cache's entry of this name, made if it is not there.

    Args:
        name: of the entry; a new content has a new name.
        make: fills the empty directory that it is given.

    Raises:
        Unavailable: it could not be made.
        OSError: the cache cannot be written.
    """
    place, making = root() / name, root() / ".making" / name
    if place.is_dir():
        return place
    with _locked(name):
        if place.is_dir():
            return place
        making.mkdir(parents=True, exist_ok=True)
        # Whoever held the lock before has left this behind.
        for left in making.iterdir():
            shutil.rmtree(left)
        new = Path(tempfile.mkdtemp(dir=making))
        try:
            make(new)
            new.chmod(0o755)
            new.rename(place)
        finally:
            shutil.rmtree(making, ignore_errors=True)
            making.mkdir(exist_ok=True)
    return place


def digest(parts: Iterable[str | bytes]) -> str:
    """A digest of these inputs, for naming what is built from them."""
    found = hashlib.sha256()
    for part in parts:
        data = part.encode() if isinstance(part, str) else part
        found.update(b"%d:" % len(data) + data)
    return found.hexdigest()[:16]


@dataclass(frozen=True, slots=True)
class Package:
    """A Debian package.

    Attributes:
        name: of the binary package.
        version: as Debian writes it.
        depends: names that it depends on, first alternatives only.
        suite: the release of Debian that has it; "" for this machine's.
    """

    name: str
    version: str
    depends: tuple[str, ...] = ()
    suite: str = ""

    @property
    def entry(self) -> str:
        """Its name in the cache."""
        return f"{self.name}_{self.version.replace('/', '_')}"


@functools.cache
def candidate(name: str, suite: str = "") -> Package:
    """What apt would install under this name, here or in another release of Debian.

    Raises:
        Unavailable: apt is missing, or knows no such package also after an update of its lists.
    """
    with _locked(f"lists-{suite}"):  # apt does not wait for its own lock, but fails
        output = _show(name, suite)
        if output is None:
            _apt("apt-get", *APT, *_lists(suite), "update")
            output = _show(name, suite)
    if output is None:
        raise Unavailable(f"apt knows no package {name}")
    return output


def _lists(suite: str) -> tuple[str, ...]:
    """Options with which apt knows this release alone. Its lists are in the cache; the machine's own stay untouched."""
    if not suite:
        return ()

    def make(new: Path) -> None:
        (new / "lists" / "partial").mkdir(parents=True)
        (new / "sources.list").write_text(f"deb [signed-by={KEYRING}] {_mirror()} {suite} main\n")

    place = entry(f"apt-{suite}", make)
    return (
        *("-o", f"Dir::Etc::SourceList={place}/sources.list", "-o", "Dir::Etc::SourceParts=/dev/null"),
        *("-o", f"Dir::State::Lists={place}/lists", "-o", "Dir::State::Status=/dev/null", "-o", f"Dir::Cache={place}"),
    )


def _mirror() -> str:
    """This machine's Debian mirror."""
    mirrors = _apt("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
    if not mirrors:
        raise Unavailable("apt knows no mirror of Debian")
    return mirrors[0]


def _index(suite: str) -> tuple[str, ...]:
    """Container images turn apt's index off, and then every call parses all package lists."""
    place = entry(f"apt-index-{suite or 'host'}", lambda _: None)
    return (*_lists(suite), "-o", f"Dir::Cache::pkgcache={place}/pkgcache.bin")


def _show(name: str, suite: str) -> Package | None:
    text = _apt("apt-cache", *_index(suite), "show", "--no-all-versions", name, check=False)
    fields = dict(re.findall(r"^(Package|Version|Depends): (.*)$", text, re.MULTILINE))
    if fields.get("Package") != name:
        return None
    depends = tuple(part.split()[0] for part in fields.get("Depends", "").split(", ") if part)
    return Package(name, fields["Version"], depends, suite)


@functools.cache
def lacking(*names: str) -> list[str]:
    """These packages and all that they depend on, as far as this machine does not have them."""
    plan = _apt("apt-get", *APT, *_index(""), "--simulate", "--no-install-recommends", "install", *names)
    return [line.split()[1] for line in plan.splitlines() if line.startswith("Inst ")]


def unpacked(*names: str) -> Path:
    """The files of these packages in one tree. What they depend on has to be named, unless this machine has it."""
    packages = [candidate(name) for name in names]

    def make(new: Path) -> None:
        for package in packages:
            unpack(package, new)

    return entry(f"{names[0]}-{digest(package.entry for package in packages)}", make)


@functools.cache
def with_dependencies(suite: str, *names: str) -> Path:
    """These packages of another release of Debian in one tree, with all that they need, down to the C library."""
    versions = [candidate(name, suite).entry for name in names]

    def make(new: Path) -> None:
        (new / "debs" / "partial").mkdir(parents=True)
        options = ("--download-only", "--yes", "--no-install-recommends", "-o", f"Dir::Cache::archives={new}/debs")
        _apt("apt-get", *APT, *_index(suite), "-o", "Debug::NoLocking=1", *options, "install", *names)
        for package in (new / "debs").glob("*.deb"):
            run("dpkg", "-x", str(package), str(new))
        shutil.rmtree(new / "debs")

    return entry(f"{suite}-{names[0]}-{digest(versions)}", make)


def command_in(tree: Path, name: str) -> str:
    """The command that runs a program of such a tree with its own libraries."""
    libraries = tree / "usr/lib/x86_64-linux-gnu"
    loader = (str(libraries / "ld-linux-x86-64.so.2"), "--library-path", f"{libraries}:{libraries}/ceph")
    return shlex.join((*loader, str(tree / "usr/bin" / name)))


def qemu_in(tree: Path) -> str:
    """The command that runs the QEMU of such a tree with its own firmware."""
    firmware = ("-L", f"{tree}/usr/share/qemu", "-L", f"{tree}/usr/share/seabios")
    return f"{command_in(tree, 'qemu-system-x86_64')} {shlex.join(firmware)}"


@functools.cache
def layer(*names: str) -> Path:
    """The files of these packages, as a lower layer of an overlay. There /bin and the like are links."""

    def make(new: Path) -> None:
        for each in (each for name in names for each in compiled(unpacked(name)).iterdir()):
            place = new / "usr" if Path("/", each.name).is_symlink() else new
            place.mkdir(exist_ok=True)
            run("cp", "--archive", "--link", "--no-clobber", str(each), str(place), check=False)

    return entry(f"layer-{digest(candidate(name).entry for name in names)}", make)


def program(source: Path, *options: str) -> Path:
    """A C file, compiled with these further options. Guests see it under the same path."""

    def make(new: Path) -> None:
        run("gcc", "-O2", "-Wall", *options, "-o", str(new / source.stem), str(source))

    return entry(f"{source.stem}-{digest([source.read_bytes(), *options])}", make) / source.stem


@functools.cache
def compiled(tree: Path) -> Path:
    """Add bytecode for the Python libraries among unpacked files, which an emulated guest takes seconds to compile."""
    mode = py_compile.PycInvalidationMode.UNCHECKED_HASH  # a guest's copies have other dates
    for folder in ("usr/lib/python3", "usr/share/fence"):
        if (tree / folder).is_dir():
            compileall.compile_dir(tree / folder, quiet=2, force=True, invalidation_mode=mode)
    return tree


def unpack(package: Package, into: Path) -> None:
    """Download a package and unpack it; apt has compared the file with the digest that the archive has signed.

    Raises:
        Unavailable: it cannot be downloaded.
    """
    fetch = ("apt-get", *APT, *_index(package.suite), "download", f"{package.name}={package.version}")
    with tempfile.TemporaryDirectory(dir=into.parent) as name:
        aside = Path(name)
        try:
            _apt(*fetch, cwd=aside)
        except Unavailable:
            # The lists may be older than what the mirror still has.
            with _locked(f"lists-{package.suite}"):
                _apt("apt-get", *APT, *_lists(package.suite), "update")
            _apt(*fetch, cwd=aside)
        files = list(aside.glob("*.deb"))
        if len(files) != 1:
            raise Unavailable(f"apt-get download {package.name} left {len(files)} package files")
        run("dpkg", "-x", str(files[0]), str(into))


def _apt(*command: str, cwd: Path | None = None, check: bool = True) -> str:
    if shutil.which(command[0]) is None:
        raise Unavailable(f"there is no {command[0]}: the lab takes its kernel from Debian's mirrors")
    return run(*command, cwd=cwd, check=check)


def run(*command: str, cwd: Path | None = None, check: bool = True) -> str:
    """What a command writes to stdout.

    Raises:
        Unavailable: it failed.
    """
    try:
        done = subprocess.run(
            command, cwd=cwd, check=False, capture_output=True, text=True, timeout=APT_SECONDS, stdin=subprocess.DEVNULL
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Unavailable(f"{' '.join(command)}: {error}") from error
    if check and done.returncode != 0:
        raise Unavailable(f"{' '.join(command)}: exit code {done.returncode}: {done.stderr.strip()[-500:]}")
    return done.stdout
