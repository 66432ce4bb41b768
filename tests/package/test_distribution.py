"""What the package bundles depends on the versions that apt offers."""

import os
import re
import shutil
import subprocess
import sys
import zipfile
from importlib import metadata

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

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


def with_their_needs(names):
    found = list(names)
    for name in found:
        for needed in map(Requirement, metadata.requires(name) or ()):
            is_wanted = needed.marker is None or needed.marker.evaluate({"extra": ""})
            if is_wanted and canonicalize_name(needed.name) not in found:
                found.append(canonicalize_name(needed.name))
    return set(found)


@pytest.mark.parametrize("offered", [OFFERED, {"lvm2-lockd": "2.03.16-3"}], ids=["some", "all"])
def test_each_bundled_library_has_hashes_and_the_version_that_the_tests_run_with(tmp_path, offered):
    entries = [line for line in ask(tmp_path, "pins", offered).splitlines() if not line.startswith("#")]
    assert all(re.fullmatch(r"[\w-]+==[\d.]+( +--hash=sha256:[0-9a-f]{64})+", entry) for entry in entries)
    pins = {entry.split()[0] for entry in entries}
    assert {pin.partition("==")[0] for pin in pins} == with_their_needs(ask(tmp_path, "bundled", offered).split())
    assert pins <= set((SOURCE / "constraints.txt").read_text().splitlines())


@pytest.mark.long
def test_the_build_refuses_a_wheel_with_other_content(tmp_path):
    (pin,) = re.findall(r"(?m)^pycparser==.*", ask(tmp_path, "pins", OFFERED))
    version = pin.split()[0].partition("==")[2]
    with zipfile.ZipFile(tmp_path / f"pycparser-{version}-py3-none-any.whl", "w") as wheel:
        wheel.writestr(f"pycparser-{version}.dist-info/METADATA", f"Name: pycparser\nVersion: {version}\n")
    (tmp_path / "bundled.txt").write_text(pin)
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/pip").write_text(f'#!/bin/sh\nexec {sys.executable} -m pip "$@"\n')
    (tmp_path / "bin/pip").chmod(0o755)
    make = ("make", "--dry-run", "-f", "debian/rules", "override_dh_auto_install")
    recipe = subprocess.check_output((*make, f"TOOLS={tmp_path}", f"MODULES={tmp_path}/lib"), cwd=SOURCE, text=True)
    (install,) = re.findall(r"(?m)^.*/pip install .*bundled\.txt$", recipe)
    environ = {"PIP_CONFIG_FILE": os.devnull, "PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(tmp_path)}
    done = subprocess.run(("sh", "-c", install), env=environ, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "DO NOT MATCH THE HASHES" in done.stderr


def test_the_copyright_lists_each_library_and_what_is_compiled_into_it(tmp_path):
    for name in ("cffi", "pydantic_core", "ocfs2_controld"):
        (info,) = metadata.distribution(name).locate_file("").glob(f"{name}-*.dist-info")
        (tmp_path / info.name).symlink_to(info)
    text = subprocess.check_output((sys.executable, SOURCE / "debian/list_bundled.py", tmp_path), text=True)
    assert re.findall(r"(?m)^(\w+) \d\S+: MIT", text) == ["cffi", "pydantic_core"]
    assert re.search(r"(?m)^  pyo3 \d\S+: MIT OR Apache-2.0$", text)
    assert "ocfs2" not in text
