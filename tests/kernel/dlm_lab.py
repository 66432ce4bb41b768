"""The fixture of the fs/dlm suite: a kernel without nodes, and programs that create lockspaces in it.

On this machine that is the sandbox. In a dedicated guest (tests/real/vm/test_dlm.py) it is the real fs/dlm, where a
failing test can leave unkillable processes.
"""

import errno
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, Protocol

from libo2cb.errors import KernelRefusal
from libo2cb.kernel.dlm.calls import DlmFs
from libo2cb.kernel.dlm.lockspaces import DlmLockspaces
from libo2cb.kernel.dlm.nodes import DlmNodes
from libo2cb.kernel.dlm.port import Lockspace, Running, Waits
from libo2cb.kernel.dlm.real import RealDlm
from libo2cb.sandbox.kernel.dlm import programs
from libo2cb.sandbox.kernel.dlm.fs import SandboxDlm
from libo2cb.sandbox.kernel.tree import boot
from tests.kernel import dlm_program
from tests.support.waiting import NotWithinError, until

PATIENCE = 60.0
PORT = 21064
CLUSTER = "kernel/config/dlm/cluster"
UUID = "94A94C12FF614DD894BF9D0CF62F3987"
MKFS = ("mkfs.ocfs2", "-F", "-q", "-b", "4096", "-C", "4096", "-N", "2", "-J", "size=4M")
DISK: Final = os.environ.get("OCFS2_LAB_DISK")
"""Set in the dedicated guest: a disk that the suite may format."""


class Programs(Protocol):
    """Creates and leaves lockspaces. All calls except `format`, `mounted` and `process` block in the kernel."""

    def join(self, name: str, *, new_only: bool = False) -> None:
        """Create a lockspace."""

    def format(self, label: str, cluster: str) -> None:
        """Create a volume. Its lockspace is named UUID."""

    def mount(self, label: str, cluster: str) -> None:
        """Mount the volume."""

    def mounted(self) -> bool:
        """Whether the volume is in the mount table."""

    def leave(self, name: str) -> None:
        """Leave a lockspace; for a volume, by umount(2)."""

    def process(self, name: str, label: str = "") -> subprocess.Popen[bytes]:
        """Start a process that creates a lockspace or, given a cluster stack, mounts the volume."""


class SandboxPrograms:
    """The programs of a sandbox node."""

    def __init__(self, home: Path) -> None:
        self._home = home

    def join(self, name: str, *, new_only: bool = False) -> None:
        programs.join(self._home, name, new_only=new_only)

    def format(self, label: str, cluster: str) -> None:
        """Do nothing: a simulated volume has no content."""

    def mount(self, label: str, cluster: str) -> None:
        programs.join(self._home, UUID, cluster, label)

    def mounted(self) -> bool:
        return False  # these programs do not update the mount table

    def leave(self, name: str) -> None:
        programs.leave(self._home, name)

    def process(self, name: str, label: str = "") -> subprocess.Popen[bytes]:
        call = f"join(Path({str(self._home)!r}), {name!r}, stack={label!r})"
        return _python(f"from pathlib import Path; from libo2cb.sandbox.kernel.dlm.programs import *; {call}")


class KernelPrograms:
    """The programs on a real kernel.

    Args:
        disk: a device that may be formatted.
        point: an empty directory.
    """

    def __init__(self, disk: str, point: Path) -> None:
        self._disk, self._point = disk, point

    def join(self, name: str, *, new_only: bool = False) -> None:
        dlm_program.make(name, new_only=new_only)

    def format(self, label: str, cluster: str) -> None:
        with Path(self._disk).open("r+b") as disk:
            disk.write(bytes(1 << 20))  # mkfs prompts if the old volume has another cluster stack
        which = (f"--cluster-stack={label}", f"--cluster-name={cluster}")
        subprocess.run((*MKFS, *which, "-U", UUID, self._disk), check=True, capture_output=True)

    def mount(self, label: str, cluster: str) -> None:
        del cluster  # it is on the disk
        dlm_program.mount(self._disk, self._point, f"cluster_stack={label}")

    def mounted(self) -> bool:
        return f" {self._point} " in Path("/proc/self/mounts").read_text()

    def leave(self, name: str) -> None:
        if name == UUID:
            subprocess.run(("umount", "-i", self._point), check=True)
        else:
            dlm_program.end(name)

    def process(self, name: str, label: str = "") -> subprocess.Popen[bytes]:
        if label:
            options = ("-i", "-t", "ocfs2", "-o", f"cluster_stack={label}")
            return subprocess.Popen(("mount", *options, self._disk, self._point))
        return _python(f"from tests.kernel.dlm_program import make; make({name!r})")


def _python(text: str) -> subprocess.Popen[bytes]:
    return subprocess.Popen((sys.executable, "-c", text))


class Program(threading.Thread):
    """A thread whose call blocks in the kernel."""

    def __init__(self, call: Callable[[], object]) -> None:
        super().__init__(daemon=True)
        self._call = call
        self.errno = 0
        self.start()

    def run(self) -> None:
        try:
            self._call()
        except OSError as refusal:
            self.errno = refusal.errno or errno.EIO

    def answer(self) -> str:
        """The call's result: "ok", or the errno's name. Fails if the call does not return."""
        self.join(PATIENCE)
        assert not self.is_alive(), "the call is still blocked in the kernel"
        return errno.errorcode[self.errno] if self.errno else "ok"

    def waits(self) -> bool:
        """Whether the call is still blocked after a moment."""
        self.join(0.3)
        return self.is_alive()


