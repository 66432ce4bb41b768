"""Old names of modules: a program that was written against an earlier release finds what it imports."""

import importlib
import subprocess
import sys
from pathlib import Path

import pytest

from libo2cb.moved import MOVED, RENAMED
from ocfs2_controld.core.settings import Settings
from ocfs2_controld.core.step import Step

IMPORTABLE = Path(__file__).parents[2] / "data" / "importable.txt"
"""A line for each module of a release: its name, then the public names that are promised."""

FRESH = """
import importlib, sys, warnings
warnings.simplefilter("error")
for line in sys.stdin:
    module, *names = line.split()
    found = importlib.import_module(module)
    missing = [name for name in names if not hasattr(found, name)]
    if missing:
        print(module, "lacks", *missing)
"""


def test_all_that_could_be_imported_still_can():
    fresh = (sys.executable, "-c", FRESH)
    done = subprocess.run(fresh, input=IMPORTABLE.read_text(), capture_output=True, text=True, check=False)
    assert (done.stdout, done.stderr) == ("", "")


PACKAGES = {old.rpartition(".")[0] for old in MOVED}


@pytest.mark.parametrize("old", sorted(set(MOVED) - PACKAGES - {"libo2cb.service.units.__main__"}))
def test_an_old_name_is_the_new_module_itself(old):
    """A second copy would have classes of its own: an error that one raises is not caught by the other's name."""
    module = importlib.import_module(old)
    assert module is importlib.import_module(MOVED[old])
    assert module.__spec__ is not None
    assert module.__spec__.name == MOVED[old]


def test_an_old_folder_gives_its_modules():
    from libo2cb.service import report, signals  # noqa: PLC0415

    assert (report.__name__, signals.__name__) == ("libo2cb.status.schema", "libo2cb.daemon.signals")


@pytest.mark.parametrize(
    ("module", "words"),
    [
        ("libo2cb.service.units", "libo2cb.daemon.units"),
        ("libo2cb.sandbox.hub", "--home"),
        ("libo2cb.sandbox.cli", "o2cb_sandbox"),
    ],
)
def test_an_old_name_runs_as_a_program(module, words):
    done = subprocess.run((sys.executable, "-m", module, "--help"), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert words in done.stdout


def test_a_module_that_was_split_has_the_contents_of_its_parts():
    old = importlib.import_module("ocfs2_controld.state")
    assert (old.Settings, old.Step) == (Settings, Step)


def test_an_old_public_name_is_the_new_object(tmp_path, monkeypatch):
    (tmp_path / "renamed_sample.py").write_text("MAX_SIZE = object()")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setitem(RENAMED, "renamed_sample", {"MOST_SIZE": "MAX_SIZE", "Place": "pathlib:Path"})
    module = importlib.import_module("renamed_sample")
    del sys.modules["renamed_sample"]
    assert module.MOST_SIZE is module.MAX_SIZE
    assert module.Place is Path
    assert not hasattr(module, "never_there")


def test_every_renamed_name_resolves():
    for module, names in RENAMED.items():
        for old in names:
            assert hasattr(importlib.import_module(module), old), (module, old)
