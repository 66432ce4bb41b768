"""From the DLM's table in debugfs to the screen. This is node 1. The tests in guests have real tables."""

import os
from dataclasses import replace

import pytest

from libo2cb.ctl.status import lock_tables
from libo2cb.ctl.status.posix_waits import waits_in
from libo2cb.status import screens
from libo2cb.status.facts import Facts
from libo2cb.status.lock_waits import Table
from libo2cb.status.metrics import StatusCollector
from libo2cb.status.schema import KernelProblem
from libo2cb.status.verdict import findings
from tests.unit import samples

NL, CW, PR, EX = 0, 2, 3, 5
NOW = 1000
WRITE, FLOCK, TRIM = (f"{letter}000000{4660:016x}61f0a3b7" for letter in "WFI")
RESOURCE_GROUP = f"{3:8x}{4660:16x}"
FACTS = Facts(ocfs2=samples.ocfs2(driver="dlm", groups=(samples.vm(mount_points=("/srv/vm",)),)))


def lock(node, mode, wants=-1, *, age=90, asked_ago=None):
    status, flags = 2 if wants < 0 else 3, 0 if node == 1 else 10000
    asked_for, asked = (-1, 0) if asked_ago is None else (EX, (NOW - asked_ago) * 10**9)
    modes = f"{status} {mode} {wants} {asked_for}"
    return f"\nlkb 1a {node} 7 {os.getpid()} 0 4c {flags} {modes} 0 0 1 {(NOW - age) * 10**9} {asked}"


def resource(name, master, *locks):
    shown = f"str {name}" if name.isprintable() else f"hex {name.encode().hex(' ')}"
    return f"\nrsb 00000000c0ffee00 {master} 0 0 0 0 0 {len(name)} {shown}\nlvb 0 64{' 00' * 64}{''.join(locks)}"


def facts_of(*resources, peers=(2, 3), lockspace=samples.VM):
    waits = Table(lockspace, 1, peers).waits("".join(resources).encode(), NOW)
    return replace(FACTS, lock_waits=tuple(map(lock_tables.with_process, waits)))


def screen(facts, **options):
    return "\n".join(screens.status(facts, **options))


@pytest.mark.parametrize("name", [WRITE, f"{2:8x}{4660:16x}", f"N{5:016x}" + "\0" * 7 + "\x12\x34" + "\0" * 5])
def test_the_master_names_the_process_the_inode_and_the_holder(name):
    shown = screen(facts_of(resource(name, 0, lock(2, NL), lock(3, EX), lock(1, NL, PR))))
    assert shown.startswith("ACTION 90 s  vm-images: ")
    assert f"(pid {os.getpid()}) on n1 waits for the lock of inode 4660, held by n3  [lock_wait]" in shown
    assert "findpath <4660>" in shown


def test_another_node_names_the_master_unless_it_has_only_one_peer():
    waiting = resource(WRITE, 2, lock(1, PR, EX))
    assert "held by" not in screen(facts_of(waiting))
    assert "on n2: ocfs2_ctl status" in screen(facts_of(waiting))
    assert "held by n2" in screen(facts_of(waiting, peers=(2,)))


@pytest.mark.parametrize(("shared", "wanted"), [(PR, EX), (CW, PR)])
def test_a_node_that_waits_itself_is_not_the_cause(shared, wanted):
    facts = facts_of(resource(WRITE, 0, lock(3, shared), lock(2, shared, wanted), lock(1, NL, PR)))
    assert [wait.holders for wait in facts.lock_waits] == [(3,), (3,)]


@pytest.mark.parametrize(
    "held", [resource(WRITE, 0, lock(1, EX), lock(2, NL, EX)), resource(WRITE, 2, lock(1, EX, asked_ago=70))]
)
def test_the_holder_says_that_it_is_the_cause_and_blames_no_process(held):
    [found] = findings(facts_of(held))
    assert found.code == "lock_held"
    assert "inode 4660" in found.head
    assert "pid" not in found.head


HARMLESS = {
    "short": resource(WRITE, 2, lock(1, NL, EX, age=59)),
    "cached": resource(WRITE, 2, lock(1, EX)),
    "given up and taken again": resource(WRITE, 2, lock(1, EX, asked_ago=91)),
    "flock": resource(FLOCK, 2, lock(1, NL, EX), lock(1, EX, asked_ago=70)),
    "GFS2's flock": resource(f"{6:8x}{4660:16x}", 2, lock(1, NL, EX)),
    "fstrim waits": resource(TRIM, 2, lock(1, NL, EX)),
    "fstrim is waited for": resource(TRIM, 2, lock(1, EX, asked_ago=70)),
    "GFS2 is frozen": resource(f"{1:8x}{2:16x}", 2, lock(1, NL, PR)),
    "a deleted file is open": resource(f"{5:8x}{4660:16x}", 2, lock(1, PR, asked_ago=70)),
    "it is open elsewhere": resource(f"{5:8x}{4660:16x}", 2, lock(1, NL, EX)),
    "a program's own": resource("leader", 2, lock(1, NL, EX)),
}


