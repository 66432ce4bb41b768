"""Reads the disks of libvirt's guests from its files, so that neither libvirtd nor a frozen volume is waited for."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree as ET


class GuestDisk(NamedTuple):
    """A file that a guest writes to as its disk. Its `cache` is empty if the definition leaves the mode to QEMU."""

    guest: str
    path: str
    raw: bool
    cache: str = ""


def guest_disks(root: Path) -> set[GuestDisk]:
    """Return the writable disk files of all defined or running guests. `root` has /etc and /run."""
    pools = {pool.findtext("name"): pool.findtext("target/path") for pool in _elements(root, "storage", "pool")}
    found = set()
    for domain in _elements(root, "qemu", "domain"):
        for disk in domain.iterfind("devices/disk"):
            source, driver = disk.find("source"), disk.find("driver")
            if source is None or disk.get("device", "disk") != "disk" or disk.find("readonly") is not None:
                continue
            pool = pools.get(source.get("pool", ""))
            if path := f"{pool}/{source.get('volume')}" if pool else source.get("file"):
                raw = driver is None or driver.get("type", "raw") == "raw"
                cache = "" if driver is None else driver.get("cache", "")
                found.add(GuestDisk(domain.findtext("name", ""), path, raw, cache))
    return found


def _elements(root: Path, directory: str, tag: str) -> Iterator[ET.Element]:
    for place in ("etc", "run"):
        for file in (root / place / "libvirt" / directory).glob("*.xml"):
            with suppress(OSError, ET.ParseError):  # a guest may have stopped meanwhile
                yield from ET.parse(file).iter(tag)  # noqa: S314 (libvirt's own file)
