"""Reads systemd's mount units and their drop-ins from their files. See systemd.unit(5) and systemd.mount(5).

systemd itself is not asked: the files are what the next boot uses, and status has to answer while systemd does not.
"""

import os
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.config import ConfigError, system_files
from libo2cb.volumes import fstab
from libo2cb.volumes.fstab import FstabLine
from protocol.frozen import replace

_BEFORE_FSTAB: Final = ("etc/systemd/system.control", "etc/systemd/system", "run/systemd/system")
"""A unit in these directories overrides a line of fstab."""
_AFTER_FSTAB: Final = ("usr/local/lib/systemd/system", "lib/systemd/system", "usr/lib/systemd/system")
PLACES: Final = (*_BEFORE_FSTAB, *_AFTER_FSTAB)
_SUFFIXES: Final = (".mount", ".automount")
_WANTS_SINCE: Final = 257


def unit_name(mount_point: str) -> str:
    """The unit of a mount point, as `systemd-escape --path --suffix=mount` names it."""
    path = os.fsencode(fstab.normal_path(mount_point).strip("/"))
    escaped = re.sub(rb"^\.|[^\w:./]", lambda found: b"\\x%02x" % found[0][0], path)
    return f"{escaped.decode().replace('/', '-') or '-'}.mount"


def systemd_version(root: Path) -> int:
    """That of the installed systemd, by the name of its library; 0 if there is none."""
    places = ("usr/lib*/systemd", "usr/lib/*-linux-*/systemd", "lib/systemd")
    names = (path.name for place in places for path in root.glob(f"{place}/libsystemd-shared-*.so"))
    return max((int(found[0]) for name in names if (found := re.search(r"\d+", name))), default=0)


class MountUnits:
    """The units below a root directory."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._files: dict[str, Path] = {}
        self._overriding: set[str] = set()
        self._drop_ins: defaultdict[str, dict[str, Path]] = defaultdict(dict)
        self._enabled: set[str] = set()
        for place in PLACES:
            for path in listed(root / place):
                if path.suffix == ".mount":
                    self._files.setdefault(path.name, path)
                    self._overriding.update([path.name] if place in _BEFORE_FSTAB else [])
                elif path.name.endswith("mount.d"):
                    for file in (each for each in listed(path) if each.suffix == ".conf"):
                        self._drop_ins[path.stem].setdefault(file.name, file)
                elif path.suffix in {".wants", ".requires"}:
                    self._enabled.update(link.name for link in listed(path) if link.suffix in _SUFFIXES)

    def _with_wanted_units(self, line: FstabLine) -> FstabLine:
        """From systemd 257 on, x-systemd.wants= is Wants= together with After=. Older ones ignore it."""
        if not (wanted := line.values("x-systemd.wants")) or systemd_version(self._root) < _WANTS_SINCE:
            return line
        settings = (("Unit", key, unit) for unit in wanted for key in ("Wants", "After"))
        return replace(line, options=tuple(dict.fromkeys((*line.options, *_dependencies(settings)))))

    def in_force(self, lines: Iterable[FstabLine]) -> list[FstabLine]:
        """These lines of fstab as the units change them, and then the other units, each in the form of a line."""
        named = [(unit_name(line.mount_point), self._with_wanted_units(line)) for line in lines]
        others = sorted(self._files.keys() - {name for name, _ in named})
        for name in others:
            point = fstab.hex_unescaped(name.removesuffix(".mount").replace("-", "/"))
            named.append((name, FstabLine(0, "", ("noauto",), "auto", fstab.normal_path(f"/{point}"))))
        return [entry for name, line in named if (entry := self._entry(name, line)).source]

    def _entry(self, name: str, line: FstabLine) -> FstabLine:
        """Return a line of fstab as its unit's own file, its drop-ins and the links that enable it change it."""
        own = self._own_file(name, line)
        if own and _is_mask(own):
            return replace(line, masked=True)
        files = list(self._drop_ins_of(name))
        if own:
            files.insert(0, own)
        enabled = name in self._enabled
        on_access = f"{name.removesuffix('.mount')}.automount" in self._enabled
        if line.garbled or not (files or enabled or on_access):
            return line

        settings = [setting for file in files for setting in settings_of(file)]
        mount = {key: value.replace("%%", "%") for section, key, value in settings if section == "Mount"}
        base = FstabLine(line.number, "", (), "auto", line.mount_point, unit=str(own)) if own else line
        fstype = mount.get("Type") or base.fstype
        options = _options(mount, base)
        options += _dependencies(settings)
        if own and fstype in fstab.CLUSTER_TYPES:
            options.append("_netdev")  # systemd knows that of these types
        if line.noauto and not enabled:
            options.append("noauto")
        if on_access or line.on_access:
            options.append(fstab.AUTOMOUNT)
        return replace(
            base,
            source=fstab.normal_source(mount.get("What", base.source)),
            fstype=fstype,
            options=tuple(dict.fromkeys(options)),
            drop_ins=tuple(str(file) for file in files if file != own),
        )

    def _own_file(self, name: str, line: FstabLine) -> Path | None:
        """Return the file of a unit; None if it has none, or if a line of fstab takes precedence over it."""
        if line.number and name not in self._overriding:
            return None
        return self._files.get(name)

    def _drop_ins_of(self, name: str) -> list[Path]:
        """In the order in which they apply. Of two with one file name, that for the more specific unit name counts."""
        prefixes = (f"{name[: dash.end()]}.mount" for dash in re.finditer("-", name))
        found = {k: v for each in ("mount", *prefixes, name) for k, v in self._drop_ins.get(each, {}).items()}
        return [found[key] for key in sorted(found)]


