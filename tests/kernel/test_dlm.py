"""The behaviour of fs/dlm: first the kernel's own rules, then the guards that our port adds."""

import asyncio
import errno
import os
import socket
import struct
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from unittest.mock import patch

import pytest

from libo2cb.errors import AlreadyThere, BadValue, KernelRefusal, NoRoom, NotThere, Pinned
from libo2cb.kernel.dlm import real
from libo2cb.kernel.dlm.calls import LOCKSPACES, Calls
from libo2cb.kernel.dlm.lockspaces import DlmLockspaces, lockspace_id
from libo2cb.kernel.dlm.port import DlmNode, Lockspace, Running, Transport, Waits
from libo2cb.kernel.tree import EntryType
from tests.kernel.conftest import answer, collected_if
from tests.kernel.dlm_lab import CLUSTER, DISK, UUID, DlmLab, Program
from tests.support.waiting import until

COMMS = f"{CLUSTER}/comms"
SPACES = f"{CLUSTER}/spaces"
F = "kernel/dlm/F"


def sockaddr(address: str, family: int = socket.AF_INET) -> bytes:
    if family == socket.AF_INET:
        return struct.pack("=HH4s", family, 0, socket.inet_aton(address)).ljust(128, b"\0")
    return struct.pack("=HHI16sI", family, 0, 0, socket.inet_pton(family, address), 0).ljust(128, b"\0")


def names(dlm: DlmLab, path: str, what: EntryType) -> set[str]:
    return {entry.name for entry in dlm.fs.listdir(path) if entry.what is what}


# The kernel's own rules: configfs.


def test_cluster_directory_has_the_default_groups_and_settings(fresh_dlm: DlmLab) -> None:
    dlm, fs = fresh_dlm, fresh_dlm.fs
    assert names(dlm, "kernel/config/dlm", EntryType.DIRECTORY) == set()
    fs.mkdir(CLUSTER)
    assert answer(fs.mkdir, CLUSTER) == "EEXIST"
    assert names(dlm, CLUSTER, EntryType.DIRECTORY) == {"comms", "spaces"}
    shown = {name: fs.read(f"{CLUSTER}/{name}") for name in names(dlm, CLUSTER, EntryType.ATTRIBUTE)}
    assert {k: v for k, v in shown.items() if k in {"cluster_name", "log_info", "protocol", "recover_callbacks"}} == {
        "cluster_name": b"\n",
        "log_info": b"1\n",
        "protocol": b"0\n",
        "recover_callbacks": b"0\n",
    }
    assert shown["tcp_port"] == b"21064\n"
    for path in (f"{CLUSTER}/foo", f"{COMMS}/1/foo", f"{SPACES}/F/foo", f"{SPACES}/F/nodes/1/foo"):
        parent = path.rpartition("/")[0]
        assert answer(fs.mkdir, path) == ("ENOENT" if parent != CLUSTER else "EPERM")
    assert answer(fs.rmdir, COMMS) == "EPERM"
    assert answer(fs.rmdir, SPACES) == "EPERM"
    assert answer(fs.rmdir, f"{CLUSTER}/protocol") == "ENOTDIR"
    assert answer(fs.rmdir, f"{COMMS}/1") == "ENOENT"


def test_nonempty_directory_cannot_be_removed(dlm: DlmLab) -> None:
    fs = dlm.fs
    for path in (CLUSTER, f"{SPACES}/F", f"{SPACES}/F/nodes/1"):
        fs.mkdir(path)
    assert answer(fs.mkdir, f"{SPACES}/F") == "EEXIST"
    assert answer(fs.mkdir, f"{SPACES}/F/nodes/1") == "EEXIST"
    assert answer(fs.mkdir, f"{SPACES}/F/nodes/1/foo") == "EPERM"
    assert answer(fs.rmdir, CLUSTER) == "ENOTEMPTY"
    assert answer(fs.rmdir, f"{SPACES}/F") == "ENOTEMPTY"
    assert answer(fs.rmdir, f"{SPACES}/F/nodes") == "EPERM"
    for path in (f"{SPACES}/F/nodes/1", f"{SPACES}/F"):
        assert answer(fs.rmdir, path) == "ok"


