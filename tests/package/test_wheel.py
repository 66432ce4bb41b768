"""What pip installs works outside the checkout."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.real.vm.lab.machine import SOURCE
from tests.support.manual import walk_through


@pytest.mark.apart
@pytest.mark.parametrize("way", ["wheel", "git"])
def test_sandbox_page_works_for_an_ordinary_user_after_pip_install(way: str) -> None:
    with tempfile.TemporaryDirectory() as home:

        def run(*command: str | Path) -> str:
            done = subprocess.run(command, cwd=home, capture_output=True, text=True, check=False, timeout=600)
            assert done.returncode == 0, done.stdout + done.stderr
            return done.stdout

        pip = (sys.executable, "-m", "pip")
        what: str | Path = f"git+{SOURCE.as_uri()}"
        if way == "wheel":
            run(*pip, "wheel", "--no-deps", SOURCE)
            [what] = Path(home).glob("*.whl")
        run(sys.executable, "-m", "venv", "--without-pip", "venv")
        run(*pip, "--python", "venv", "install", "-c", SOURCE / "constraints.txt", what)
        assert len(run("venv/bin/python", "-m", "libo2cb.daemon.units", home).split()) == 2
        user = "nobody" if os.geteuid() == 0 else None
        if user:
            shutil.chown(home, user)
        try:
            walk_through(Path(home), Path(home, "venv", "bin"), {}, user)
        finally:
            command = ("venv/bin/o2cb_sandbox", "--home", f"{home}/box", "down")
            subprocess.run(command, cwd=home, user=user, check=True, capture_output=True, timeout=600)
