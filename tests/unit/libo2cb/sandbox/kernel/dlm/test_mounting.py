"""A volume's lockspace exists exactly while it is mounted, wherever mount or umount is killed."""

import errno
import os
import signal
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from libo2cb.kernel.disks.superblock import read_superblock
from libo2cb.kernel.dlm.lockspaces import DlmLockspaces
from libo2cb.kernel.dlm.node_tree import DlmTree
from libo2cb.kernel.dlm.port import Waits
from libo2cb.sandbox import homes
from libo2cb.sandbox.kernel.dlm import mounting
from libo2cb.sandbox.kernel.dlm.fs import SandboxDlm
from libo2cb.sandbox.kernel.dlm.home import DlmHome
from libo2cb.sandbox.kernel.home import boot
from libo2cb.sandbox.kernel.mounts import SandboxMounts
from protocol.identity import NodeIdentity
from tests.support.waiting import until

IMAGE = str(Path(homes.__file__).with_name("volume.img"))
VOLUME = read_superblock(IMAGE)
F = VOLUME.uuid


class Answerer:
    """Plays ocfs2_controld on node 1, in a lockspace with node 2."""

    def __init__(self, home: Path, spaces: DlmLockspaces) -> None:
        self.home, self.spaces = home, spaces
        self.events: list[Waits] = []

    def run(self, call: Callable[[], object]) -> int:
        """Make a call in a process of its own, and answer all events; its errno, or minus its signal."""
        if not (pid := os.fork()):
            code = 1
            try:
                call()
                code = 0
            except OSError as error:
                code = error.errno or 1
            finally:
                os._exit(code)
        ended = until(
            "the process answers or exits", lambda: self.answer() or os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG)
        )
        self.answer()
        return ended.si_status if ended.si_code == os.CLD_EXITED else -ended.si_status

    def answer(self) -> None:
        waits = next((space.waits for space in self.spaces.lockspaces()), None)
        if waits is None:
            return
        self.events.append(waits)
        if waits is Waits.JOIN:
            self.spaces.identify(F)
            for number in (1, 2):
                self.spaces.link(F, number)
            self.spaces.start(F)
        else:
            self.spaces.stop(F)
            for number in (1, 2):
                self.spaces.unlink(F, number)
        self.spaces.answer(F)

    def mount(self, point: str, slots: int = 2) -> int:
        return self.run(lambda: mounting.mount(self.home, IMAGE, point, replace(VOLUME, slots=slots)))

    def umount(self, point: str) -> int:
        return self.run(lambda: mounting.umount(self.home, point))

    def stands(self) -> bool:
        kernel = DlmHome(self.home)
        assert kernel.mounted(F) == (F in kernel.current().spaces)
        return kernel.mounted(F)


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Answerer]:
    boot(tmp_path)
    tree = DlmTree(SandboxDlm(tmp_path), 7777)
    tree.create_cluster("demo")
    for number in (1, 2):
        tree.add_node("demo", NodeIdentity(number, f"10.0.0.{number}", 7777, f"n{number}"), local=number == 1)
    with closing(DlmLockspaces(SandboxDlm(tmp_path))) as spaces:
        monitor = spaces.hold_monitor()
        yield Answerer(tmp_path, spaces)
        os.close(monitor)


def test_the_first_mount_joins_and_the_last_umount_leaves(node: Answerer) -> None:
    assert [node.mount("/a"), node.mount("/b"), node.umount("/a")] == [0, 0, 0]
    assert node.stands()
    assert node.umount("/b") == 0
    assert not node.stands()
    assert node.events == [Waits.JOIN, Waits.LEAVE]


def test_a_mount_without_a_slot_leaves_again(node: Answerer) -> None:
    assert node.mount("/a", slots=1) == errno.EINVAL
    assert not node.stands()


@pytest.mark.parametrize("call", ["enter", "leave"])
@pytest.mark.parametrize("done", [False, True])
def test_lockspace_matches_the_mount_table_after_a_kill(
    node: Answerer, monkeypatch: pytest.MonkeyPatch, call: str, done: bool
) -> None:
    real = getattr(SandboxMounts, call)

    def killed(*arguments: object, **more: object) -> None:
        if done:
            real(*arguments, **more)
        os.kill(os.getpid(), signal.SIGKILL)

    monkeypatch.setattr(SandboxMounts, call, killed)
    assert (node.mount("/a") or node.umount("/a")) == -signal.SIGKILL
    assert node.stands() == (done == (call == "enter"))
