"""Old names of modules: a program that was written against an earlier release finds what it imports."""

import importlib
import subprocess
import sys
from pathlib import Path

import pytest

from libo2cb.moved import MOVED

IMPORTABLE = Path(__file__).parents[2] / "data" / "importable.txt"
"""A line for each module of version 0.1.0: its name, then what it has."""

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
