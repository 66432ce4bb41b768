"""Holders: the kernel's count of them, and what a restarted daemon knows of them."""

import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from errno import EBUSY, ENOENT
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from libo2cb.errors import BadSem
from libo2cb.kernel.disks.superblock import read_superblock
from libo2cb.kernel.tasks.processes import Process
from libo2cb.sandbox import power
from libo2cb.sandbox.kernel.home import boot, clear
from libo2cb.sandbox.kernel.refs import FILE, LOCK, SandboxRefs
from ocfs2_controld.core import actions as do
from ocfs2_controld.core import events as ev
from ocfs2_controld.core.filesystem import ServiceKind, Usage
from ocfs2_controld.drivers.links import holders
from ocfs2_controld.drivers.links.process_watch import running_tools
from protocol.frozen import EMPTY
from tests.cluster.manual import F, ManualCluster
from tests.support.waiting import until

MINE, YOURS = "a region of my own", "another's backup"
VOLUME = Path(power.__file__).with_name("volume.img")


def hold(cluster: ManualCluster, *names: str) -> None:
    """Hold F by these services, from MOUNT to MRESULT."""
    for name in names:
        caller = cluster.call("ocfs2_hb_ctl")
        caller.mount(name)
        cluster.settle()
        assert caller.result(0, name) == [(0, "OK")]
        caller.close()


def kept(cluster: ManualCluster) -> list[int]:
    """The counts that were written to the kernel, in order."""
    return [a.count for a in cluster.done if isinstance(a, do.KeepRefs)]


def restarted(cluster: ManualCluster) -> ManualCluster:
    """Kill the daemon of n1, and start another."""
    cluster.kill_ocfs2(1)
    cluster.settle()
    cluster.start_ocfs2(1)
    cluster.settle()
    return cluster


# the kernel's count


def test_only_manual_holders_are_counted_and_before_the_reply() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2", "fsck.ocfs2")
    assert kept(cluster) == []
    hold(cluster, MINE, YOURS)
    assert kept(cluster) == [1, 2]
    messages = [
        a if isinstance(a, do.KeepRefs) else a.code for a in cluster.done if isinstance(a, do.KeepRefs | do.Answer)
    ]
    assert messages == [114, do.KeepRefs(F, 1), 0, 114, do.KeepRefs(F, 2), 0]
    caller = cluster.call()
    assert caller.unmount(MINE) == [(0, "OK")]
    last = [a for a in cluster.done if isinstance(a, do.KeepRefs | do.Answer)][-2:]
    assert last == [do.KeepRefs(F, 1), do.Answer(caller.connection, 0, "OK")]
    assert cluster.call().unmount(YOURS) == [(0, "OK")]
    assert kept(cluster) == [1, 2, 1, 0]


def test_manual_region_outlives_the_daemon_and_is_released_by_any_name() -> None:
    """The kernel keeps only a count, so the daemon cannot know which names it stands for, and does not need to."""
    cluster = ManualCluster()
    cluster.used(MINE, YOURS)
    restarted(cluster)
    assert cluster.usage() is Usage.USED
    assert cluster.here.kernel.links == {(F, "n1")}
    names = [f"{holders.UNNAMED} #{n}" for n in (1, 2)]
    assert sorted(cluster.services) == names
    assert cluster.call("fsck.ocfs2").unmount("fsck.ocfs2")[0][0] == ENOENT, "a tool is not a manual holder"
    assert cluster.call().unmount()[0][0] == ENOENT, "nor is a mount"
    assert cluster.call().unmount(MINE) == [(0, "OK")]
    assert list(cluster.services) == names[1:]
    restarted(cluster)
    assert sorted(cluster.services) == names[:1]
    assert cluster.call().unmount(YOURS) == [(0, "OK")]
    cluster.settle()
    assert cluster.left
    assert cluster.here.refs == {F: 0}


def test_known_name_releases_itself_and_no_unnamed_holder() -> None:
    cluster = ManualCluster()
    cluster.used(MINE)
    restarted(cluster)
    hold(cluster, YOURS)
    assert kept(cluster) == [2], "the old holder should still be counted"
    assert cluster.call().unmount(YOURS) == [(0, "OK")]
    assert [s.named for s in cluster.services.values()] == [False]
    assert cluster.call().unmount(YOURS) == [(0, "OK")], "a second UNMOUNT should release the unnamed holder"
    cluster.settle()
    assert cluster.left