def test_settings_are_validated_and_read_back(dlm: DlmLab) -> None:
    dlm.fs.mkdir(CLUSTER)
    for setting, value, output in (
        ("protocol", b"2", "EINVAL"),
        ("protocol", b"1\n", "ok"),
        ("protocol", b"-1", "EINVAL"),
        ("protocol", b"", "EFAULT"),
        ("tcp_port", b"0", "EINVAL"),
        ("tcp_port", b"7777", "ok"),
        ("tcp_port", b"0x1e61", "ok"),
        ("tcp_port", b"077", "ok"),
        ("tcp_port", b"08", "EINVAL"),
        ("tcp_port", b"+7", "ok"),
        ("tcp_port", b"77 ", "EINVAL"),
        ("tcp_port", b"4294967296", "ERANGE"),
        ("recover_timer", b"0", "EINVAL"),
        ("toss_secs", b"0", "EINVAL"),
        ("buffer_size", b"4095", "EINVAL"),
        ("recover_callbacks", b"1", "ok"),
        ("log_info", b"0", "ok"),
        ("mark", b"7", "ok"),
        ("cluster_name", b"", "EFAULT"),
        ("nothing", b"1", "ENOENT"),
        ("comms", b"1", "EISDIR"),
    ):
        assert answer(dlm.fs.write, f"{CLUSTER}/{setting}", value) == output, (setting, value)
        if output == "ok":
            number = int(value, 8) if value == b"077" else int(value, 0)
            assert int(dlm.fs.read(f"{CLUSTER}/{setting}")) == number, (setting, value)


def test_the_cluster_name_is_kept_as_it_is_written_and_outlives_its_directory(dlm: DlmLab) -> None:
    fs = dlm.fs
    fs.mkdir(CLUSTER)
    fs.write(f"{CLUSTER}/cluster_name", b"demo\n")
    assert fs.read(f"{CLUSTER}/cluster_name") == b"demo\n\n"
    fs.write(f"{CLUSTER}/cluster_name", b"x" * 70)
    fs.write(f"{CLUSTER}/recover_callbacks", b"1")
    fs.rmdir(CLUSTER)
    fs.mkdir(CLUSTER)
    assert fs.read(f"{CLUSTER}/cluster_name") == b"x" * 63 + b"\n"
    assert fs.read(f"{CLUSTER}/recover_callbacks") == b"1\n"


def test_comms_entry_validates_its_attributes(dlm: DlmLab) -> None:
    fs = dlm.fs
    fs.mkdir(CLUSTER)
    fs.mkdir(f"{COMMS}/3")
    assert names(dlm, f"{COMMS}/3", EntryType.ATTRIBUTE) == {"nodeid", "local", "addr", "addr_list", "mark"}
    assert fs.read(f"{COMMS}/3/nodeid") == b"-1\n"
    assert answer(fs.write, f"{COMMS}/3/nodeid", b"x") == "EINVAL"
    assert answer(fs.write, f"{COMMS}/3/nodeid", b"2147483648") == "ERANGE"
    fs.write(f"{COMMS}/3/nodeid", b"3")
    assert answer(fs.write, f"{COMMS}/3/mark", b"1") == "ENOENT", "no address yet"
    assert answer(fs.write, f"{COMMS}/3/addr", sockaddr("10.0.0.3")[:16]) == "EINVAL"
    fs.write(f"{COMMS}/3/addr", sockaddr("10.0.0.3"))
    assert answer(fs.write, f"{COMMS}/3/addr", sockaddr("10.0.0.3")) == "EEXIST"
    fs.write(f"{COMMS}/3/addr", sockaddr("fd00::3", socket.AF_INET6))
    fs.write(f"{COMMS}/3/addr", sockaddr("10.0.1.3"))
    assert answer(fs.write, f"{COMMS}/3/addr", sockaddr("10.0.2.3")) == "ENOSPC"
    assert fs.read(f"{COMMS}/3/addr_list").split() == [
        *(b"AF_INET", b"10.0.0.3"),
        *(b"AF_INET6", b"fd00:0000:0000:0000:0000:0000:0000:0003"),
        *(b"AF_INET", b"10.0.1.3"),
    ]
    assert answer(fs.read, f"{COMMS}/3/addr") == "EACCES"
    assert answer(fs.write, f"{COMMS}/3/addr_list", b"x") == "EACCES"
    assert answer(fs.write, f"{COMMS}/3/mark", b"5") == "ok"
    fs.rmdir(f"{COMMS}/3")


def test_addresses_and_marks_belong_to_the_node_number(dlm: DlmLab) -> None:
    """They do not belong to the entry. So the number must be written first, and be unique."""
    fs = dlm.fs
    fs.mkdir(CLUSTER)
    fs.write(f"{CLUSTER}/mark", b"7")
    for name, number in (("3", b"3"), ("other", b"3"), ("4", b"4")):
        fs.mkdir(f"{COMMS}/{name}")
        fs.write(f"{COMMS}/{name}/nodeid", number)
    fs.write(f"{COMMS}/3/addr", sockaddr("10.0.0.3"))
    assert answer(fs.write, f"{COMMS}/other/addr", sockaddr("10.0.0.3")) == "EEXIST"
    assert answer(fs.write, f"{COMMS}/4/addr", sockaddr("10.0.0.3")) == "ok", (
        "the kernel accepts another node's address"
    )
    for address, output in (("10.0.1.3", "ok"), ("10.0.2.3", "ok"), ("10.0.3.3", "ENOSPC")):
        assert answer(fs.write, f"{COMMS}/other/addr", sockaddr(address)) == output
    fs.write(f"{COMMS}/other/mark", b"0")
    assert fs.read(f"{COMMS}/other/mark") == b"7\n", "the default is the cluster's mark"
    fs.rmdir(f"{COMMS}/3")
    assert answer(fs.write, f"{COMMS}/other/mark", b"1") == "ENOENT", (
        "removing an entry removes all addresses of its number"
    )
    fs.rmdir(f"{COMMS}/other")
    fs.rmdir(f"{COMMS}/4")
    fs.rmdir(CLUSTER)
    fs.mkdir(CLUSTER)
    assert fs.read(f"{CLUSTER}/mark") == b"0\n", "a new directory resets only this setting"


