"""Maps paths under /sys to the fs/dlm model: what each path contains, and what each call on it does. Pure.

kernel/config/dlm is configfs, kernel/dlm is sysfs, and fs/ocfs2/cluster_stack is OCFS2's. Errors match a real kernel's.
"""

import errno
import re
import struct
from ipaddress import IPv4Address, IPv6Address
from typing import Final, TypeAlias

from libo2cb.kernel.dlm.calls import CLUSTERS, LOCKSPACES, STACK
from libo2cb.sandbox.kernel.dlm.model import DlmKernel
from libo2cb.sandbox.kernel.dlm.parts import AF_INET, AF_INET6, Comm, Link, Space
from libo2cb.sandbox.kernel.rules import refuse
from protocol.frozen import replace

Path: TypeAlias = tuple[str, ...]
Files: TypeAlias = dict[str, bytes | None]
"""Directory contents: maps each name to the attribute's content, or to None for a subdirectory."""

WRITE_ONLY: Final = frozenset({"addr", "control", "event_done"})
READ_ONLY: Final = frozenset({"addr_list", "recover_status", "recover_nodeid"})

INT: Final = range(-(2**31), 2**31)
UNSIGNED: Final = range(2**32)
SOCKADDR_BYTES: Final = 128
LABEL_BYTES: Final = 4
NAME_BYTES: Final = 63
"""Maximum length of cluster_name; longer values are truncated."""
DONE: Final = 0x55
DONE_BY_ALL: Final = 0xFF
"""Values of recover_status after recovery. DONE_BY_ALL is shown on the member with the lowest number."""


def directory(kernel: DlmKernel, path: Path) -> Files:
    """Return the contents of a directory.

    Raises:
        OSError: ENOENT, ENOTDIR.
    """
    found: Files | None = None
    match path:
        case ():
            found = {"kernel": None, "fs": None}
        case ("kernel",):
            found = {"config": None, "dlm": None}
        case ("kernel", "config"):
            found = {"dlm": None}
        case ("fs", *rest):
            found = _filesystems(kernel, tuple(rest))
        case ("kernel", "config", "dlm", *rest):
            found = _configured(kernel, tuple(rest))
        case ("kernel", "dlm"):
            found = dict.fromkeys(kernel.spaces)
        case ("kernel", "dlm", name) if name in kernel.spaces:
            found = _space(kernel, kernel.spaces[name])
    if found is not None:
        return found
    raise refuse(errno.ENOENT if path[-1] not in directory(kernel, path[:-1]) else errno.ENOTDIR)


def _filesystems(kernel: DlmKernel, path: Path) -> Files | None:
    """The contents of a directory below /sys/fs; None if there is no such directory."""
    gfs2: Files = {f"{kernel.name}:{name}": None for name, space in kernel.spaces.items() if space.gfs2}
    match path:
        case ():
            return {"ocfs2": None, "gfs2": None} if gfs2 else {"ocfs2": None}
        case ("ocfs2",):
            return {STACK[-1]: _line(kernel.stack)}
        case ("gfs2",) if gfs2:
            return gfs2
        case ("gfs2", name) if name in gfs2:
            slots = kernel.spaces[name.removeprefix(f"{kernel.name}:")].slots
            return {
                "status": _line(f"No Journal ID: {int(slots is not None and not slots.assigned)}"),
                "lock_module": None,
            }
        case ("gfs2", name, "lock_module") if name in gfs2:
            running = kernel.spaces[name.removeprefix(f"{kernel.name}:")].running
            return {"block": _line(int(not running)), "first": _line(0)}
    return None


