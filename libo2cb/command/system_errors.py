"""Words an error of the system that no part of a command has expected, with its place and a remedy."""

import errno
import os
from typing import Final

from libo2cb.programs import NotInstalled
from libo2cb.wording import errno_text, shortage

_PACKAGES: Final = {"modprobe": "kmod", "wipefs": "util-linux", "setpriv": "util-linux", "blkid": "util-linux"}
_PACKAGES.update(lvm="lvm2", udevadm="udev", systemctl="systemd")
_REMEDIES: Final = {
    (errno.ENOENT, errno.ENOTDIR, errno.EISDIR, errno.ELOOP, errno.ENAMETOOLONG): "check the name, and that it exists",
    (errno.EACCES, errno.EPERM): "run this as root; if you do, see whether the file is immutable or AppArmor refuses",
    (errno.ENOSPC, errno.EDQUOT, errno.EFBIG): "free some space there",
    (errno.EROFS,): "make that filesystem or disk writable; dmesg may say why it is not",
    (errno.EIO, errno.ENXIO, errno.ENODEV, errno.ENOMEDIUM): "see dmesg, and check the paths to the disk",
    (errno.EBADE,): "another host has reserved the disk: see ocfs2_ctl check",
    (errno.EBUSY, errno.ETXTBSY): "stop what uses it, and try again",
}
_OTHERWISE: Final = "see dmesg and ocfs2_ctl check; if they do not explain it, please report it"


def explain(error: OSError) -> str:
    """One sentence with the file that the error concerns, its cause, and a remedy."""
    name = os.fsdecode(error.filename) if isinstance(error.filename, str | bytes) else ""
    if isinstance(error, NotInstalled):
        package = _PACKAGES.get(name)
        return f"{name} is not installed: " + (f"apt-get install {package}" if package else "install its package")
    do = shortage(error.errno) or next((do for codes, do in _REMEDIES.items() if error.errno in codes), _OTHERWISE)
    return f"{name or 'a system call has failed'}: {errno_text(error.errno) if error.errno else error}; {do}"