def test_member_entry_has_nodeid_and_weight(dlm: DlmLab) -> None:
    fs = dlm.fs
    for path in (CLUSTER, f"{SPACES}/F", f"{SPACES}/F/nodes/1"):
        fs.mkdir(path)
    link = f"{SPACES}/F/nodes/1"
    assert (fs.read(f"{link}/nodeid"), fs.read(f"{link}/weight")) == (b"-1\n", b"1\n")
    assert answer(fs.write, f"{link}/weight", b"x") == "EINVAL"
    assert answer(fs.write, f"{link}/nodeid", b"1") == "ok"
    fs.rmdir(link)
    fs.rmdir(f"{SPACES}/F")


# The kernel's own rules: lockspaces.


def test_join_fails_without_the_local_node(dlm: DlmLab) -> None:
    dlm.nodes.set_up("demo")
    assert dlm.join("F").answer() == "ENOTCONN"


def test_join_fails_after_the_monitor_was_closed(dlm: DlmLab) -> None:
    dlm.up()
    dlm.lockspaces.close_monitor()
    assert dlm.join("F").answer() == "EUNATCH"


def test_a_monitor_that_was_never_opened_counts_as_a_daemon(fresh_dlm: DlmLab) -> None:
    dlm = fresh_dlm
    dlm.nodes.set_up("demo")
    dlm.nodes.add_node(1, ["127.0.0.1"], local=True)
    program = dlm.join("F")
    assert dlm.event("F", Waits.JOIN).running is Running.STOPPED
    dlm.lockspaces.answer("F", errno.EPERM)
    assert program.answer() == "EPERM"


def test_lockspace_name_is_limited_to_64_bytes_and_can_be_exclusive(dlm: DlmLab) -> None:
    dlm.up()
    assert dlm.join("x" * 65).answer() == "EINVAL"
    dlm.joined("x" * 64)
    assert dlm.join("x" * 64, new_only=True).answer() == "EEXIST"
    dlm.left("x" * 64)


def test_lockspace_has_the_expected_sysfs_attributes(dlm: DlmLab) -> None:
    dlm.up()
    dlm.joined()
    fs = dlm.fs
    assert names(dlm, F, EntryType.ATTRIBUTE) == {
        *("control", "event_done", "id", "nodir", "recover_status", "recover_nodeid"),
    }
    assert fs.read(f"{F}/recover_status") == b"ff\n", "the lowest member"
    assert fs.read(f"{F}/recover_nodeid") == b"1\n"
    assert answer(fs.read, f"{F}/control") == "EACCES"
    assert answer(fs.read, f"{F}/event_done") == "EACCES"
    assert answer(fs.write, f"{F}/recover_status", b"1") == "EACCES"
    assert answer(fs.write, f"{F}/control", b"2") == "EINVAL"
    assert answer(fs.write, f"{F}/control", b"") == "ok"
    assert answer(fs.write, f"{F}/control", b"x") == "EINVAL"
    assert answer(fs.write, f"{F}/event_done", b"x") == "EINVAL"
    assert answer(fs.write, f"{F}/id", b"-1") == "EINVAL"
    assert fs.read(f"{F}/nodir") == b"0\n"
    assert answer(fs.mkdir, "kernel/dlm/G") == "EPERM"
    assert answer(fs.rmdir, F) == "EPERM"
    for path in ("control", "id"):
        assert answer(fs.write, f"kernel/dlm/G/{path}", b"1") == "ENOENT"
    dlm.left()


def test_transport_and_port_cannot_change_while_a_lockspace_exists(dlm: DlmLab) -> None:
    dlm.up()
    dlm.joined()
    assert answer(dlm.fs.write, f"{CLUSTER}/protocol", b"1") == "EBUSY"
    assert answer(dlm.fs.write, f"{CLUSTER}/tcp_port", b"7777") == "EBUSY"
    dlm.left()
    assert answer(dlm.fs.write, f"{CLUSTER}/tcp_port", b"7777") == "ok"


