"""Finds, adds and changes the line of a volume in the text of /etc/fstab. All other lines stay as they are."""

import re
from collections.abc import Iterable
from pathlib import Path

from libo2cb.command.common import Failure
from libo2cb.ctl.check.volumes import Volume, identities
from libo2cb.volumes.fstab import CLUSTER_TYPES, FstabLine, fields_of
from libo2cb.volumes.index import tag_of, tags_of


def mounts(line: FstabLine, device: str, volume: Volume | None) -> bool:
    """Whether a line mounts this device, or the volume on it by its UUID or label."""
    if volume is not None and tag_of(line.source) in tags_of(volume):
        return True
    # Other paths are not resolved: the source of a bind mount may be on a frozen volume.
    is_device = line.source.startswith("/dev/") or (line.source.startswith("/") and line.fstype in CLUSTER_TYPES)
    return is_device and same_device(line.source, device)


def same_device(one: str, other: str) -> bool:
    """Whether two paths name one device. It may have several device files, not only links to one."""
    numbers = identities((one, other))
    return numbers.get(one, Path(one).resolve()) == numbers.get(other, Path(other).resolve())


def with_line(text: str, source: str, mount_point: Path, fstype: str, options: Iterable[str]) -> str:
    """The text with one more line."""
    line = f"{_escaped(source)} {_escaped(str(mount_point))} {fstype} {','.join(options)} 0 0\n"
    return text + ("\n" if text and not text.endswith("\n") else "") + line


def with_options(text: str, line: FstabLine, options: Iterable[str]) -> str:
    """The text with other options in one of its lines."""
    if line.garbled:
        raise Failure(f"/etc/fstab line {line.number}: {line.garbled[0]}: {line.garbled[1]}")
    wanted = tuple(dict.fromkeys(filter(None, options)))
    if wanted == line.options:
        return text
    lines = text.split("\n")
    fields = fields_of(lines[line.number - 1])
    lines[line.number - 1] = " ".join((*fields[:3], ",".join(wanted), *fields[4:]))
    return "\n".join(lines)


def with_source(text: str, line: FstabLine, source: str) -> str:
    """The text with another name for the device in one of its lines."""
    lines = text.split("\n")
    lines[line.number - 1] = re.sub(r"[^ \t]+", lambda _: _escaped(source), lines[line.number - 1], count=1)
    return "\n".join(lines)


def _escaped(field: str) -> str:
    return re.sub(r"[\s\\]", lambda found: f"\\{ord(found[0]):03o}", field, flags=re.ASCII)
