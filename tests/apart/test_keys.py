"""Each kind of edit outdates the right files, in a copy of this project."""

import shutil
import subprocess
import sys
from contextlib import chdir
from pathlib import Path

import pytest

from tests.apart import record, source
from tests.apart.inputs import MODELS, SUBJECTS, Inputs
from tests.support.manual import ROOT

pytestmark = [pytest.mark.long, pytest.mark.skipif(not (ROOT / ".git").exists(), reason="needs a clone")]
FILES = {
    "simulation": "tests/simulation/test_simulation.py",
    "mutation": "tests/mutation/test_mutation.py",
    "soak": "tests/process/test_soak.py",
    "package": "tests/real/vm/test_package.py",
    "dlm": "tests/real/vm/test_dlm.py",
    "images": "tests/real/vm/images/test_kernels.py",
    "fault": "tests/real/vm/test_gfs2_revoke.py",
}
GUESTS, DAEMONS = {"package", "dlm", "images", "fault"}, {"soak", "package", "dlm"}


@pytest.fixture(scope="module")
def outdated(tmp_path_factory):
    """Returns the short names of the files whose key has changed."""
    copy = tmp_path_factory.mktemp("copy")
    with chdir(ROOT):
        for file in source.files():
            (copy / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, copy / file)
    with chdir(copy), pytest.MonkeyPatch.context() as patch:
        patch.setattr(source, "guest_versions", lambda: ["6.1"])
        subprocess.run(("git", "init", "-q"), check=True)
        before = source.keys(FILES.values())

        def compare():
            now = source.keys(FILES.values())
            return {name for name, file in FILES.items() if now[file] != before[file]}

        yield compare


@pytest.mark.parametrize(
    ("file", "added", "expected"),
    [
        pytest.param(FILES["package"], "#", {"package"}, id="a test"),
        pytest.param("tests/support/systemd_guests.py", "#", {"package"}, id="a helper"),
        pytest.param("tests/kernel/test_dlm.py", "#", {"dlm"}, id="a suite that a guest runs"),
        pytest.param("tests/real/vm/lab/uml.sh", "#", GUESTS, id="a script of the lab"),
        pytest.param("tests/real/vm/images/guest.c", "//", {"images"}, id="a program for guests"),
        pytest.param(
            "tests/unit/o2cb_controld/test_topology.py", "#", {"mutation"}, id="a test that catches mutations"
        ),
        pytest.param("libo2cb/ctl/grow.py", "#", DAEMONS, id="a command"),
        pytest.param("debian/rules", "#", DAEMONS, id="the package"),
        pytest.param("libo2cb/ctl/setup/mkfs.py", "#", {*DAEMONS, "images"}, id="a setup"),
        pytest.param("ocfs2_controld/group/stop.py", "#", {*DAEMONS, "simulation", "mutation"}, id="a state machine"),
        pytest.param("docs/install.md", "A sentence.", set(), id="the manual's prose"),
        pytest.param("docs/install.md", "```sh\ntrue\n```\n", {"package"}, id="the manual's commands"),
        pytest.param("constraints.txt", "#", set(FILES), id="a library"),
        pytest.param("tests/conftest.py", "#", set(FILES), id="what all tests load"),
        pytest.param("tests/data/history/n1.log", "#", set(FILES), id="a file whose readers are not known"),
    ],
)
def test_an_edit_outdates_what_it_can_affect(outdated, file, added, expected):
    text = Path(file).read_text()
    try:
        Path(file).write_text(text + added)
        assert outdated() == expected
    finally:
        Path(file).write_text(text)


def test_a_new_kernel_outdates_the_guests(outdated, monkeypatch):
    monkeypatch.setattr(source, "guest_versions", lambda: ["6.2"])
    assert outdated() == GUESTS


def test_the_tables_name_files_that_exist():
    subjects = {each for paths in SUBJECTS.values() for each in paths}
    named = {*MODELS, *SUBJECTS, *subjects, *record.read(record.RECORD)}
    assert [path for path in named if not (ROOT / path).exists()] == []


def test_a_simulation_loads_no_module_that_its_key_lacks():
    script = """if True:
        import sys, tests.simulation.test_fencing as test
        test.ArrayRun(1).go()
        print(*(vars(each).get("__file__") for each in list(sys.modules.values())), sep="\\n")
    """
    with chdir(ROOT):
        files, lines = source.files(), subprocess.check_output((sys.executable, "-c", script), text=True).splitlines()
        loaded = {line.removeprefix(f"{ROOT}/") for line in lines}.intersection(files)
        assert "ocfs2_controld/controller.py" in loaded
        assert loaded - Inputs(files).of("tests/simulation/test_fencing.py") == set()