def test_a_refused_join_leaves_nothing(dlm: DlmLab) -> None:
    dlm.up()
    for code in (errno.EACCES, errno.EBUSY, errno.ENOTCONN, errno.EAGAIN, errno.ETIMEDOUT):
        program = dlm.join("F")
        dlm.event("F", Waits.JOIN)
        dlm.lockspaces.answer("F", code)
        assert program.answer() == errno.errorcode[code]
        assert dlm.lockspaces.lockspaces() == []
    dlm.joined()
    dlm.left()


def test_start_without_members_silently_does_nothing(dlm: DlmLab) -> None:
    dlm.up()
    program = dlm.join("F")
    dlm.event("F", Waits.JOIN)
    assert answer(dlm.fs.write, f"{F}/control", b"1") == "ok"
    dlm.fs.mkdir(f"{SPACES}/F")
    assert answer(dlm.fs.write, f"{F}/control", b"1") == "ok"
    assert program.waits()
    assert dlm.fs.read(f"{F}/recover_status") == b"0\n"
    dlm.lockspaces.answer("F", errno.EIO)
    assert names(dlm, SPACES, EntryType.DIRECTORY) == set(), "the answer should remove the empty directory"
    assert program.answer() == "EIO"


def test_accepted_join_blocks_until_the_start(dlm: DlmLab) -> None:
    dlm.up()
    program = dlm.join("F")
    dlm.event("F", Waits.JOIN)
    dlm.lockspaces.identify("F")
    dlm.lockspaces.link("F", 1)
    assert answer(dlm.fs.write, f"{F}/event_done", b"0") == "ok"
    assert program.waits()
    dlm.lockspaces.start("F")
    assert program.answer() == "ok"
    dlm.left()


def test_kernel_handles_one_join_or_leave_at_a_time(dlm: DlmLab) -> None:
    dlm.up()
    dlm.joined("F")
    first = dlm.join("G")
    dlm.event("G", Waits.JOIN)
    second, third = dlm.join("H"), dlm.leave("F")
    assert second.waits()
    assert third.is_alive()
    spaces = {space.name: space.waits for space in dlm.lockspaces.lockspaces()}
    assert spaces == {"F": None, "G": Waits.JOIN}
    dlm.lockspaces.answer("G", errno.EPERM)
    assert first.answer() == "EPERM"
    for _ in range(2):
        waiting = dlm.until_any()
        if waiting.waits is Waits.JOIN:
            dlm.lockspaces.answer(waiting.name, errno.EPERM)
        else:
            dlm.let_go(waiting.name)
    assert (second.answer(), third.answer()) == ("EPERM", "ok")


def test_two_programs_share_a_lockspace_and_the_last_one_ends_it(dlm: DlmLab) -> None:
    dlm.up()
    dlm.joined()
    assert dlm.join("F").answer() == "ok"
    assert dlm.leave("F").answer() == "ok"
    assert [(space.running, space.waits) for space in dlm.lockspaces.lockspaces()] == [(Running.RUNNING, None)]
    dlm.left()


def test_lockspace_survives_a_program_killed_during_its_join(dlm: DlmLab) -> None:
    dlm.up()
    program = dlm.programs.process("F")
    dlm.event("F", Waits.JOIN)
    program.kill()
    assert dlm.event("F", Waits.JOIN), "the join should stay pending until it is answered"
    dlm.let_in("F")
    program.wait()
    dlm.until("F", lambda space: space.running is Running.RUNNING)
    time.sleep(1)
    assert [(space.name, space.waits) for space in dlm.lockspaces.lockspaces()] == [("F", None)]


@pytest.mark.parametrize("label", ["pcmk", "cman"])
def test_volume_mounts_only_with_the_matching_cluster_stack_and_name(dlm: DlmLab, label: str) -> None:
    """Volumes of either cluster stack can be mounted, but only one stack at a time."""
    other = "cman" if label == "pcmk" else "pcmk"
    dlm.up()
    dlm.programs.format(label, "demo")

    def mount() -> Program:
        return Program(lambda: dlm.programs.mount(label, "demo"))

    dlm.nodes.set_stack(other)
    assert mount().answer() == "EBUSY"
    dlm.nodes.set_stack(label)
    assert dlm.nodes.stack() == label
    dlm.nodes.set_up("prod")
    assert mount().answer() == "EBADR"
    dlm.nodes.set_up("demo")
    program = mount()
    dlm.let_in(UUID)
    assert program.answer() == "ok"
    with pytest.raises(Pinned):
        dlm.nodes.set_stack(other)
    dlm.left(UUID)
    dlm.nodes.set_stack(other)


