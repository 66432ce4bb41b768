"""What the package bundles depends on the versions that apt offers."""

import os
import shutil
import subprocess
import sys

import pytest

from tests.real.vm.lab.machine import SOURCE

pytestmark = pytest.mark.skipif(not shutil.which("dpkg"), reason="there is no dpkg")
OFFERED = {
    "python3-prometheus-client": "0.19.0+ds1-1",
    "python3-psutil": "1:5.8.0-2",
    "python3-pydantic": "2.10.6-2",
    "python3-structlog": "(none)",
    "lvm2-lockd": "2.03.16-3",
}


def ask(tmp_path, question, offered):
    policy = "".join(f"{name}:\n  Installed: (none)\n  Candidate: {version}\n" for name, version in offered.items())
    (tmp_path / "apt-cache").write_text(f"#!/bin/sh\necho asked >>{tmp_path}/calls; echo '{policy}'\n")
    (tmp_path / "apt-cache").chmod(0o755)
    command = (sys.executable, SOURCE / "debian" / "distribution.py", question)
    done = subprocess.run(
        command, env={"PATH": f"{tmp_path}:{os.environ['PATH']}"}, capture_output=True, text=True, check=False
    )
    return done.stderr if done.returncode else done.stdout.strip()


def test_each_library_is_either_bundled_or_a_dependency(tmp_path):
    assert ask(tmp_path, "bundled", OFFERED) == "cffi psutil pydantic structlog"
    assert ask(tmp_path, "depends", OFFERED) == "python3-prometheus-client (>= 0.16)"


def test_the_package_is_not_tied_to_the_distributions_default_python(tmp_path):
    ask(tmp_path, "depends", OFFERED)
    command = ("make", "--dry-run", "-f", "debian/rules", "override_dh_gencontrol")
    output = subprocess.check_output(command, cwd=SOURCE, env={"PATH": f"{tmp_path}:{os.environ['PATH']}"}, text=True)
    assert ("Depends=python3." in output, "<<" in output) == (True, False)


def test_nothing_is_guessed_without_package_lists(tmp_path):
    assert "apt-get update" in ask(tmp_path, "bundled", {})


@pytest.mark.parametrize(("target", "calls"), [("clean", 0), ("override_dh_gencontrol", 1)])
def test_the_build_asks_apt_only_where_it_needs_the_answer(tmp_path, target, calls):
    ask(tmp_path, "depends", OFFERED)
    (tmp_path / "calls").write_text("")
    environ = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    subprocess.run(("make", "--dry-run", "-f", "debian/rules", target), cwd=SOURCE, env=environ, check=True)
    assert len((tmp_path / "calls").read_text().split()) == calls
