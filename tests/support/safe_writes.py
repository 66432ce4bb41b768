"""The files by which a machine's kernels, and our modules for them, are judged. dpkg-query and modinfo are real."""

import lzma
import os
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from libo2cb.kernel import safe_writes
from libo2cb.volumes import mount_wrapper, table

RUNNING = "6.1.0-9-amd64"
TYPES = ("ocfs2", "gfs2")


def assembled(fields=(), functions=()) -> bytes:
    """A module's file with these lines for modinfo, and these functions."""
    source = '.section .modinfo,"a"\n' + "".join(f'.asciz "{field}"\n' for field in ("license=GPL", *fields))
    source += ".text\n" + "".join(f"{name}: .byte 0\n" for name in functions)
    with os.fdopen(os.memfd_create("module"), "rb") as file:
        command = ("as", "-o", f"/proc/{os.getpid()}/fd/{file.fileno()}")
        subprocess.run(command, input=source.encode(), check=True)
        return file.read()


class Kernels:
    """A machine with DKMS, whose running kernel has the modules built, but not loaded. It has no volumes."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.root = root
        self.packages: dict[str, str] = {}
        monkeypatch.setattr(safe_writes, "ROOT", root)
        monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(release=RUNNING))
        monkeypatch.setattr(mount_wrapper, "is_installed", lambda *_: True)
        monkeypatch.setattr(table, "FSTAB", self.file("etc/fstab"))
        monkeypatch.setattr(table, "MOUNTS", self.file("proc/mounts"))
        monkeypatch.setattr(table, "UNITS_ROOT", root)
        monkeypatch.setenv("PATH", f"{root}/bin:{os.environ['PATH']}")
        self.program("modprobe", "exit 1")
        self.program("mokutil", "exit 127")
        self.file("etc/os-release", "VERSION_CODENAME=trixie")
        self.file("usr/sbin/dkms")
        self.install(RUNNING)

    def file(self, path: str, text: str = "") -> Path:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(f"{text}\n")
        return self.root / path

    def program(self, name: str, script: str) -> None:
        self.file(f"bin/{name}", f"#!/bin/sh\n{script}").chmod(0o755)

    def install(self, release: str, *, built: bool = True) -> None:
        self.file(f"boot/vmlinuz-{release}")
        lines = [f"kernel/fs/{fstype}.ko.xz: kernel/fs/dlm.ko.xz" for fstype in TYPES]
        lines += [f"updates/dkms/{fstype}_safe_writes.ko.xz:" for fstype in TYPES if built]
        self.file(f"lib/modules/{release}/modules.dep", "\n".join(lines))

    def headers(self, release: str) -> None:
        self.file(f"lib/modules/{release}/build/Makefile")

    def module(self, release: str, name: str, content: bytes) -> Path:
        """Write the file of one of our modules, or that of a filesystem."""
        folder = "kernel/fs" if name in TYPES else "updates/dkms"
        file = self.file(f"lib/modules/{release}/{folder}/{name}.ko.xz")
        file.write_bytes(lzma.compress(content) if content else b"")
        return file

    def package(self, name: str, version: str = "1", depends: str = "", status: str = "install ok installed") -> None:
        entry = f"Package: {name}\nStatus: {status}\nVersion: {version}\nArchitecture: all\nMaintainer: a\n"
        self.packages[name] = entry + (f"Depends: {depends}\n" if depends else "") + "Description: a\n"
        self.file("var/lib/dpkg/status", "\n".join(self.packages.values()))

    def load(self, working: str = "Y", fstype: str = "ocfs2") -> None:
        self.file(f"sys/module/{fstype}/refcnt", "0")
        self.file(f"sys/module/{fstype}_safe_writes/parameters/working", working)

    def secure_boot(self, mokutil_says: str = "") -> None:
        self.file("sys/kernel/security/lockdown", "none [integrity] confidentiality")
        self.program("mokutil", f'echo "$2 {mokutil_says}"')