def test_mount_killed_during_its_join_either_leaves_or_completes(dlm: DlmLab) -> None:
    dlm.up()
    dlm.programs.format("pcmk", "demo")
    dlm.nodes.set_stack("pcmk")
    program = dlm.programs.process(UUID, "pcmk")
    dlm.event(UUID, Waits.JOIN)
    program.kill()
    dlm.let_in(UUID)
    # The kernel notices the signal only if it has to wait for one of its new threads.
    if dlm.until(UUID, lambda space: space.waits is Waits.LEAVE or dlm.programs.mounted()).waits:
        dlm.let_go(UUID)
    else:
        program.wait()
        dlm.left(UUID)
    program.wait()
    assert dlm.lockspaces.lockspaces() == []


def test_duplicate_answer_lets_the_next_leave_pass_without_the_daemon(dlm: DlmLab) -> None:
    dlm.up()
    dlm.joined()
    assert answer(dlm.fs.write, f"{F}/event_done", b"0") == "ok"
    assert dlm.leave("F").answer() == "ok"
    assert dlm.lockspaces.lockspaces() == [Lockspace("F", 0, (1,), Running.GONE, None)]
    dlm.lockspaces.unlink("F", 1)
    assert dlm.lockspaces.lockspaces() == []


def test_closing_the_monitor_stops_lockspaces_until_the_next_stop_and_start(dlm: DlmLab) -> None:
    dlm.up()
    dlm.joined()
    parked = os.dup(dlm.lockspaces.hold_monitor())
    os.close(dlm.lockspaces.hold_monitor())
    assert dlm.until("F", lambda _: True).running is Running.RUNNING, "a duplicate of the descriptor is still open"
    os.close(parked)
    assert dlm.until("F", lambda space: space.running is Running.STOPPED).links == (1,)
    leaving = DlmLab.leave
    dlm.lockspaces._monitor = None
    dlm.lockspaces.hold_monitor()
    dlm.lockspaces.stop("F")
    dlm.lockspaces.start("F")
    dlm.until("F", lambda space: space.running is Running.RUNNING)
    leaving(dlm, "F")
    dlm.event("F", Waits.LEAVE)
    dlm.let_go("F")


def test_leave_completes_without_a_daemon(dlm: DlmLab) -> None:
    dlm.up()
    dlm.joined()
    os.close(dlm.lockspaces.hold_monitor())
    dlm.lockspaces._monitor = None
    assert dlm.leave("F").answer() == "ok"
    assert [space.running for space in dlm.lockspaces.lockspaces()] == [Running.GONE]
    dlm.lockspaces.unlink("F", 1)


# The port.


@collected_if(DISK)  # the sandbox opens and reads an attribute in one step
def test_lockspace_that_ends_between_open_and_read_is_not_there(dlm: DlmLab) -> None:
    dlm.up()
    dlm.joined()
    opened = os.open(f"{real.SYS}/{F}/id", os.O_RDONLY)
    dlm.left()
    with patch("os.open", return_value=opened), pytest.raises(NotThere):
        Calls(dlm.fs).read(*LOCKSPACES, "F", "id")


def test_port_adds_and_removes_nodes(dlm: DlmLab) -> None:
    dlm.nodes.set_up("demo", Transport.TCP, 7777)
    dlm.nodes.set_up("demo")
    assert dlm.fs.read(f"{CLUSTER}/tcp_port") == b"7777\n"
    assert dlm.fs.read(f"{CLUSTER}/recover_callbacks") == b"1\n"
    dlm.nodes.add_node(2, ["127.0.0.2", "fd00::2"])
    dlm.nodes.add_node(1, ["127.0.0.1"], local=True)
    assert dlm.nodes.nodes() == [
        DlmNode(1, ("127.0.0.1",), local=True),
        DlmNode(2, ("127.0.0.2", "fd00::2"), local=False),
    ]
    for number, addresses, local in ((2, ["127.0.0.9"], False), (3, ["fd00::2"], False), (3, ["127.0.0.3"], True)):
        with pytest.raises(AlreadyThere):
            dlm.nodes.add_node(number, addresses, local=local)
    for number, addresses in ((0, ["127.0.0.9"]), (2**31, ["127.0.0.9"]), (4, []), (4, ["x"]), (4, ["127.0.0.9"] * 4)):
        with pytest.raises(BadValue):
            dlm.nodes.add_node(number, addresses)
    with pytest.raises(AlreadyThere):
        dlm.nodes.add_node(5, ["127.0.0.9", "127.0.0.9"])
    assert [node.number for node in dlm.nodes.nodes()] == [1, 2], "a failed call should leave nothing behind"
    dlm.nodes.remove_node(2)
    dlm.nodes.remove_node(2)
    assert [node.number for node in dlm.nodes.nodes()] == [1]


