"""The encrypted layers below a device, and how systemd unlocks them at a boot.

It does so for a unit that needs the device by its name in crypttab, /dev/mapper/NAME, and by no other name.
"""

from pathlib import Path
from typing import Final

from libo2cb.files import read_or_empty
from libo2cb.kernel.disks import block

CRYPTTAB: Final = "etc/crypttab"
_GENERATOR: Final = "lib/systemd/system-generators/systemd-cryptsetup-generator"
_REMOTE_TARGET: Final = "etc/systemd/system/multi-user.target.wants/remote-cryptsetup.target"


def is_encrypted(device: Path) -> bool:
    """Whether cryptsetup has made this device of sysfs. Those that it adds for integrity are only parts of one."""
    kind = block.attribute(device, "dm/uuid")
    return kind.startswith("CRYPT-") and not kind.startswith("CRYPT-SUBDEV")


def below(device: Path) -> list[Path]:
    """Return the encrypted devices that a device is or lies on."""
    return list(dict.fromkeys(filter(is_encrypted, block.layers(device))))


def options_in_crypttab(root: Path, name: str) -> list[str] | None:
    """Return the options of a device's line; None if it has no line."""
    for line in read_or_empty(root / CRYPTTAB).splitlines():
        fields = line.split()
        if fields[:1] == [name]:
            return "".join(fields[3:4]).split(",")
    return None


def has_generator(root: Path) -> bool:
    """Whether systemd reads crypttab. Since Debian 13, that needs a package of its own."""
    return (root / _GENERATOR).exists()


def is_unlocked_unasked(root: Path, options: list[str]) -> bool:
    """Whether a boot unlocks a device with these options, even if no unit needs it."""
    return "noauto" not in options and ("_netdev" not in options or (root / _REMOTE_TARGET).is_symlink())
