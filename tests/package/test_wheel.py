"""What pip installs works outside the checkout."""

import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.real.vm.machine import SOURCE


@pytest.mark.apart
@pytest.mark.parametrize("way", ["wheel", "git"])
def test_the_sandbox_runs_from_what_pip_has_installed(way: str) -> None:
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
        sandbox = ("venv/bin/o2cb_sandbox", "--home", f"{home}/box")
        try:
            run(*sandbox, "up", "--nodes", "1")
            assert "OK" in run(*sandbox, "status")
        finally:
            run(*sandbox, "down")
