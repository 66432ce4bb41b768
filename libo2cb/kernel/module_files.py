"""Reads the files of kernel modules, also those of a kernel that does not run."""

import lzma
import re
import struct
from collections import defaultdict
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.files import read_or_empty

_MODINFO_SECONDS: Final = 10.0
_ELF64_LITTLE_ENDIAN: Final = b"\x7fELF\x02\x01"
_SECTION_TABLE: Final = struct.Struct("<40xQ10xHH")
"""In the file's header: where the table of the sections is, the size of an entry, and their number."""
_SECTION: Final = struct.Struct("<4xI16xQQI")
"""Its type, offset and size, and the section that it is linked to."""
_SYMBOL: Final = struct.Struct("<I20x")
"""The offset of its name."""
_SYMBOL_TABLE: Final = 2


def find(root: Path, release: str, name: str) -> Path | None:
    """Return the file that modprobe would load for a kernel; None if it knows none."""
    directory = root / "lib/modules" / release
    listed = f"\n{read_or_empty(directory / 'modules.dep')}"
    at = listed.find(f"/{name}.ko")
    if at < 0:
        return None
    # The first hit may be among another module's dependencies, which have the same form.
    begin = max(listed.rfind("\n", 0, at), listed.rfind(" ", 0, at)) + 1
    return directory / listed[begin:].split(maxsplit=1)[0].removesuffix(":")


def is_from_dkms(file: Path) -> bool:
    """Whether DKMS has installed a module's file."""
    return file.parent.name == "dkms"


def is_empty(file: Path) -> bool:
    """Whether a full disk or a power loss has left nothing in the file."""
    with suppress(OSError):
        return file.stat().st_size == 0
    return False


def describe(file: Path) -> dict[str, list[str]]:
    """Return the values of each field that modinfo shows; nothing if it cannot read the file."""
    from libo2cb.programs import run_program  # noqa: PLC0415 (a plain status starts faster without it)

    fields = defaultdict(list)
    with suppress(OSError):
        for line in run_program(("modinfo", str(file)), _MODINFO_SECONDS).stdout.splitlines():
            name, _, value = line.partition(":")
            fields[name].append(value.strip())
    return dict(fields)


def symbols(file: Path) -> set[str]:
    """Return the names in a module's symbol table, where kprobes look; none if that cannot be read."""
    with suppress(ValueError, struct.error):
        return _symbols_of_elf(_image(file))
    return set()


def source_version(file: Path) -> str:
    """Return the checksum of a module's source; empty if it is unknown. Each status asks, so this runs no modinfo."""
    found = re.search(rb"srcversion=(\w+)\0", _image(file))
    return found[1].decode() if found else ""


def _image(file: Path) -> bytes:
    """Debian and Proxmox VE compress their modules with xz, if at all. Of any other format, nothing is recognized."""
    with suppress(OSError, lzma.LZMAError):
        content = file.read_bytes()
        return lzma.decompress(content) if file.suffix == ".xz" else content
    return b""


def _symbols_of_elf(image: bytes) -> set[str]:
    if not image.startswith(_ELF64_LITTLE_ENDIAN):
        return set()
    table, entry_size, count = _SECTION_TABLE.unpack_from(image)
    found = set()
    for number in range(count):
        kind, offset, size, link = _SECTION.unpack_from(image, table + number * entry_size)
        if kind != _SYMBOL_TABLE:
            continue
        names = _SECTION.unpack_from(image, table + link * entry_size)[1]
        for (name,) in _SYMBOL.iter_unpack(image[offset : offset + size]):
            begin = names + name
            found.add(image[begin : image.index(0, begin)].decode("ascii", "replace"))
    return found