def test_half_created_node_is_recreated(dlm: DlmLab) -> None:
    dlm.nodes.set_up("demo")
    dlm.fs.mkdir(f"{COMMS}/2")
    assert [node.complete for node in dlm.nodes.nodes()] == [False]
    dlm.nodes.add_node(2, ["127.0.0.2"])
    dlm.nodes.add_node(1, ["127.0.0.1"])
    dlm.nodes.add_node(1, ["127.0.0.1"], local=True)
    assert [(node.complete, node.local) for node in dlm.nodes.nodes()] == [(True, True), (True, False)]


def test_another_clusters_directory_is_refused(dlm: DlmLab) -> None:
    dlm.fs.mkdir("kernel/config/dlm/other")
    with pytest.raises(NoRoom) as refusal:
        dlm.nodes.set_up("demo")
    assert "other also exists" in str(refusal.value)
    dlm.fs.rmdir("kernel/config/dlm/other")


def test_cluster_settings_cannot_change_while_a_lockspace_exists(dlm: DlmLab) -> None:
    dlm.up()
    dlm.joined()
    dlm.nodes.set_up("demo")
    for change in (
        lambda: dlm.nodes.set_up("prod"),
        lambda: dlm.nodes.set_up("demo", Transport.SCTP),
        lambda: dlm.nodes.set_up("demo", port=7777),
    ):
        with pytest.raises(Pinned) as refusal:
            change()
        assert "lockspace F was created when this was" in str(refusal.value)
    dlm.left()


def test_linked_node_cannot_be_removed(dlm: DlmLab) -> None:
    dlm.up()
    dlm.joined()
    dlm.lockspaces.link("F", 2)
    assert dlm.nodes.linked(2) == ["F"]
    with pytest.raises(Pinned) as refusal:
        dlm.nodes.remove_node(2)
    assert "it is still a member of lockspace F" in str(refusal.value)
    with pytest.raises(Pinned) as refusal:
        dlm.lockspaces.unlink("F", 2)
    assert "it is running; STOP it first" in str(refusal.value)
    dlm.lockspaces.stop("F")
    dlm.lockspaces.unlink("F", 2)
    dlm.nodes.remove_node(2)
    dlm.lockspaces.unlink("F", 1)
    with pytest.raises(Pinned) as refusal:
        dlm.nodes.remove_node(1)
    assert "the kernel would crash" in str(refusal.value)
    dlm.left()
    dlm.nodes.remove_node(1)
    assert dlm.nodes.nodes() == []


def test_port_links_and_unlinks_only_known_nodes(dlm: DlmLab) -> None:
    dlm.up()
    with pytest.raises(NotThere) as refusal:
        dlm.lockspaces.link("F", 3)
    assert "the kernel has no node 3" in str(refusal.value)
    dlm.fs.mkdir(f"{COMMS}/3")
    with pytest.raises(NotThere) as refusal:
        dlm.lockspaces.link("F", 3)
    assert "no complete node 3" in str(refusal.value)
    dlm.lockspaces.link("F", 2)
    with pytest.raises(AlreadyThere):
        dlm.lockspaces.link("F", 2)
    dlm.fs.mkdir(f"{SPACES}/F/nodes/1")
    dlm.lockspaces.link("F", 1)
    assert dlm.lockspaces.lockspaces() == [Lockspace("F", 0, (1, 2), Running.GONE, None)]
    for number in (1, 2):
        dlm.lockspaces.unlink("F", number)
    with pytest.raises(NotThere):
        dlm.lockspaces.unlink("F", 2)
    assert names(dlm, SPACES, EntryType.DIRECTORY) == set()


def test_a_start_that_would_start_nothing_is_refused(dlm: DlmLab) -> None:
    dlm.up()
    program = dlm.join("F")
    dlm.event("F", Waits.JOIN)

    def why() -> str:
        with pytest.raises(KernelRefusal) as refusal:
            dlm.lockspaces.start("F")
        return refusal.value.why

    assert why() == "this node has no member entry"
    dlm.lockspaces.link("F", 1)
    assert why() == "it has no id"
    dlm.fs.mkdir(f"{SPACES}/F/nodes/2")
    assert why() == "the member entry of node 2 is incomplete"
    dlm.fs.mkdir(f"{SPACES}/F/nodes/3")
    dlm.lockspaces.link("F", 2)
    assert why() == "node 3 has a member entry, but the kernel has no such node"
    for number in (2, 3):
        dlm.lockspaces.unlink("F", number)
    assert dlm.lockspaces.identify("F") == lockspace_id("F")
    dlm.lockspaces.start("F")
    assert why().endswith("not stopped")
    dlm.lockspaces.answer("F")
    assert program.answer() == "ok"
    dlm.left()


