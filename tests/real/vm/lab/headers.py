"""A stand-in for the headers of User-Mode Linux, which has none. It hands DKMS the lab's builds of the modules."""

import shutil
from pathlib import Path
from typing import Final

from tests.real.vm.lab import cache, safe_writes, uml
from tests.real.vm.lab.machine import SOURCE

_MAKEFILE: Final = """all modules:
\tfor each in builds/*; do if cmp -s $(M)/ocfs2_safe_writes.c $$each/source.c; then cp $$each/*.ko $(M); fi; done
clean:
"""


def package(*checkouts: Path) -> Path:
    """The package of headers with which DKMS can install the modules of each of these releases."""
    release = uml.fetch(uml.FASTEST).modules.name
    builds = {}
    for checkout in checkouts:  # each release has its own stand-in for kprobes
        folder, kprobes = (checkout / it.relative_to(SOURCE) for it in (safe_writes.FOLDER, safe_writes.KPROBES))
        builds[folder] = safe_writes.module("uml", uml.FASTEST, folder, kprobes).parent

    def make(new: Path) -> None:
        tree = new / "tree"
        build = tree / "usr/lib/modules" / release / "build"
        for number, (folder, built) in enumerate(builds.items()):
            shutil.copytree(built, build / f"builds/{number}")
            shutil.copy(folder / "ocfs2_safe_writes.c", build / f"builds/{number}/source.c")
        (build / "include").mkdir()
        (build / "Makefile").write_text(_MAKEFILE)
        (build / ".config").touch()
        (tree / "DEBIAN").mkdir()
        fields = f"Package: linux-headers-{release}\nVersion: 1\nArchitecture: all\nMaintainer: a\nDescription: a\n"
        (tree / "DEBIAN/control").write_text(fields)
        cache.run("dpkg-deb", "-Znone", "--build", str(tree), str(new / "headers.deb"))
        shutil.rmtree(tree)

    name = cache.digest([_MAKEFILE, *map(str, builds.values())])
    return cache.entry(f"programs-headers-{name}", make) / "headers.deb"
