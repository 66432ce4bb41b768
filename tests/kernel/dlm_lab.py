"""What the suite of fs/dlm runs on: a kernel without nodes, and programs that make lockspaces there.

On this machine that is the sandbox. In a guest that is there for it (tests/real/vm/test_dlm.py) it is the real fs/dlm,
which a failing test can leave with processes that nothing ends.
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

PATIENCE = 60.0
PORT = 21064
CLUSTER = "kernel/config/dlm/cluster"
UUID = "94A94C12FF614DD894BF9D0CF62F3987"
MKFS = ("mkfs.ocfs2", "-F", "-q", "-b", "4096", "-C", "4096", "-N", "2", "-J", "size=4M")
DISK: Final = os.environ.get("OCFS2_LAB_DISK")
"""Set in a guest that is there for this suite: a disk on which it may make volumes."""


class Programs(Protocol):
    """Who makes lockspaces and leaves them. Each call waits in the kernel, but `format`, `mounted` and `process`."""

    def join(self, name: str, *, new_only: bool = False) -> None:
        """Make a lockspace."""

    def format(self, label: str, cluster: str) -> None:
        """Make a volume. Its lockspace is called UUID."""

    def mount(self, label: str, cluster: str) -> None:
        """Mount it."""

    def mounted(self) -> bool:
        """Whether the mount table has it."""

    def leave(self, name: str) -> None:
        """Leave a lockspace; that of a volume by umount(2)."""

    def process(self, name: str, label: str = "") -> subprocess.Popen[bytes]:
        """A process of its own that makes a lockspace, or with a label mounts the volume."""


class SandboxPrograms:
    """Those of a sandbox node."""

    def __init__(self, home: Path) -> None:
        self._home = home

    def join(self, name: str, *, new_only: bool = False) -> None:
        programs.join(self._home, name, new_only=new_only)

    def format(self, label: str, cluster: str) -> None:
        """A volume without files is its label."""

    def mount(self, label: str, cluster: str) -> None:
        programs.join(self._home, UUID, cluster, label)

    def mounted(self) -> bool:
        return False  # these programs enter nothing there

    def leave(self, name: str) -> None:
        programs.leave(self._home, name)

    def process(self, name: str, label: str = "") -> subprocess.Popen[bytes]:
        call = f"join(Path({str(self._home)!r}), {name!r}, stack={label!r})"
        return _python(f"from pathlib import Path; from libo2cb.sandbox.kernel.dlm.programs import *; {call}")


class KernelPrograms:
    """Those of a real kernel.

    Args:
        disk: a device on which volumes may be made.
        point: an empty directory.
    """

    def __init__(self, disk: str, point: Path) -> None:
        self._disk, self._point = disk, point

    def join(self, name: str, *, new_only: bool = False) -> None:
        dlm_program.make(name, new_only=new_only)

    def format(self, label: str, cluster: str) -> None:
        with Path(self._disk).open("r+b") as disk:
            disk.write(bytes(1 << 20))  # mkfs asks about an old volume of another label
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
    """Something that waits in the kernel."""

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
        """What the call gave: "ok", or the errno's name. Fails where it does not return."""
        self.join(PATIENCE)
        assert not self.is_alive(), "the kernel does not let it go"
        return errno.errorcode[self.errno] if self.errno else "ok"

    def waits(self) -> bool:
        """Whether it is still in the kernel after a while."""
        self.join(0.3)
        return self.is_alive()


class DlmLab:
    """fs/dlm with nothing in it."""

    def __init__(self, fs: DlmFs, of: Programs) -> None:
        self.fs = fs
        self.nodes = DlmNodes(fs)
        self.lockspaces = DlmLockspaces(fs)
        self.programs = of

    def join(self, name: str, *, new_only: bool = False) -> Program:
        """A program makes a lockspace."""
        return Program(lambda: self.programs.join(name, new_only=new_only))

    def leave(self, name: str) -> Program:
        """It leaves it."""
        return Program(lambda: self.programs.leave(name))

    def up(self) -> None:
        """A cluster in which this is node 1, and node 2 is known."""
        self.nodes.set_up("demo", port=PORT)
        self.lockspaces.hold_monitor()
        self.nodes.add_node(2, ["127.0.0.2"])
        self.nodes.add_node(1, ["127.0.0.1"], local=True)

    def event(self, name: str, waits: Waits) -> Lockspace:
        """The lockspace, once this event of it waits."""
        return self.until(name, lambda space: space.waits is waits)

    def until(self, name: str, true: Callable[[Lockspace], bool]) -> Lockspace:
        """The lockspace, once something is true of it."""
        end = time.monotonic() + PATIENCE
        while time.monotonic() < end:
            for space in self.lockspaces.lockspaces():
                if space.name == name and true(space):
                    return space
            time.sleep(0.01)
        raise AssertionError(f"{name} never was like that: {self.lockspaces.lockspaces()}")

    def let_in(self, name: str) -> None:
        """As the daemon answers a join."""
        self.event(name, Waits.JOIN)
        self.lockspaces.identify(name)
        self.lockspaces.link(name, 1)
        self.lockspaces.start(name)
        self.lockspaces.answer(name)

    def until_any(self) -> Lockspace:
        """The lockspace of which an event waits, once one does."""
        end = time.monotonic() + PATIENCE
        while time.monotonic() < end:
            if waiting := [space for space in self.lockspaces.lockspaces() if space.waits]:
                return waiting[0]
            time.sleep(0.01)
        raise AssertionError("no event came")

    def joined(self, name: str = "F") -> None:
        """This node alone has joined a lockspace, and it runs."""
        program = self.join(name)
        self.let_in(name)
        assert program.answer() == "ok"
        self.until(name, lambda space: space.running is Running.RUNNING)

    def left(self, name: str = "F") -> None:
        """It has left it again."""
        program = self.leave(name)
        self.event(name, Waits.LEAVE)
        self.let_go(name)
        assert program.answer() == "ok"

    def let_go(self, name: str) -> None:
        """As the daemon answers a leave."""
        self.lockspaces.stop(name)
        for number in self._links(name):
            self.lockspaces.unlink(name, number)
        self.lockspaces.answer(name)

    def _links(self, name: str) -> tuple[int, ...]:
        return next(space.links for space in self.lockspaces.lockspaces() if space.name == name)

    def sweep(self) -> None:
        """End whatever a test has left."""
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
    """Load the module anew: what was ever written to it is forgotten."""
    for command in (
        ("modprobe", "-r", "ocfs2_stack_user"),
        ("modprobe", "-r", "dlm"),
        ("modprobe", "ocfs2_stack_user"),
    ):
        subprocess.run(command, check=True)


@contextmanager
def dlm_lab(directory: Path, *, fresh: bool = False) -> Iterator[DlmLab]:
    """A lab.

    Args:
        directory: an empty one.
        fresh: nobody has used this fs/dlm yet. A sandbox is always fresh; a module that has to be takes a second.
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
