"""The module ocfs2_safe_writes: whether it works, why not, and which kernels lack it.

Without it, OCFS2 loses direct, forced and exported writes in a node's failure, and appends at any time.
"""

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

NAME: Final = "ocfs2_safe_writes"
WAIVER_FLAG: Final = "--without-safe-writes"
RISK: Final = "OCFS2 can lose acknowledged writes of databases, raw disk images and NFS clients"
MANUAL: Final = "/usr/share/doc/ocfs2-controld/docs/images.md"
WAIVE: Final = "accept that risk with safe_writes = false under [kernel] in controld.toml"
BUILD: Final = "/usr/lib/ocfs2-controld/build-module"
ROOT: Path = Path("/")
_PINS: Final = ("etc/kernel/next-boot-pin", "etc/kernel/proxmox-boot-pin")
"""The files in which Proxmox VE names the kernel that it boots in place of the newest."""


class Obstacle(NamedTuple):
    """Why the module does not work, or would not with some kernel, and the remedy."""

    why: str
    do: str


def directory() -> Path:
    """Return the module's directory in sysfs, which exists once it is loaded."""
    return ROOT / "sys/module" / NAME


def works() -> bool:
    """Whether the module protects a file that is opened now. This read fires one of its probes, and never blocks."""
    return _text(directory() / "parameters/working") == "Y"


def obstacle() -> Obstacle | None:
    """Return why the module does not work in the running kernel; None if it does."""
    if works():
        return None
    if directory().exists():
        switch_on = "sysctl kernel.ftrace_enabled=1; echo 1 >/sys/kernel/debug/kprobes/enabled"
        return Obstacle(f"the module {NAME} is loaded, but the kernel's probes are switched off", switch_on)
    if unbuilt := _unbuilt(os.uname().release):
        return unbuilt
    if _needs_signature():
        why = f"the module {NAME} is not loaded, and this kernel accepts only signed modules, as with Secure Boot"
        enroll = "run `mokutil --import /var/lib/dkms/mok.pub`, choose a password, and reboot"
        return Obstacle(why, f"{enroll}; at the console, select Enroll MOK and type that password")
    return Obstacle(f"the module {NAME} is not loaded", f"modprobe {NAME}; if that fails, dmesg says why")


def obstacles_after_reboot() -> list[Obstacle]:
    """Return one for each kernel that a boot may choose, and for which the module is not built.

    Those are all that are newer than the running one, or else the newest; and one that is pinned. The others are kept
    only for an emergency.
    """
    images = (image.name.partition("-")[2] for image in (ROOT / "boot").glob("vmlinu[xz]-*"))
    # A leftover such as vmlinuz-6.1.0-9-amd64.dpkg-tmp has no modules.
    installed = {release: _order(release) for release in images if (ROOT / "lib/modules" / release).is_dir()}
    running, newest = _order(os.uname().release), max(installed.values(), default=())
    candidates = {release for release, order in installed.items() if order > running or order == newest}
    candidates |= installed.keys() & {_text(ROOT / pin) for pin in _PINS}
    return [unbuilt for release in sorted(candidates) if (unbuilt := _unbuilt(release))]


def header_packages(release: str) -> tuple[str, ...]:
    """Return the package with a kernel's headers, and the one that brings those of its successors."""
    if release.endswith("-pve"):
        return f"proxmox-headers-{release}", "proxmox-default-headers"
    # 6.1.0-40-rt-amd64 and 6.12.57+deb13-cloud-amd64 have the flavours rt-amd64 and cloud-amd64.
    flavour = re.fullmatch(r"(?:\d[^-]*-)+(\D.*)", release)
    return f"linux-headers-{release}", *([f"linux-headers-{flavour[1]}"] if flavour else [])


def _unbuilt(release: str) -> Obstacle | None:
    if f"/{NAME}.ko" in _text(ROOT / "lib/modules" / release / "modules.dep"):
        return None
    what = f"the module {NAME} is not built for the kernel {release}"
    lacking = [] if (ROOT / "usr/sbin/dkms").exists() else ["dkms"]
    if not (ROOT / "lib/modules" / release / "build/Makefile").exists():
        do = f"apt-get install {' '.join((*lacking, *header_packages(release)))}"
        return Obstacle(f"{what}, whose headers are not installed", f"{do} (if apt lacks them, replace that kernel)")
    if lacking:
        return Obstacle(f"{what}, because DKMS is not installed", "apt-get install dkms")
    return Obstacle(what, f"run {BUILD}, which shows any error; if it fails, use another kernel")


def _needs_signature() -> bool:
    lockdown = _text(ROOT / "sys/kernel/security/lockdown")
    is_locked_down = bool(lockdown) and "[none]" not in lockdown
    return is_locked_down or _text(ROOT / "sys/module/module/parameters/sig_enforce") == "Y"


def _order(release: str) -> tuple[int, ...]:
    """Return the numbers of a release without those of its flavour: (6, 1, 0, 40) for 6.1.0-40-amd64."""
    version = re.match(r"[\d.-]*", release)
    return tuple(map(int, re.findall(r"\d+", version[0] if version else "")))


def _text(file: Path) -> str:
    with suppress(OSError):
        return file.read_text("ascii", "replace").strip()
    return ""
