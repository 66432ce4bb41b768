"""Whether the kernel accepts only signed modules, and whether it knows the key with which DKMS signs them."""

import re
import shlex
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.files import read_or_empty

_DEBIAN_CERTIFICATE: Final = "/var/lib/dkms/mok.pub"
_UBUNTU_CERTIFICATE: Final = "/var/lib/shim-signed/mok/MOK.der"
_MOKUTIL_SECONDS: Final = 10.0


def needs_signature(root: Path) -> bool:
    """Whether the running kernel rejects unsigned modules. The next one is taken to do the same."""
    lockdown = read_or_empty(root / "sys/kernel/security/lockdown")
    is_locked_down = bool(lockdown) and "[none]" not in lockdown
    return is_locked_down or read_or_empty(root / "sys/module/module/parameters/sig_enforce") == "Y"


def certificate(root: Path) -> str:
    """Return the path of the certificate with which DKMS signs. Its first build makes that file."""
    found = _UBUNTU_CERTIFICATE if (root / _UBUNTU_CERTIFICATE.lstrip("/")).exists() else _DEBIAN_CERTIFICATE
    for settings in (root / "etc/dkms/framework.conf", *sorted(root.glob("etc/dkms/framework.conf.d/*.conf"))):
        for chosen in re.finditer(r"""(?m)^\s*mok_certificate=["']?([^"'\s]+)""", read_or_empty(settings)):
            found = chosen[1]
    return found


def is_enrolled(root: Path) -> bool | None:
    """Whether the firmware has that certificate; None if mokutil cannot tell, or the next boot is to enroll it."""
    from libo2cb.programs import run_program  # noqa: PLC0415 (a plain status starts faster without it)

    said = ""
    with suppress(OSError):
        # Its exit code means different things in different releases.
        said = run_program(("mokutil", "--test-key", certificate(root)), _MOKUTIL_SECONDS).stdout
    if "is not enrolled" in said:
        return False
    is_known = "is already" in said and "enrollment request" not in said
    return True if is_known else None


def how_to_enroll(root: Path) -> str:
    """Return the steps that make the kernel accept what DKMS has signed."""
    request = f"run `mokutil --import {shlex.quote(certificate(root))}`, choose a password, and reboot"
    return f"{request}; at the console, select Enroll MOK and type that password"
