"""Finds the files that can affect a test file, by reading the source. In doubt a file counts.

A module uses what it imports, and what it names in a string, since guests run scripts and modules by name. It also
uses the loose files of its folder: data, and scripts that nobody imports.
"""

import ast
import functools
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

LAB: Final = "tests/real/vm/lab/"
MANUAL_READER: Final = "tests/support/manual.py"
MODELS: Final = (
    *("tests/simulation/", "tests/search/", "tests/mutation/", "tests/o2hb/", "tests/plocks/"),
    "tests/unit/ocfs2_controld/plugins/validation/test_turn.py",
)
"""They start no daemon and no command, so of the product they depend only on the modules that they load."""
_PROFILE: Final = ("libo2cb/volumes/profile.py",)
_IMAGES: Final = ("kernels", "power_losses", "programs", "linux_guest")
_FAULTS: Final = ("gfs2_create", "gfs2_fsync", "gfs2_replay", "gfs2_revoke", "ocfs2_local_alloc", "ocfs2_orphans")
SUBJECTS: Final = {
    **{f"tests/real/vm/images/test_{name}.py": (*_PROFILE, "libo2cb/ctl/setup") for name in _IMAGES},
    **{f"tests/real/vm/images/test_{name}.py": _PROFILE for name in ("durability", "refcount")},
    **{f"tests/real/vm/test_{name}.py": _PROFILE for name in (*_FAULTS, "rig", "uml")},
    "tests/real/vm/scsi/test_gfs2_gap.py": _PROFILE,
}
"""The files that test the kernel, QEMU or the lab, each with the beginnings of the product's paths that concern it."""
_OF_PACKAGES: Final = ("__main__.py", "conftest.py", "__init__.py")
_SETTINGS: Final = ("pyproject.toml", "constraints.txt")
_WORD: Final = re.compile(r"\w+(?:[./]\w+)+/?")


@functools.cache
def _references(file: str, text: bytes) -> tuple[frozenset[str], frozenset[str]]:
    """The names that a module imports, and the words in its strings that may name a module or a file."""
    imports, words, docstrings = set(), set(), set()
    for node in ast.walk(ast.parse(text, file)):
        match node:
            case ast.Import(names):
                imports |= {each.name for each in names}
            case ast.ImportFrom(module, names, level):
                package = file.split("/")[:-level] if level else []
                imports |= {".".join(filter(None, (*package, module, each.name))) for each in names}
            case ast.Expr(ast.Constant() as docstring):
                docstrings.add(docstring)
            case ast.Constant(str(string)) if node not in docstrings:
                words |= {*_WORD.findall(string), *re.findall(r"^test_\w+$", string)}
    return frozenset(imports), frozenset(words)


def _folders(file: str) -> list[str]:
    """Those that contain it, the nearest first."""
    return [str(folder) for folder in Path(file).parents]


def _is_entry(file: str) -> bool:
    return Path(file).match("test_*.py") or Path(file).name in _OF_PACKAGES


class Inputs:
    """The dependencies among these files of the working directory."""

    def __init__(self, files: Iterable[str]) -> None:
        self._files = set(files)
        self._pages = {it for it in self._files if it.endswith(".md") or it.startswith("docs/")}
        self._tests = {it for it in self._files - self._pages if it.startswith("tests/")}
        self._product = self._files - self._pages - self._tests
        self._by_ending = defaultdict(set)
        for file in self._files:
            parts = file.split("/")
            for ending in ("/".join(parts[index:]) for index in range(len(parts))):
                self._by_ending[ending].add(file)
        found = {it: _references(it, Path(it).read_bytes()) for it in self._files if it.endswith(".py")}
        self._uses = {it: {used for name in found[it][0] for used in self._imported(name)} for it in found}
        loose = self._loose_files()
        for file in found.keys() & self._tests:
            packages = {f"{folder}/{name}.py" for folder in _folders(file) for name in ("__init__", "conftest")}
            named = {used for word in found[file][1] for used in self._named(word)}
            self._uses[file] |= (packages & self._files) | named | loose[_folders(file)[0]]

    def of(self, test: str) -> set[str]:
        """The files whose change outdates a pass of this one."""
        used, new = set(), {test}
        while new:
            used |= new
            new = {it for file in new for it in self._uses.get(file, ())} - used
        if any(it.startswith(LAB) for it in used):
            used |= {it for it in self._tests if it.startswith(LAB)}
        if MANUAL_READER in used:
            used |= {it for it in self._pages if _folders(it)[0] == "docs"}
        if test in SUBJECTS:
            used = (used - self._product) | {it for it in self._product if it.startswith(SUBJECTS[test])}
        elif not test.startswith(MODELS):
            used |= self._product
        return used | self._files.intersection(_SETTINGS)

    def _loose_files(self) -> dict[str, set[str]]:
        """By the nearest folder that has modules. So tests/data belongs to `tests`, which every test imports."""
        imported = set().union(*self._uses.values())
        packages = {_folders(it)[0] for it in self._uses if it in imported or _is_entry(it)}
        loose = defaultdict(set)
        for file in self._tests - imported:
            if not _is_entry(file):
                loose[next((it for it in _folders(file) if it in packages), "tests")].add(file)
        return loose

    def _imported(self, name: str) -> set[str]:
        """The modules that the import of a dotted name runs."""
        path = name.replace(".", "/")
        return {it + end for it in (path, *_folders(path)) for end in (".py", "/__init__.py")} & self._files

    def _named(self, word: str) -> Iterator[str]:
        """What a word may name. One that ends with a slash is a prefix for comparisons, and names nothing."""
        if word not in _OF_PACKAGES:
            yield from self._by_ending.get(word, ())
        yield from self._by_ending.get(f"{word}.py", ())
        if "/" not in word:
            yield from self._imported(f"{word}.__main__")
        elif word.startswith("tests/"):
            yield from (it for it in self._tests if it.startswith(f"{word}/"))
