"""Old names of modules: a program that was written against an earlier release finds what it imports."""

import ast
import importlib
import subprocess
import sys
from operator import attrgetter
from pathlib import Path

import pytest

from libo2cb.moved import MOVED, RENAMED, SPLIT
from ocfs2_controld.core.settings import Settings
from ocfs2_controld.core.step import Step

ROOT = Path(__file__).parents[3]
PACKAGES = {old.rpartition(".")[0] for old in MOVED}


@pytest.mark.parametrize("old", sorted(set(MOVED) - PACKAGES - {"libo2cb.service.units.__main__"}))
def test_an_old_name_is_the_new_module_itself(old):
    """A second copy would have classes of its own: an error that one raises is not caught by the other's name."""
    module = importlib.import_module(old)
    assert module is importlib.import_module(MOVED[old])
    assert module.__spec__ is not None
    assert module.__spec__.name == MOVED[old]


def test_old_package_gives_its_modules():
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
            assert attrgetter(old)(importlib.import_module(module)) is not None


def test_an_old_method_name_is_the_new_method():
    from libo2cb.engine.votes import Votes  # noqa: PLC0415

    assert Votes.suffice is Votes.has_quorum


def old_names_in(source):
    """The old modules and old module-level names that a source text imports or accesses.

    Old method names need types to be found. In the four packages mypy does that, because it does not see the aliases.
    """
    old = {*MOVED, *SPLIT, *(f"{module}.{name}" for module, names in RENAMED.items() for name in names)}
    nodes = list(ast.walk(ast.parse(source)))
    used, bound = set(), {}
    for node in nodes:
        if isinstance(node, ast.Import):
            used.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            used.update({node.module, *(f"{node.module}.{alias.name}" for alias in node.names)})
            bound.update({alias.asname or alias.name: f"{node.module}.{alias.name}" for alias in node.names})
    for node in nodes:
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id in bound:
            used.add(f"{bound[node.value.id]}.{node.attr}")
    return used & old


@pytest.mark.parametrize(
    "source",
    [
        "import libo2cb.service.cli",
        "from libo2cb.status import of_groups",
        "from protocol.group import MOST",
        "from libo2cb.kernel import verbose as v\nv.told",
    ],
)
def test_the_use_of_an_old_name_is_found(source):
    assert old_names_in(source)


@pytest.mark.slow
def test_our_own_code_uses_no_old_name():
    folders = ("protocol", "libo2cb", "o2cb_controld", "ocfs2_controld", "tests")
    paths = [path for folder in folders for path in (ROOT / folder).rglob("*.py") if path != Path(__file__)]
    assert {str(path): found for path in paths if (found := old_names_in(path.read_text()))} == {}