def test_region_without_references_is_left_at_a_restart() -> None:
    cluster = ManualCluster()
    cluster.used("ocfs2")
    cluster.here.mounts.clear()
    restarted(cluster)
    assert cluster.left
    assert kept(cluster) == []


def test_a_power_off_forgets_the_counts() -> None:
    cluster = ManualCluster(2)
    cluster.used(MINE)
    assert cluster.here.refs == {F: 1}
    cluster.power_off(1)
    cluster.power_on(1)
    cluster.settle()
    assert F not in cluster.state.locals


# tools at a restart


def test_running_tool_found_at_restart_holds_until_it_exits() -> None:
    cluster = ManualCluster()
    cluster.used("fsck.ocfs2")
    cluster.here.tools[F] = (ev.Tool("fsck.ocfs2", 4711, 12.0),)
    restarted(cluster)
    assert cluster.usage() is Usage.USED
    assert cluster.services["fsck.ocfs2"].kind is ServiceKind.TOOL
    assert do.WatchProcess(4711, 12.0) in cluster.done
    code, text = cluster.call("fsck.ocfs2").mount("fsck.ocfs2")[0]
    assert (code, "pid 4711" in text) == (EBUSY, True)
    cluster.ocfs2(1, ev.ProcessEnded(4711, 12.0))
    cluster.settle()
    assert cluster.left


@contextmanager
def program(name: str, directory: Path, volume: Path) -> Iterator[Process]:
    """A program of this name that has a volume open."""
    copy = directory / name
    shutil.copy("/bin/sleep", copy)
    with volume.open("rb") as opened, subprocess.Popen((copy, "600"), stdin=opened) as child:
        try:
            process = Process.of(child.pid)
            assert process is not None
            until(f"{name} runs", lambda: Path(f"/proc/{child.pid}/comm").read_text().strip() == name)
            yield process
        finally:
            child.kill()


def test_tools_are_found_by_their_open_files(tmp_path: Path) -> None:
    uuid = read_superblock(str(VOLUME)).uuid
    with program("fsck.ocfs2", tmp_path, VOLUME) as fsck, program("vi", tmp_path, VOLUME):
        found = {fs: [t for t in tools if t.pid == fsck.pid] for fs, tools in running_tools([uuid]).items()}
        assert found == {uuid: [ev.Tool("fsck.ocfs2", fsck.pid, float(fsck.started))]}
        assert running_tools(["0" * 32]) == EMPTY
    assert not any(t.pid == fsck.pid for t in running_tools([uuid]).get(uuid, ()))


# the sandbox's counts


@pytest.fixture
def home(tmp_path: Path) -> Path:
    (tmp_path / "log").mkdir()
    boot(tmp_path)
    return tmp_path


def test_counts_are_kept_by_region_in_either_case(home: Path) -> None:
    refs = SandboxRefs(home)
    assert refs.count("ab" * 16) == 0
    refs.keep("ab" * 16, 2)
    refs.keep("CD" * 16, 1)
    refs.keep("cd" * 16, 0)
    assert (SandboxRefs(home).count("AB" * 16), SandboxRefs(home).count("CD" * 16)) == (2, 0)


def test_counts_end_with_the_nodes_boot(home: Path) -> None:
    SandboxRefs(home).keep("A", 2)
    clear(home)
    boot(home)
    assert SandboxRefs(home).count("A") == 0
    SandboxRefs(home).keep("B", 1)
    assert (SandboxRefs(home).count("A"), SandboxRefs(home).count("B")) == (0, 1)


@given(st.recursive(st.none() | st.integers() | st.text(), lambda x: st.lists(x) | st.dictionaries(st.text(), x)))
def test_damaged_count_file_is_reported(tmp_path_factory: pytest.TempPathFactory, what: object) -> None:
    home = tmp_path_factory.mktemp("home")
    (home / "log").mkdir()
    boot(home)
    (home / "kernel" / FILE).write_text(json.dumps(what))
    with pytest.raises(BadSem, match="cannot be read"):
        SandboxRefs(home).count("A")


def test_counts_that_cannot_be_written_are_an_error(home: Path) -> None:
    (home / "kernel" / LOCK).mkdir()
    with pytest.raises(BadSem, match="cannot be changed"):
        SandboxRefs(home).keep("A", 1)
