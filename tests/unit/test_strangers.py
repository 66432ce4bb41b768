"""No reader of /proc is stopped by other people's processes: by their names, their hangs or their number.

Each story runs in namespaces of its own for processes and mounts, so that other tests do not meet its strangers.
"""

import io
import json
import os
import random
import signal
import socket
import subprocess
import sys
from contextlib import redirect_stdout
from pathlib import Path
from uuid import uuid4

import pytest

from libo2cb.ctl.check import corosync, direct_writes, peers, stacks
from libo2cb.ctl.check.output import print_lines
from libo2cb.ctl.status import directories
from libo2cb.engine.port import ConfiguredNode
from libo2cb.fence import sbd, shared_disk
from libo2cb.kernel import unmounts
from libo2cb.kernel.disks import disk_users
from libo2cb.kernel.mounts import KernelMounts
from libo2cb.kernel.tasks import procfs
from libo2cb.kernel.tasks.keepers import keepers
from libo2cb.kernel.tasks.mount_users import MountUsers
from libo2cb.kernel.tasks.open_files import writers
from libo2cb.kernel.tasks.processes import Process, holder_of, program_name
from libo2cb.volumes import shutdown, table
from ocfs2_controld.drivers.links.process_watch import running_tools
from ocfs2_controld.plugins.mount_guard import kernel as mount_guard
from ocfs2_controld.plugins.plocks import procfs as plocks
from ocfs2_controld.plugins.plocks.questions import ListLocks
from ocfs2_controld.plugins.stuck import kernel as stuck
from tests.real.vm.lab.machine import SOURCE
from tests.support.dead_share import Share, mount
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="needs root, for namespaces")]
PIECES = (
    *(b" ", b"\t", b"\n", b"\r", b"\x0b", b"\x1c", b"\x1b[2J", b"\\", b"\\040", b"#", b",", b"(", b") Z ", b" - "),
    *(b"\xff", b"\xd0", b"\xed\xa0\x80", "Я".encode(), "备".encode(), "\u2028".encode(), "\u00a0".encode()),
    *(b"ocfs2", b" (deleted)", b"\nState:\tD", b"\rState: T", b"%s", b"{}", b"a"),
)
HANGS_IN_MMAP = """
import ctypes, mmap, os, sys
file = os.open("nas/index (deleted)", os.O_RDWR)
window = mmap.mmap(file, 0)
window[0] = 1
print(flush=True)
sys.stdin.read()
start = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(window)))
MAP_FIXED = 0x10  # the old mapping is written back first, under the lock of the process's memory
ctypes.CDLL(None).mmap(start, ctypes.c_size_t(4096), 3, mmap.MAP_SHARED | MAP_FIXED, file, ctypes.c_long(0))
"""


def play(story, directory, *arguments):
    """Run a function of this module as the first process of new namespaces, in an empty tmpfs."""
    namespaces = ("unshare", "--mount", "--pid", "--mount-proc", "--kill-child")
    code = f"import {__name__} as test; test.enter({str(directory)!r}); test.{story.__name__}(*{arguments!r})"
    subprocess.run((*namespaces, sys.executable, "-c", code), cwd=SOURCE, check=True, timeout=120)


def enter(directory):
    mount("none", directory, "tmpfs")
    os.chdir(directory)


def read_everything(strangers):
    """Call each reader of /proc that has no other result to check."""
    unmounts.SAMPLE_SECONDS = 0
    assert unmounts.advancing_unmounts() == []
    assert list(stacks._dlm_controld()) == []
    assert not running_tools(["0" * 32])
    assert (sbd.watchers(), sbd.watchdog_holders()) == ([], {})
    assert list(mount_guard._mount_commands()) == []
    assert mount_guard.new_mounts({}, ()) == []
    assert not stuck._has_recovery_thread(procfs.PROC)
    assert not stuck._may_wait_for_discard(procfs.PROC) or not (procfs.PROC / "self/stack").exists()
    assert list(disk_users._writers(["/dev/sdz"])) == []
    assert shared_disk._cluster_mount("/srv/vm/image") == ""
    assert KernelMounts().mounts() == []
    assert str(Path.cwd()) in table.mounted()
    assert not directories._is_read_only_for(os.getpid(), Path.cwd())
    assert plocks.list_locks(ListLocks(frozenset(), frozenset(strangers)), {}) == {}
    assert plocks.have_a_signal(strangers) == set()
    assert all(keeper.what for keeper in keepers(lambda _: True))
    with socket.socket(socket.AF_UNIX) as silent:
        silent.bind(name := f"\0test-{uuid4()}")
        assert holder_of(f"@{name[1:]}") == Process.current()
    corosync.PID_FILE = Path("corosync.pid")
    for pid in strangers:
        corosync.PID_FILE.write_text(str(pid))
        assert corosync._process() == (corosync.CONF, 0)


def port_holders(listener):
    """The findings of the check on a port that is taken, after it has printed them in both of its forms."""
    lines = list(peers._port_listeners(ConfiguredNode(1, "n1", "127.0.0.1"), listener.getsockname()[1]))
    print_lines(iter(lines), as_json=False)
    with redirect_stdout(io.StringIO()) as printed:
        print_lines(iter(lines), as_json=True)
    assert len(json.loads(printed.getvalue().encode())["lines"]) == len(lines)
    return lines