@pytest.mark.parametrize("case", HARMLESS)
def test_these_raise_no_alarm(case):
    assert not findings(facts_of(HARMLESS[case]))


@pytest.mark.parametrize(
    ("name", "lockspace"),
    [
        *((name, samples.VM) for name in (FLOCK, TRIM)),
        *((f"{type_:8x}{number:16x}", "web") for type_, number in ((1, 0), (1, 2), (9, 1))),
        ("VGLK", "lvm_vg"),
    ],
)
def test_intended_waits_are_shown_with_their_holder_in_the_details(name, lockspace):
    facts = facts_of(resource(name, 0, lock(3, EX), lock(1, NL, EX)), lockspace=lockspace)
    assert "HOLDER" not in screen(facts)
    assert screen(facts, details=True).partition("HOLDER\n")[2].splitlines()[0].endswith(" n3")
    assert not findings(facts)
    assert not metric(facts, "ocfs2_lock_wait_seconds")


def test_a_resource_group_raises_an_alarm_only_where_a_program_other_than_fstrim_waits():
    facts = facts_of(resource(RESOURCE_GROUP, 2, lock(1, NL, EX)))
    assert "on n2: ocfs2_ctl status --details" in screen(facts)
    assert not findings(replace(facts, lock_waits=(facts.lock_waits[0].by(7, "fstrim"),)))
    of_master = facts_of(resource(RESOURCE_GROUP, 0, lock(3, EX), lock(2, NL, EX)))
    assert [wait.holders for wait in of_master.lock_waits] == [(3,)]
    assert not findings(of_master)
    assert not findings(facts_of(resource(RESOURCE_GROUP, 2, lock(1, EX, asked_ago=70))))


def test_only_a_conflicting_range_makes_the_holder_of_a_posix_lock():
    locks = (
        "7 RD 0-9 nodeid 2",
        "7 WR 20-29 nodeid 3",
        "7 WR 10-19 nodeid 4",
        "8 WR 0-9 nodeid 5",
        "7 RD 5-10 nodeid 1",
    )
    [wait] = waits_in("vm", "\n".join(f"{it} pid 44 owner ff rown 0" for it in locks) + " WAITING\n", 1)
    assert (wait.inode, wait.waiter, wait.pid, wait.holders) == (7, 1, 44, (4,))


def test_a_frozen_volume_keeps_its_explanation():
    facts = facts_of(resource(WRITE, 2, lock(1, NL, EX)))
    stall = KernelProblem(
        kind="disk_stalled", node="n2", lockspaces=(samples.VM,), seconds=70, what="a", why="b", do="c"
    )
    facts = replace(facts, ocfs2=facts.ocfs2.model_copy(update={"kernel_problems": (stall,)}))
    assert [found.code for found in findings(facts)] == ["disk_stalled"]


def test_a_user_does_not_see_the_process_of_another(monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    [wait] = facts_of(resource(WRITE, 2, lock(1, NL, EX))).lock_waits
    assert (wait.pid, wait.program) == (None, None)


def metric(facts, name):
    return [it.value for each in StatusCollector(facts, 0).collect() for it in each.samples if it.name == name]


def test_the_metric_is_0_only_if_all_locks_were_read():
    name = "ocfs2_lock_wait_seconds"
    assert metric(facts_of(resource(WRITE, 2, lock(1, NL, EX))), name) == [90]
    assert metric(replace(FACTS, lock_tables=((samples.VM, ""),)), name) == [0]
    assert metric(replace(FACTS, lock_tables=((samples.VM, lock_tables.NO_TIME),)), name) == []


@pytest.fixture
def file(tmp_path):
    (directory := tmp_path / "sys/kernel/debug/dlm").mkdir(parents=True)
    return directory / f"{samples.VM}_all"


def test_no_wait_is_lost_between_two_reads_of_a_long_table(tmp_path, file):
    file.write_text((HARMLESS["cached"] + resource(WRITE, 0, lock(3, EX), lock(2, NL, PR))) * 2000 + "\n")
    facts = lock_tables.with_waits(FACTS, 600, tmp_path)
    assert [wait.holders for wait in facts.lock_waits] == [(3,)] * 2000
    assert "could be checked" not in screen(facts)


def test_status_says_if_the_kernel_is_too_slow_or_has_no_debugfs(monkeypatch, tmp_path, file):
    monkeypatch.setattr(lock_tables, "FIRST_TURN_SECONDS", 0.05)
    os.mkfifo(file)
    with file.open("r+b", buffering=0):
        assert "no time to read all locks" in screen(lock_tables.with_waits(FACTS, 0.05, tmp_path))
        file.unlink()
    assert "debugfs is missing" in screen(lock_tables.with_waits(FACTS, 600, tmp_path / "elsewhere"))


def test_a_small_table_is_read_even_if_the_time_is_already_up(monkeypatch, tmp_path, file):
    monkeypatch.setattr(lock_tables, "FIRST_TURN_SECONDS", 600)
    file.write_text(HARMLESS["short"])
    assert lock_tables.with_waits(FACTS, -1, tmp_path).lock_waits