def _configured(kernel: DlmKernel, path: Path) -> Files | None:
    """Return the contents of a configfs directory; None if there is no such directory."""
    if not path:
        return {kernel.cluster: None} if kernel.cluster else {}
    if path[0] != kernel.cluster:
        return None
    match path[1:]:
        case ():
            settings = {setting: _line(value) for setting, value in kernel.settings.items()}
            return settings | {"cluster_name": _line(kernel.name), "comms": None, "spaces": None}
        case ("comms",):
            return dict.fromkeys(kernel.comms)
        case ("comms", name) if name in kernel.comms:
            return _comm(kernel.comms[name])
        case ("spaces",):
            return dict.fromkeys(kernel.links)
        case ("spaces", space) if space in kernel.links:
            return {"nodes": None}
        case ("spaces", space, "nodes") if space in kernel.links:
            return dict.fromkeys(kernel.links[space])
        case ("spaces", space, "nodes", name) if name in kernel.links.get(space, {}):
            return _link(kernel.links[space][name], kernel.spaces.get(space))
    return None


def _line(value: object) -> bytes:
    return str(value).encode("utf-8", "surrogateescape") + b"\n"


def _comm(comm: Comm) -> Files:
    shown = {"nodeid": _line(comm.number), "local": _line(comm.local), "mark": _line(comm.mark)}
    return {**shown, "addr": b"", "addr_list": b"".join(map(_address, comm.addresses))}


def _address(sockaddr: bytes) -> bytes:
    family = struct.unpack_from("=H", sockaddr)[0]
    if family == AF_INET:
        return _line(f"AF_INET\t{IPv4Address(sockaddr[4:8])}")
    if family == AF_INET6:
        return _line(f"AF_INET6\t{IPv6Address(sockaddr[8:24]).exploded}")
    return b"<UNKNOWN>\n"


def _link(link: Link, space: Space | None) -> Files:
    newer = {"release_recover": _line(link.release_recover)} if space is not None and space.gfs2 else {}
    return {"nodeid": _line(link.number), "weight": _line(link.weight), **newer}


def _space(kernel: DlmKernel, space: Space) -> Files:
    numbers = [member.number for member in space.members]
    lowest = bool(numbers) and numbers[0] == kernel.number
    status = (DONE_BY_ALL if lowest else DONE) if space.running else 0
    if space.slots and space.slots.status is not None:
        status = space.slots.status
    return {
        "control": b"",
        "event_done": b"",
        "id": _line(space.id),
        "nodir": _line(space.nodir),
        "recover_status": _line(f"{status:x}"),
        "recover_nodeid": _line((numbers[-1] if lowest else numbers[0]) if numbers else 0),
    }


def read(kernel: DlmKernel, path: Path) -> bytes:
    """Return the content of an attribute.

    Raises:
        OSError: ENOENT, ENOTDIR, EISDIR; EACCES for a write-only attribute.
    """
    content = _attribute(kernel, path)
    if path[-1] in WRITE_ONLY:
        raise refuse(errno.EACCES)
    return content


def _attribute(kernel: DlmKernel, path: Path) -> bytes:
    beside = directory(kernel, path[:-1]) if path else {}
    if path and path[-1] not in beside:
        raise refuse(errno.ENOENT)
    content = beside[path[-1]] if path else None
    if content is None:
        raise refuse(errno.EISDIR)
    return content


def mkdir(kernel: DlmKernel, path: Path) -> DlmKernel:
    """Return the state after a mkdir.

    Raises:
        OSError: EEXIST, ENOENT, ENOTDIR; EPERM where no directory may be created.
        UnsafeCall: see model.py.
    """
    if not path or path[-1] in directory(kernel, path[:-1]):
        raise refuse(errno.EEXIST)
    match path[len(CLUSTERS) :] if path[: len(CLUSTERS)] == CLUSTERS else ():
        case (name,):
            return kernel.make_cluster(name)
        case (_, "comms", name):
            return kernel.make_comm(name)
        case (_, "spaces", space):
            return kernel.make_links(space)
        case (_, "spaces", space, "nodes", name):
            return kernel.make_link(space, name)
    raise refuse(errno.EPERM)