def test_two_lockspaces_do_not_share_an_id(dlm: DlmLab) -> None:
    dlm.up()
    first, second = "plumless", "buckeroo"  # they have the same CRC-32
    dlm.joined(first)
    program = dlm.join(second)
    dlm.event(second, Waits.JOIN)
    with pytest.raises(AlreadyThere):
        dlm.lockspaces.identify(second)
    dlm.lockspaces.answer(second, errno.EEXIST)
    assert program.answer() == "EEXIST"
    dlm.left(first)


def test_join_can_be_accepted_after_a_start_even_if_stopped_again(dlm: DlmLab) -> None:
    dlm.up()
    dlm.joined()
    dlm.left()
    program = dlm.join("F")
    dlm.event("F", Waits.JOIN)
    assert dlm.lockspaces.waiting() == ("F", Waits.JOIN)
    with pytest.raises(KernelRefusal, match="START it first"):
        dlm.lockspaces.answer("F")
    dlm.lockspaces.identify("F")
    dlm.lockspaces.link("F", 1)
    dlm.lockspaces.start("F")
    dlm.lockspaces.stop("F")
    dlm.lockspaces.answer("F")
    assert dlm.lockspaces.waiting() is None
    dlm.lockspaces.start("F")
    assert program.answer() == "ok"
    dlm.left()


def test_each_event_is_answered_once_and_in_order(dlm: DlmLab) -> None:
    dlm.up()

    def refused(code: int = 0) -> str:
        with pytest.raises(KernelRefusal) as refusal:
            dlm.lockspaces.answer("F", code)
        return errno.errorcode[refusal.value.errno]

    assert refused() == "EALREADY"
    program = dlm.join("F")
    dlm.event("F", Waits.JOIN)
    assert refused() == "EBUSY", "mount(2) would hang"
    dlm.lockspaces.identify("F")
    dlm.lockspaces.link("F", 1)
    dlm.lockspaces.start("F")
    assert refused(errno.EPERM) == "EBUSY", "the lockspace is already running"
    dlm.lockspaces.answer("F")
    assert refused() == "EALREADY"
    assert program.answer() == "ok"
    assert refused() == "EALREADY"
    program = dlm.leave("F")
    dlm.event("F", Waits.LEAVE)
    assert refused() == "EBUSY", "STOP comes first"
    dlm.let_go("F")
    with pytest.raises(KernelRefusal):
        dlm.lockspaces.stop("F")
    assert program.answer() == "ok"


def test_successor_finds_pending_events(dlm: DlmLab) -> None:
    dlm.up()
    dlm.joined("G")
    program = dlm.join("F")
    dlm.event("F", Waits.JOIN)
    successor = DlmLockspaces(dlm.fs)
    found = {space.name: (space.running, space.waits) for space in successor.lockspaces()}
    assert found == {"F": (Running.STOPPED, Waits.JOIN), "G": (Running.RUNNING, None)}
    successor.answer("F", errno.EPERM)
    assert program.answer() == "EPERM"
    with pytest.raises(KernelRefusal):
        dlm.lockspaces.answer("F", errno.EPERM)
    successor.close()
    dlm.left("G")


def successor_of(dlm: DlmLab, kept: dict[str, int]) -> DlmLockspaces:
    """A new daemon's port, with copies of the stored descriptors, for which the kernel log has been overwritten."""
    log = dlm.fs.open_log()
    log.read()
    with patch.object(dlm.fs, "open_log", lambda: log):
        return DlmLockspaces(dlm.fs, {name: os.dup(descriptor) for name, descriptor in kept.items()})


@contextmanager
def parked(daemon: DlmLockspaces) -> Iterator[dict[str, int]]:
    kept = {name: os.dup(descriptor) for name, descriptor in daemon.to_keep().items()}
    yield kept
    for descriptor in kept.values():
        os.close(descriptor)


@pytest.mark.parametrize("was_read", [False, True], ids=["sent while no daemon ran", "read by the predecessor"])
def test_pending_event_survives_an_overwritten_kernel_log(dlm: DlmLab, was_read: bool) -> None:
    dlm.up()
    dlm.joined("G")
    for name, waits, begin in (("F", Waits.JOIN, dlm.join), ("G", Waits.LEAVE, dlm.leave)):
        first = DlmLockspaces(dlm.fs)
        with parked(first) as kept:
            program = begin(name)
            dlm.event(name, waits)
            if was_read:
                assert first.waiting() == (name, waits)
            first.close()
            with closing(successor_of(dlm, {})) as without:
                assert without.waiting() is None
            successor_of(dlm, kept).close()  # it crashes at its start
            with closing(successor_of(dlm, kept)) as successor:
                assert successor.waiting() == (name, waits)
                if waits is Waits.LEAVE:
                    successor.stop(name)
                    successor.unlink(name, 1)
                successor.answer(name, errno.EPERM if waits is Waits.JOIN else 0)
            with closing(successor_of(dlm, kept)) as last:
                assert last.waiting() is None, "it would be answered twice"
            assert program.answer() == ("EPERM" if waits is Waits.JOIN else "ok")


