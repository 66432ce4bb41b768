"""Old names of modules, functions, classes and constants, so that programs written against a release keep working.

This package is the only place where an old name may appear. When you rename something:

- a module that moves gets a line in modules.MOVED. The old name gives the same module, also to `python -m`;
- a module that is split gets a line in modules.SPLIT;
- a released name of `libo2cb` or `protocol` gets a line in names.RENAMED.

Arguments, dataclass fields and methods that subclasses override cannot be aliased, so they keep their released names.
"""

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType
from typing import TYPE_CHECKING, Any

from libo2cb.moved.modules import MOVED, SPLIT
from libo2cb.moved.names import RENAMED

if TYPE_CHECKING:
    from importlib.abc import Loader
else:
    Loader = object  # importlib.abc alone takes longer to import than `ocfs2_ctl --help` needs in all

__all__ = ["MOVED", "RENAMED", "SPLIT", "Moved"]


class Moved:
    """An import finder that knows the old names."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None = None, _target: ModuleType | None = None) -> ModuleSpec | None:
        """Return a spec for an old module, or for a current one that has old names; None for any other."""
        if name in RENAMED:
            spec = PathFinder.find_spec(name, path)
            if spec is not None and spec.origin is not None:
                spec.loader = _RenamingLoader(name, spec.origin)
            return spec
        if name in SPLIT:
            return ModuleSpec(name, _MergingLoader(SPLIT[name]))
        if name not in MOVED:
            return None
        if any(old.startswith(f"{name}.") for old in MOVED):
            # An old package stays a module of its own, since its submodules went to several new packages.
            return ModuleSpec(name, _MergingLoader((MOVED[name],)), is_package=True)
        return ModuleSpec(name, _AliasLoader(MOVED[name]))


def _resolve(where: str) -> Any:
    module, _, name = where.partition(":")
    return getattr(import_module(module), name)


def _as_property(where: str) -> property:
    return property(lambda self: _resolve(where)(self))  # noqa: PLW0108 (resolved on first use)


class _RenamingLoader(SourceFileLoader):
    """Loads a module as usual, and adds its old names."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        renamed = {}
        for old, new in RENAMED[self.name].items():
            class_name, _, member = old.rpartition(".")
            if class_name:
                owner = getattr(module, class_name)
                setattr(owner, member, _as_property(new) if ":" in new else getattr(owner, new))
            else:
                renamed[old] = new

        def from_elsewhere(old: str) -> object:
            # Imported on first use: the other module may well import this one.
            if old not in renamed:
                raise AttributeError(f"module {self.name!r} has no attribute {old!r}")
            return _resolve(renamed[old])

        vars(module).update({old: getattr(module, new) for old, new in renamed.items() if ":" not in new})
        vars(module)["__getattr__"] = from_elsewhere


class _MergingLoader(Loader):
    """Fills a module of its own with the contents of several others."""

    def __init__(self, parts: Sequence[str]) -> None:
        self._parts = parts

    def create_module(self, _spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        for part in self._parts:
            contents = vars(import_module(part))
            vars(module).update({name: value for name, value in contents.items() if not name.startswith("__")})


class _AliasLoader(Loader):
    """Returns the module of the new name itself."""

    def __init__(self, new: str) -> None:
        self._new = new
        self._spec: ModuleSpec | None = None

    def create_module(self, _spec: ModuleSpec) -> ModuleType:
        module = import_module(self._new)
        self._spec = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        module.__spec__ = self._spec  # the import system has just replaced it with the old name's spec

    def get_code(self, _name: str) -> CodeType | None:
        """Return the code that `python -m` runs."""
        from importlib.abc import InspectLoader  # noqa: PLC0415 (costs time, and only `python -m` needs it)
        from importlib.util import find_spec  # noqa: PLC0415 (the same)

        spec = find_spec(self._new)
        return spec.loader.get_code(self._new) if spec and isinstance(spec.loader, InspectLoader) else None


sys.meta_path.insert(0, Moved)
