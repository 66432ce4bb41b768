"""Finds out from the files of the units which of them start after another. A generator cannot ask systemd.

In doubt a unit counts as following: the instances of a template are one unit, and so is a unit with its aliases.
"""

import re
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final

from libo2cb.files import read_or_empty
from libo2cb.volumes.fstab import FstabLine
from libo2cb.volumes.mount_units import PLACES, listed, settings_of, unit_name

_REQUIRED_START: Final = re.compile(r"(?m)^#\s*(?:Required|Should)-Start:(.*)")
_FACILITIES: Final = {"$all": "multi-user.target", "$remote_fs": "remote-fs.target"}


class UnitOrder:
    """The order among the units below a root directory, and these entries of fstab."""

    def __init__(self, root: Path, entries: Iterable[FstabLine]) -> None:
        self._followers: defaultdict[str, set[str]] = defaultdict(set)
        self._wanted: defaultdict[str, set[str]] = defaultdict(set)
        self._without_defaults: set[str] = set()
        self._remote: list[str] = []
        for entry in entries:
            self._add_entry(entry)
        names = set()
        for place in {(root / place).resolve() for place in PLACES}:
            for path in listed(place):
                names.add(path.name)
                self._add_path(path)
        for unit in self._wanted.keys() - self._without_defaults:
            if unit.endswith(".target"):  # by default it follows all that it wants
                self._order(self._wanted[unit] - self._without_defaults, [unit])
        # The unit of an init script is generated too, and so cannot be read yet.
        for script in listed(root / "etc/init.d"):
            if f"{script.name}.service" not in names:
                needed = " ".join(_REQUIRED_START.findall(read_or_empty(script))).split()
                self._order((_FACILITIES.get(it, f"{it}.service") for it in needed), [f"{script.name}.service"])

    def following(self, unit: str) -> set[str]:
        """The units that start after this one, also by way of others."""
        found: set[str] = set()
        waiting = [unit]
        while waiting:
            new = self._followers[waiting.pop()] - found
            found |= new
            waiting += new
        return found

    def _order(self, earlier: Iterable[str], later: Iterable[str]) -> None:
        followers = {*map(_template, later)}
        for unit in earlier:
            self._followers[_template(unit)] |= followers

    def _add_entry(self, entry: FstabLine) -> None:
        unit = unit_name(entry.mount_point)
        paths = [
            entry.mount_point,
            entry.source,
            *entry.values("x-systemd.requires-mounts-for", "x-systemd.wants-mounts-for"),
        ]
        self._order([*_units(entry.named_units), *_mounts_for(paths)], [unit])
        self._order([unit], _units(entry.values("x-systemd.before")))
        for other in entry.wanted_by:
            self._wanted[other].add(unit)
        if entry.is_remote:
            self._remote.append(f"{entry.mount_point}/")
            if "nofail" not in entry.options:
                self._order([unit], ["remote-fs.target"])

    def _add_path(self, path: Path) -> None:
        if path.suffix == ".d":
            for file in listed(path):
                if file.suffix == ".conf":
                    self._add_file(path.stem, file)
        elif path.suffix in {".wants", ".requires"}:
            self._wanted[path.stem].update(link.name for link in listed(path))
        else:
            self._add_file(path.name, path)

    def _add_file(self, unit: str, file: Path) -> None:
        with suppress(OSError):  # not a symbolic link
            target = file.readlink()
            if target.suffix == PurePosixPath(unit).suffix:  # an alias
                self._order([unit, target.name], [unit, target.name])
            if str(target).startswith(tuple(self._remote)):  # that filesystem may be frozen
                return
        for section, key, value in settings_of(file):
            if section != "Unit":
                continue
            if key == "After":
                self._order(value.split(), [unit])
            elif key in {"Wants", "Requires", "BindsTo"}:
                self._wanted[unit].update(value.split())
            elif key == "DefaultDependencies" and value.lower() in {"no", "false", "off", "0"}:
                self._without_defaults.add(unit)
            elif key == "Before":
                self._order([unit], value.split())
            elif key in {"RequiresMountsFor", "WantsMountsFor"}:
                self._order(_mounts_for(value.split()), [unit])


def _template(unit: str) -> str:
    return re.sub(r"@.*\.", "@.", unit)


def _units(names: Iterable[str]) -> list[str]:
    """In fstab a mount point can stand for its unit."""
    return [unit_name(name) if name.startswith("/") else name for name in names]


def _mounts_for(paths: Iterable[str]) -> list[str]:
    absolute = [PurePosixPath(path) for path in paths if path.startswith("/")]
    return [unit_name(str(each)) for path in absolute for each in (path, *path.parents)]