def listed(directory: Path) -> list[Path]:
    """What a directory holds; nothing if it cannot be read."""
    with suppress(OSError):
        return list(directory.iterdir())
    return []


def _is_mask(path: Path) -> bool:
    """An empty file masks a unit, as a link to /dev/null does."""
    with suppress(OSError):
        return path.stat().st_size == 0
    return False


def settings_of(path: Path) -> Iterator[tuple[str, str, str]]:
    """The section, key and value of each assignment. A file that cannot be read has none."""
    try:
        lines = map(str.strip, system_files.read(path).removeprefix("\ufeff").split("\n"))
    except ConfigError:
        return
    section, text = "", "\n".join(line for line in lines if not line.startswith(("#", ";")))
    for line in text.replace("\\\n", " ").split("\n"):
        key, equals, value = line.partition("=")
        if line.startswith("["):
            section = line.strip("[]")
        elif equals:
            yield section, key.strip(), value.strip()


def _options(mount: Mapping[str, str], base: FstabLine) -> list[str]:
    """Return the options of a unit's section [Mount], or else those of its line, without auto and noauto."""
    given = mount["Options"].split(",") if "Options" in mount else base.options
    # Dependencies among the options mean something only to the generator that reads fstab.
    options = [option for option in given if not option.startswith("x-systemd.")]
    options += [option for option in base.options if option.startswith("x-systemd.")]
    return [option for option in options if option not in {"", "auto", "noauto"}]


def _dependencies(settings: Iterable[tuple[str, str, str]]) -> Iterator[str]:
    """The options of fstab that have the same effect. x-systemd.requires= is Requires= together with After=."""
    keys: defaultdict[str, set[str]] = defaultdict(set)
    for section, key, value in settings:
        if section != "Unit":
            continue
        for unit in value.split():
            keys[unit].add("Requires" if key == "BindsTo" else key)
    for unit, found in keys.items():
        if {"Requires", "After"} <= found or ({"Wants", "After"} <= found and unit.startswith("ocfs2-")):
            yield f"x-systemd.requires={unit}"
        elif found & {"Requires", "Wants"}:
            yield f"x-systemd.wants={unit}"
        yield from (f"x-systemd.{key.lower()}={unit}" for key in ("After", "Before") if key in found)
