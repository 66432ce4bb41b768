"""The running kernel's modules, and the disk heartbeat, which is either part of ocfs2_nodemanager or a module.

Stock kernels have the disk heartbeat built into ocfs2_nodemanager. Only kernels that were patched for several
heartbeat modes have a separate module, so no stock kernel can test that case.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.errors import ModuleNotLoaded
from libo2cb.programs import run_program

DISK_HEARTBEAT: Final = "ocfs2_disk_heartbeat"
MODPROBE_SECONDS: Final = 60.0


def listed(file: str, root: Path = Path("/")) -> set[str]:
    """The modules in one of the running kernel's lists, such as modules.dep; empty if it cannot be read."""
    with suppress(OSError):
        lines = (root / "lib/modules" / os.uname().release / file).read_text("ascii", "replace").splitlines()
        return {line.partition(".ko")[0].rpartition("/")[2].replace("-", "_") for line in lines}
    return set()


def disk_heartbeat(root: Path = Path("/")) -> tuple[str, ...]:
    """The module that the disk heartbeat needs beside ocfs2_nodemanager, if this kernel has one."""
    return (DISK_HEARTBEAT,) if DISK_HEARTBEAT in listed("modules.dep", root) else ()


def load_disk_heartbeat(root: Path = Path("/")) -> None:
    """Load the separate module, if there is one and it is not loaded yet.

    Raises:
        ModuleNotLoaded: modprobe has failed.
    """
    if (root / "sys/module" / DISK_HEARTBEAT).exists() or not disk_heartbeat(root):
        return
    command = ("modprobe", DISK_HEARTBEAT)
    try:
        done = run_program(command, MODPROBE_SECONDS)
        why = (done.stderr.strip() or f"modprobe exited with {done.code}") if done.code else ""
    except OSError as error:
        why = str(error)
    if why:
        raise ModuleNotLoaded(f"module {DISK_HEARTBEAT}", says="cannot be loaded", why=why, do=" ".join(command))