def rmdir(kernel: DlmKernel, path: Path) -> DlmKernel:
    """Return the state after an rmdir.

    Raises:
        OSError: ENOENT, ENOTDIR, ENOTEMPTY; EPERM for a directory that may not be removed.
        UnsafeCall: see model.py.
    """
    directory(kernel, path)
    match path[len(CLUSTERS) :] if path[: len(CLUSTERS)] == CLUSTERS else ():
        case (_,):
            return kernel.remove_cluster()
        case (_, "comms", name):
            return kernel.remove_comm(name)
        case (_, "spaces", space):
            return kernel.remove_links(space)
        case (_, "spaces", space, "nodes", name):
            return kernel.remove_link(space, name)
    raise refuse(errno.EPERM)


def write(kernel: DlmKernel, path: Path, value: bytes) -> DlmKernel:
    """Return the state after writing an attribute.

    Raises:
        OSError: ENOENT, ENOTDIR, EISDIR; EACCES for a read-only attribute; or the attribute's own errors.
        UnsafeCall: see model.py.
    """
    _attribute(kernel, path)
    if path[-1] in READ_ONLY:
        raise refuse(errno.EACCES)
    if path == STACK:
        return _write_stack(kernel, value)
    if path[: len(LOCKSPACES)] == LOCKSPACES:
        return _write_space(kernel, path[-2], path[-1], value) if value else kernel
    if not value:
        raise refuse(errno.EFAULT)
    match path[len(CLUSTERS) :]:
        case (_, "cluster_name"):
            name = value.partition(b"\0")[0][:NAME_BYTES].decode("utf-8", "surrogateescape")
            return replace(kernel, name=name)
        case (_, setting):
            return kernel.set_setting(setting, integer(value, UNSIGNED))
        case (_, "comms", name, attribute):
            return _write_comm(kernel, name, attribute, value)
        case (_, "spaces", space, "nodes", name, attribute):
            setters = {
                "nodeid": kernel.set_link,
                "weight": kernel.set_weight,
                "release_recover": kernel.set_release_recover,
            }
            return setters[attribute](space, name, integer(value, INT))
    raise refuse(errno.EPERM)


def _write_stack(kernel: DlmKernel, value: bytes) -> DlmKernel:
    label = value.partition(b"\n")[0].decode("utf-8", "surrogateescape")
    if value and len(value.partition(b"\n")[0]) != LABEL_BYTES:
        raise refuse(errno.EINVAL)
    if value and label != kernel.stack and any(space.stack for space in kernel.spaces.values()):
        raise refuse(errno.EBUSY)
    return replace(kernel, stack=label) if value else kernel


def _write_space(kernel: DlmKernel, name: str, attribute: str, value: bytes) -> DlmKernel:
    wanted = integer(value, UNSIGNED if attribute == "id" else INT)
    match attribute, wanted:
        case "id", _:
            return kernel.set_id(name, wanted)
        case "nodir", _:
            return kernel.set_nodir(name, wanted)
        case "event_done", _:
            return kernel.answer(name, wanted)
        case _, 0:
            return kernel.stop(name)
        case _, 1:
            return kernel.start(name)
    raise refuse(errno.EINVAL)


def _write_comm(kernel: DlmKernel, name: str, attribute: str, value: bytes) -> DlmKernel:
    match attribute:
        case "addr":
            if len(value) != SOCKADDR_BYTES:
                raise refuse(errno.EINVAL)
            return kernel.add_address(name, value)
        case "mark":
            return kernel.set_mark(name, integer(value, UNSIGNED))
        case "local":
            return kernel.set_local(name, integer(value, INT))
    return kernel.set_comm(name, integer(value, INT))


def integer(text: bytes, allowed: range) -> int:
    """Parse a number as the kernel does here: decimal, hexadecimal or octal, with an optional trailing newline."""
    found = re.fullmatch(rb"([+-]?)(?:0[xX]([0-9a-fA-F]+)|(0[0-7]*)|([1-9][0-9]*))\n?", text.partition(b"\0")[0])
    if found is None or (found[1] == b"-" and allowed.start == 0):
        raise refuse(errno.EINVAL)
    size = int(found[2], 16) if found[2] else int(found[3], 8) if found[3] else int(found[4])
    number = -size if found[1] == b"-" else size
    if number not in allowed:
        raise refuse(errno.ERANGE)
    return number