def test_events_answered_by_an_older_release_are_not_pending(dlm: DlmLab) -> None:
    dlm.up()
    with closing(DlmLockspaces(dlm.fs)) as first, parked(first) as kept:
        for happens in (dlm.joined, dlm.left):
            happens("F")
            with closing(successor_of(dlm, kept)) as successor:
                assert successor.waiting() is None


def test_event_loop_is_notified_of_each_event(dlm: DlmLab) -> None:
    dlm.up()

    async def listen() -> list[str]:
        received: asyncio.Queue[str] = asyncio.Queue()
        waiting = await asyncio.to_thread(lambda: (dlm.join("E"), dlm.event("E", Waits.JOIN))[0])
        dlm.lockspaces.watch(received.put_nowait)
        names = [await asyncio.wait_for(received.get(), 60)]
        dlm.lockspaces.answer("E", errno.EPERM)
        await asyncio.to_thread(waiting.answer)
        for name in ("F", "G"):
            program = dlm.join(name)
            names.append(await asyncio.wait_for(received.get(), 60))
            dlm.lockspaces.answer(name, errno.EPERM)
            await asyncio.to_thread(program.answer)
        await asyncio.sleep(0.1)
        assert received.empty(), "each event should be reported once, though the kernel sends it twice"
        return names

    assert asyncio.run(listen()) == ["E", "F", "G"]


def test_the_monitor_is_handed_over(dlm: DlmLab) -> None:
    dlm.up()
    dlm.joined()
    kept = os.dup(dlm.lockspaces.hold_monitor())
    with pytest.raises(Pinned) as refusal:
        dlm.lockspaces.close_monitor()
    assert "lockspace F exists, and would be stopped" in str(refusal.value)
    successor = DlmLockspaces(dlm.fs)
    with pytest.raises(BadValue), open(os.devnull) as other:  # noqa: PTH123 (a descriptor)
        successor.hold_monitor(other.fileno())
    assert successor.hold_monitor(kept) == kept
    os.close(dlm.lockspaces.hold_monitor())
    assert dlm.until("F", lambda _: True).running is Running.RUNNING
    dlm.left()
    successor.close_monitor()
    successor.close()
    dlm.lockspaces._monitor = None


@collected_if(DISK)  # only the real kernel's socket can overflow
def test_events_that_were_lost_are_noticed(dlm: DlmLab, monkeypatch: pytest.MonkeyPatch) -> None:
    """The socket overflows while a program joins. Every lockspace is then reported, so that all are read again."""
    dlm.up()
    dlm.joined("G")
    monkeypatch.setattr(real, "_BUFFER", 2048)
    listener = DlmLockspaces(dlm.fs)
    events = dlm.fs.open_events()

    def crowd() -> None:
        for _ in range(100):
            dlm.fs.write("module/dlm/uevent", b"change")

    async def listen() -> set[str]:
        received: asyncio.Queue[str] = asyncio.Queue()
        listener.watch(received.put_nowait)
        crowd()
        program = dlm.join("F")
        await asyncio.to_thread(dlm.event, "F", Waits.JOIN)
        names = {await asyncio.wait_for(received.get(), 60) for _ in "FG"}
        listener.answer("F", errno.EPERM)
        await asyncio.to_thread(program.answer)
        return names

    assert asyncio.run(listen()) == {"F", "G"}
    assert events.read() == ([], False), "the last events are lost, and the first are unrelated"
    assert events.read() == ([], True)
    listener.close()
    events.close()
    dlm.left("G")


def test_only_a_lockspace_under_another_name_belongs_to_another_cluster(dlm: DlmLab) -> None:
    dlm.up()
    assert dlm.nodes.other_cluster("other") is None, "without a lockspace the name can be changed"
    dlm.joined()
    assert dlm.nodes.other_cluster("demo") is None
    in_use = dlm.nodes.other_cluster("other")
    assert (in_use.name, sorted(node.number for node in in_use.nodes)) == ("demo", [1, 2])
    dlm.left()
    assert dlm.nodes.other_cluster("other") is None


def test_a_successor_without_the_log_takes_an_idle_lockspace_for_recovered(dlm: DlmLab) -> None:
    dlm.up()
    dlm.joined("G")
    with closing(successor_of(dlm, {})) as successor:
        until("no recovery thread computes", lambda: not successor.removing())
        with patch.object(dlm.fs, "is_recovery_computing", lambda: True):
            assert not successor.removing()
            with closing(successor_of(dlm, {})) as beside_a_busy_thread:
                assert beside_a_busy_thread.removing() == {("G", 0)}
    dlm.left("G")