class DlmLab:
    """An empty fs/dlm."""

    def __init__(self, fs: DlmFs, of: Programs) -> None:
        self.fs = fs
        self.nodes = DlmNodes(fs)
        self.lockspaces = DlmLockspaces(fs)
        self.programs = of

    def join(self, name: str, *, new_only: bool = False) -> Program:
        """Start a program that creates a lockspace."""
        return Program(lambda: self.programs.join(name, new_only=new_only))

    def leave(self, name: str) -> Program:
        """Start a program that leaves a lockspace."""
        return Program(lambda: self.programs.leave(name))

    def up(self) -> None:
        """Configure a cluster with this node as node 1, and node 2."""
        self.nodes.set_up("demo", port=PORT)
        self.lockspaces.hold_monitor()
        self.nodes.add_node(2, ["127.0.0.2"])
        self.nodes.add_node(1, ["127.0.0.1"], local=True)

    def event(self, name: str, waits: Waits) -> Lockspace:
        """Wait until this event of the lockspace is pending, and return the lockspace."""
        return self.until(name, lambda space: space.waits is waits)

    def until(self, name: str, true: Callable[[Lockspace], bool]) -> Lockspace:
        """Wait until the lockspace satisfies the condition, and return it."""
        spaces = self.lockspaces.lockspaces
        try:
            return until(
                f"{name} is as expected",
                lambda: next((s for s in spaces() if s.name == name and true(s)), None),
                PATIENCE,
            )
        except NotWithinError as late:
            raise NotWithinError(f"{late}: {spaces()}") from late

    def let_in(self, name: str) -> None:
        """Accept a join as the daemon does."""
        self.event(name, Waits.JOIN)
        self.lockspaces.identify(name)
        self.lockspaces.link(name, 1)
        self.lockspaces.start(name)
        self.lockspaces.answer(name)

    def until_any(self) -> Lockspace:
        """Wait until any lockspace has a pending event, and return it."""
        return until(
            "an event arrives", lambda: next((s for s in self.lockspaces.lockspaces() if s.waits), None), PATIENCE
        )

    def joined(self, name: str = "F") -> None:
        """Join a lockspace as its only member, and wait until it runs."""
        program = self.join(name)
        self.let_in(name)
        assert program.answer() == "ok"
        self.until(name, lambda space: space.running is Running.RUNNING)

    def left(self, name: str = "F") -> None:
        """Leave a lockspace, and wait until that is done."""
        program = self.leave(name)
        self.event(name, Waits.LEAVE)
        self.let_go(name)
        assert program.answer() == "ok"

    def let_go(self, name: str) -> None:
        """Answer a leave as the daemon does."""
        self.lockspaces.stop(name)
        for number in self._links(name):
            self.lockspaces.unlink(name, number)
        self.lockspaces.answer(name)

    def _links(self, name: str) -> tuple[int, ...]:
        return next(space.links for space in self.lockspaces.lockspaces() if space.name == name)

    def sweep(self) -> None:
        """Clean up whatever a test has left."""
        self.lockspaces.hold_monitor()
        end = time.monotonic() + PATIENCE
        while (spaces := self.lockspaces.lockspaces()) and time.monotonic() < end:
            for space in spaces:
                with suppress(KernelRefusal):
                    if space.waits is Waits.JOIN and space.running is Running.STOPPED:
                        self.lockspaces.answer(space.name, errno.EINTR)
                    elif space.waits is Waits.JOIN:
                        self.lockspaces.answer(space.name)
                    elif space.waits is Waits.LEAVE or space.running is Running.GONE:
                        if space.running is not Running.GONE:
                            self.lockspaces.stop(space.name)
                        for number in space.links:
                            self.lockspaces.unlink(space.name, number)
                        self.lockspaces.answer(space.name)
                    elif space.running is not Running.ENDING:
                        self.leave(space.name)
            time.sleep(0.02)
        for node in self.nodes.nodes():
            self.nodes.remove_node(node.number)
        self.lockspaces.close_monitor()
        self.lockspaces.close()
        with suppress(FileNotFoundError):
            self.fs.rmdir(CLUSTER)


def _load() -> None:
    """Reload the module, which resets all its settings."""
    for command in (
        ("modprobe", "-r", "ocfs2_stack_user"),
        ("modprobe", "-r", "dlm"),
        ("modprobe", "ocfs2_stack_user"),
    ):
        subprocess.run(command, check=True)


@contextmanager
def dlm_lab(directory: Path, *, fresh: bool = False) -> Iterator[DlmLab]:
    """Provide a DlmLab, and clean up afterwards.

    Args:
        directory: an empty directory.
        fresh: require an unused fs/dlm. A sandbox always is; reloading the real module takes a second.
    """
    if DISK is None:
        boot(directory)
        lab = DlmLab(SandboxDlm(directory), SandboxPrograms(directory))
    else:
        if fresh:
            _load()
        lab = DlmLab(RealDlm(), KernelPrograms(DISK, directory))
    try:
        yield lab
    finally:
        lab.sweep()