def start_named(name, listener):
    """A process with this name, in a filesystem with that source and mount point, which writes to such a file."""
    mount(name, name, "tmpfs")
    program = os.path.abspath(name + b"/" + name)  # noqa: PTH100
    os.symlink("/bin/sleep", program)  # noqa: PTH211
    with open(name + b"/." + name, "wb") as file, socket.socket(socket.AF_UNIX) as bound:  # noqa: PTH123
        bound.bind(b"\0%d" % random.getrandbits(32) + name)
        kept = (bound.fileno(), listener.fileno())
        return subprocess.Popen((program, "1h"), cwd=name, stdout=file, pass_fds=kept)


def odd_names(seed):
    dice = random.Random(seed)  # noqa: S311
    names = {b"x" + piece for piece in PIECES} | {"Резервная-копия.sh".encode()}
    names |= {b"".join(dice.choices(PIECES, k=dice.randint(1, 8))) for _ in range(30)}
    names |= {bytes(dice.choices([*range(1, 47), *range(48, 256)], k=20)) for _ in range(30)}
    listener = socket.create_server(("127.0.0.1", 0))
    strangers = {start_named(name, listener).pid: name for name in names}
    mount("", "without a source", "tmpfs")
    read_everything(strangers)

    written = {writer.pid: writer.files for writer in writers("tmpfs")}
    points = {each.mount_point: each.source for each in KernelMounts(("tmpfs",)).mounts()}
    devices = {Path(os.fsdecode(name)).stat().st_dev for name in names}
    assert MountUsers().of(devices).keys() == strangers.keys()
    for pid, name in strangers.items():
        text = os.fsdecode(name)
        assert Process.named(pid)[0] == Process.of(pid) is not None
        assert program_name(pid).rstrip("\n") == (os.fsdecode(name[:15].rstrip(b"\n")) or "unknown")
        assert written[pid] == (f"{Path.cwd()}/{text}/.{text}",)
        assert points[f"{Path.cwd()}/{text}"] == text
    assert len(port_holders(listener)) == len(strangers) + 1
    direct_writes.writers = lambda *_: writers("tmpfs")
    (note, *_) = notes = list(direct_writes.check_writers(table.fstab.parse("/dev/sdb /srv/vm ocfs2 rw")))
    assert "pid" in note.what
    print_lines(iter(notes), as_json=False)
    print_lines(iter(notes), as_json=True)
    shutdown.list_users(devices)
    assert shutdown.end_users(devices)
    assert MountUsers().of(devices) == {}


def test_no_name_stops_a_reader(tmp_path):
    play(odd_names, tmp_path, random.getrandbits(32))


def deep_directory():
    mount("none", "vm", "tmpfs")
    script = (
        "import os\nfor _ in range(30): os.mkdir('d' * 200); os.chdir('d' * 200)\nos.execlp('sleep', 'sleep', '1h')"
    )
    user = subprocess.Popen((sys.executable, "-c", script), cwd="vm")
    until("it sleeps", lambda: program_name(user.pid) == "sleep")
    assert MountUsers().of({Path("vm").stat().st_dev}) == {user.pid: f"uses {procfs.TOO_LONG}"}


def test_a_path_that_is_too_long_for_procfs_hides_no_user(tmp_path):
    play(deep_directory, tmp_path)


def has_locked_its_memory(pid):
    read = ("timeout", "-s", "KILL", "0.5", "cat", f"/proc/{pid}/cmdline")
    return subprocess.call(read, stdout=subprocess.DEVNULL) != 0


def dead_share(is_detached):
    mount("none", "vm", "tmpfs")
    share = Share(Path("nas"))
    listener = socket.create_server(("127.0.0.1", 0))
    Path("document-indexer").symlink_to(sys.executable)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "pass_fds": (listener.fileno(),)}
    indexer = subprocess.Popen(("./document-indexer", "-c", HANGS_IN_MMAP), **pipes)
    assert indexer.stdout.readline()
    job = subprocess.Popen(("sleep", "1h"), cwd="vm")
    share.die()
    indexer.stdin.close()
    until("it hangs", lambda: has_locked_its_memory(indexer.pid))
    if is_detached:
        subprocess.run(("umount", "--lazy", "--no-canonicalize", Path.cwd() / "nas"), check=True)

    read_everything([indexer.pid])
    assert any("document-indexe " in line.what for line in port_holders(listener))
    assert indexer.pid in [writer.pid for writer in writers("fuse")] or is_detached
    if is_detached:
        assert shutdown.end_users({Path("vm").stat().st_dev}, 0)
        assert job.wait() == -signal.SIGTERM


@pytest.mark.skipif(not Path("/dev/fuse").exists(), reason="this kernel has no FUSE")
@pytest.mark.parametrize("is_detached", [False, True], ids=["mounted", "detached"])
def test_no_reader_waits_for_a_process_that_hangs_on_a_dead_share(tmp_path, is_detached):
    play(dead_share, tmp_path, is_detached)


def many_processes():
    mount("none", "vm", "tmpfs")
    with Path("vm/log").open("w") as log:
        jobs = {subprocess.Popen(("sleep", "1h"), stdout=log).pid for _ in range(20)}
        script = "unshare --mount sh -c 'for i in 1 2 3 4; do sleep 1h & done; touch ready; wait'"
        subprocess.Popen(("sh", "-c", script), stdout=log)
    until("the container runs", Path("ready").exists)
    opened = []
    sys.addaudithook(lambda event, details: opened.append(str(details[0])) if event == "open" else None)
    for search in (lambda: MountUsers().of({Path("vm").stat().st_dev}), lambda: [w.pid for w in writers("tmpfs")]):
        opened.clear()
        assert jobs < set(search())
        assert len([path for path in opened if path.endswith("/mountinfo")]) == 2


def test_a_search_reads_each_mount_table_once(tmp_path):
    play(many_processes, tmp_path)
