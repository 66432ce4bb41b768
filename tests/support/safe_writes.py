"""The files by which a machine's module ocfs2_safe_writes and its kernels are judged."""

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from libo2cb.kernel import safe_writes

RUNNING = "6.1.0-9-amd64"


class Kernels:
    """A machine with DKMS, whose running kernel has the module built, but not loaded."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.root = root
        monkeypatch.setattr(safe_writes, "ROOT", root)
        monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(release=RUNNING))
        self.file("usr/sbin/dkms")
        self.install(RUNNING)

    def file(self, path: str, text: str = "") -> None:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(f"{text}\n")

    def install(self, release: str, *, built: bool = True) -> None:
        self.file(f"boot/vmlinuz-{release}")
        self.file(f"lib/modules/{release}/modules.dep", "updates/dkms/ocfs2_safe_writes.ko.xz:" if built else "")

    def load(self, working: str = "Y") -> None:
        self.file("sys/module/ocfs2_safe_writes/parameters/working", working)
