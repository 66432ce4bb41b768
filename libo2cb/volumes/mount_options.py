"""Splits `-o` into the flags of mount(2), its data, and the options meant for other programs."""

import re
from typing import Final

from protocol.frozen import frozen

MS_RDONLY: Final = 1
MS_REMOUNT: Final = 32
BARRIER: Final = "barrier=1"
"""Without it OCFS2 never flushes the disk's cache, not even for fsync."""

_SET: Final = {
    "ro": MS_RDONLY,
    "nosuid": 2,
    "nodev": 4,
    "noexec": 8,
    "sync": 16,
    "remount": MS_REMOUNT,
    "mand": 64,
    "dirsync": 128,
    "nosymfollow": 256,
    "noatime": 1024,
    "nodiratime": 2048,
    "silent": 1 << 15,
    "relatime": 1 << 21,
    "strictatime": 1 << 24,
    "lazytime": 1 << 25,
}
_CLEAR: Final = {
    "rw": MS_RDONLY,
    "suid": 2,
    "dev": 4,
    "exec": 8,
    "async": 16,
    "nomand": 64,
    "symfollow": 256,
    "atime": 1024,
    "diratime": 2048,
    "loud": 1 << 15,
    "norelatime": 1 << 21,
    "nostrictatime": 1 << 24,
    "nolazytime": 1 << 25,
}
_OWNERS: Final = 2 | 4  # owner and group imply nosuid and nodev; see mount(8)
_USERS: Final = _OWNERS | 8  # user and users imply noexec too
_IGNORED: Final = frozenset({"", "defaults", "auto", "noauto", "_netdev", "nofail", "nouser", "nousers"})
_IGNORED_PREFIXES: Final = ("x-", "X-", "comment=", "uhelper=", "helper=", "loop=", "offset=", "sizelimit=")
_SET_BY_HELPER: Final = ("cluster_stack=", "heartbeat=")
_OCFS2_OPTION: Final = re.compile(
    r"errors=(?:panic|remount-ro|continue)|data=(?:ordered|writeback)|coherency=(?:full|buffered)|(?:no)?intr"
    r"|(?:no)?user_xattr|(?:no)?acl|inode64|localflocks|(?:usr|grp)quota|journal_async_commit|cluster_stack=.{4}"
    r"|heartbeat=(?:none|local|global)|(?:fs|def|root)?context=.*"
    r"|(?:barrier|atime_quantum|preferred_slot|commit|localalloc|resv_level|dir_resv_level)=\d+"
)


@frozen
class MountOptions:
    """The meaning of `-o`.

    Attributes:
        flags: for mount(2), MS_*.
        data: for the filesystem, in their order.
    """

    flags: int = 0
    data: tuple[str, ...] = ()

    @property
    def remount(self) -> bool:
        """Whether an existing mount is to be changed."""
        return bool(self.flags & MS_REMOUNT)

    @property
    def read_only(self) -> bool:
        """Whether nothing may be written."""
        return bool(self.flags & MS_RDONLY)


def parse(texts: list[str], *, read_only: bool = False, read_write: bool = False) -> MountOptions:
    """Parse the arguments of every `-o`, followed by -r and -w.

    Options that only fstab's readers use are dropped, and so are cluster_stack= and heartbeat=, which this helper sets
    itself. A later option overrides an earlier one. Unknown options go to the filesystem, which rejects them.
    """
    flags = 0
    data: list[str] = []
    words = [word for text in texts for word in _split(text)]
    for word in [*words, *(["ro"] if read_only else []), *(["rw"] if read_write else [])]:
        if word in _SET:
            flags |= _SET[word]
        elif word in _CLEAR:
            flags &= ~_CLEAR[word]
        elif word in {"user", "users", "owner", "group"} or word.startswith("user="):
            flags |= _USERS if word not in {"owner", "group"} else _OWNERS
        elif word not in _IGNORED and not word.startswith((*_IGNORED_PREFIXES, *_SET_BY_HELPER)) and word != "loop":
            data.append(word)
    return MountOptions(flags, tuple(data))


def unknown_option(how: MountOptions) -> str:
    """The first option that OCFS2 is not known to have; empty if there is none."""
    return next((word for word in how.data if not _OCFS2_OPTION.fullmatch(word)), "")


def _split(text: str) -> list[str]:
    """Split at commas, except inside double quotes (SELinux contexts)."""
    words, word, quoted = [], "", False
    for char in text:
        quoted ^= char == '"'
        if char == "," and not quoted:
            words.append(word)
            word = ""
        else:
            word += char
    return [*words, word]
