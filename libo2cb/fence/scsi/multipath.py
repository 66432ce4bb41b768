"""Reads multipath's settings, from its files and from multipathd.

multipathd registers the reservation_key for each new path, and mpathpersist takes no other.
"""

import math
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.fence.runner import execute
from libo2cb.fence.secret_file import DeviceError
from libo2cb.kernel.disks import block

FROM_FILE: Final = "file"
"""The value with which multipathd stores whichever key is registered."""
_TRIES: Final = 3
_OUTPUT_BYTES: Final = 1 << 22
_POLLING_SECONDS: Final = 5
_SECTIONS: Final = frozenset(
    {"defaults", "blacklist", "blacklist_exceptions", "devices", "device", "multipaths", "multipath"}
    | {"overrides", "protocol"}
)
_TOKEN: Final = re.compile(r'"(?P<string>[^"]*)"?|(?P<word>[{}]|[^\s"{}#!]+)|[#!].*')


class KeySetting(NamedTuple):
    """A line of multipath.conf that sets reservation_key.

    Attributes:
        wwid: of the device whose section it is in; empty for the default.
        value: "file", or a key.
    """

    line: int
    wwid: str
    value: str

    @property
    def key(self) -> int:
        """The key that this line sets; 0 if it names none."""
        return _key(self.value)


class Setting(NamedTuple):
    """Any line of multipath.conf, with the fields of KeySetting."""

    line: int
    wwid: str
    value: str


class Queueing(NamedTuple):
    """For how long the running multipathd lets I/O wait while a device has no path.

    Attributes:
        interval: the seconds between two checks of a path, which no_path_retry counts.
        seconds: by WWID, and infinite for "queue". A device whose time is running at present is left out.
    """

    interval: int
    seconds: dict[str, float]

    def retries_for(self, seconds: int) -> int:
        """The no_path_retry for this time."""
        return math.ceil(seconds / self.interval)


def wwid(device: Path) -> str:
    """The identifier of a multipath device; empty for any other device."""
    uuid = block.attribute(device, "dm/uuid")
    return uuid.removeprefix(block.MULTIPATH_PREFIX) if uuid.startswith(block.MULTIPATH_PREFIX) else ""


def maps(device: Path) -> list[Path]:
    """The multipath devices that a device is, lies on, or is a path of."""
    return sorted({each.resolve() for leaf in block.leaves(device) for each in leaf.glob("holders/*") if wwid(each)})


def units(device: Path) -> list[Path]:
    """The whole disks under a device, each with all its paths."""
    return [*maps(device), *(leaf for leaf in block.leaves(device) if not maps(leaf))]


def key_settings(text: str) -> Iterator[KeySetting]:
    """The reservation_key lines of a multipath.conf. Pure."""
    return map(KeySetting._make, settings(text, "reservation_key"))


def settings(text: str, keyword: str) -> Iterator[Setting]:
    """The lines with this keyword in the sections defaults and multipath of a multipath.conf, in order. Pure."""
    sections: list[str] = []
    found: list[tuple[int, str]] = []
    device = ""
    for number, line in enumerate([*text.split("\n"), "}"], 1):
        words = [it["word"] or it["string"] for it in _TOKEN.finditer(line) if it.lastgroup]
        match words:
            case ["}", *_] if sections:
                if sections.pop() == "defaults" or device:
                    yield from (Setting(at, device, value) for at, value in found)
                found, device = [], ""
            # multipath opens a section at its name, and skips a brace on a line of its own.
            case [name, *rest] if rest[:1] == ["{"] or (name in _SECTIONS and not rest):
                sections.append(name)
                found = []
            case ["wwid", value, *_] if sections[-1:] == ["multipath"]:
                device = value
            case [name, value, *_] if name == keyword:
                found.append((number, value))


def in_force(device: Path, timeout: float) -> KeySetting | None:
    """The setting that the running multipathd has for a multipath device. Blocks.

    Raises:
        DeviceError: multipathd does not answer.
    """
    found = {each.wwid: each for each in key_settings(_ask("show", "config", timeout=timeout))}
    return found.get(wwid(device)) or found.get("")


def queueing(timeout: float) -> Queueing:
    """Ask multipathd, which alone knows what its built-in table and all its files add up to. Blocks.

    Raises:
        DeviceError: it does not answer.
    """
    intervals = (each.value for each in settings(_ask("show", "config", timeout=timeout), "polling_interval"))
    interval = int(next(filter(str.isdecimal, intervals), 0)) or _POLLING_SECONDS
    seconds: dict[str, float] = {}
    for line in _ask("show", "maps", "raw", "format", "%Q,%w", timeout=timeout).splitlines():
        state, _, device = line.strip().partition(",")
        match state.split():
            case ["on"]:
                seconds[device] = math.inf
            case ["off" | "-"]:
                seconds[device] = 0
            case [checks, "chk"] if checks.isdecimal():
                seconds[device] = int(checks) * interval
    return Queueing(interval, seconds)


def stored_key(device: Path, timeout: float) -> int:
    """The key that the running multipathd uses for a multipath device; 0 if it has none. Blocks."""
    return _key(_ask("getprkey", "map", block.attribute(device, "dm/name"), timeout=timeout).strip())


def has_stopped_registering(device: Path, timeout: float) -> bool:
    """Whether multipathd takes this node for unregistered, and so gives no key to a path that returns. Blocks.

    One failed or empty reading of the keys can cause that. Older versions answer with a number.
    """
    return _ask("getprstatus", "map", block.attribute(device, "dm/name"), timeout=timeout).strip() in {"0", "unset"}


def _key(text: str) -> int:
    found = re.fullmatch(r"(?:0[xX](?P<hex>[0-9a-fA-F]{1,16})|(?P<decimal>[0-9]{1,20}))(?::aptpl)?", text)
    return 0 if found is None else int(found["hex"], 16) if found["hex"] else int(found["decimal"])


def _ask(*words: str, timeout: float) -> str:
    command = ("multipathd", *words)
    for _ in range(_TRIES):
        result = execute("multipathd", command, timeout, kept=_OUTPUT_BYTES)
        # It has waited some seconds for its own lock. The client of Debian 12 exits with 0 even then.
        if result.output.split() in (["timeout"], ["fail", "timeout"]):
            continue
        if not result.ok:
            raise DeviceError(f"{' '.join(command)}: {result.text}", "systemctl start multipathd")
        return result.output
    do = "repair any path on which commands hang, and repeat this command"
    raise DeviceError(f"{' '.join(command)}: multipathd is too busy to answer", do)
