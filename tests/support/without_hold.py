"""The daemons without their hold after a replay of GFS2, for tests that have to show the loss that it prevents."""

import shutil
from hashlib import sha256
from pathlib import Path

from tests.real.vm.lab import cache
from tests.real.vm.lab.machine import SOURCE

_PACKAGES = ("libo2cb", "o2cb_controld", "ocfs2_controld", "protocol")
_DRIVER, _RULE = "ocfs2_controld/drivers/dlm/driver.py", "replay_hold.must_wait(s, fs, g)"


def source_without_hold() -> Path:
    """A copy of the present source that guests can read, for `ours replace DAEMON from`."""

    def make(directory: Path) -> None:
        for package in _PACKAGES:
            shutil.copytree(SOURCE / package, directory / package)
        before, after = (directory / _DRIVER).read_text().split(_RULE)
        (directory / _DRIVER).write_text(f"{before}False{after}")

    files = sorted(file for package in _PACKAGES for file in (SOURCE / package).rglob("*.py"))
    return cache.entry(f"without-hold-{sha256(b''.join(map(Path.read_bytes, files))).hexdigest()[:16]}", make)
