"""A lock recovery that is at work, one that hangs, and its last step, read from files like the kernel's."""

import pytest

from libo2cb.kernel.dlm.calls import StampedLine
from ocfs2_controld.plugins.health.dlm_log import DlmLog
from ocfs2_controld.plugins.health.kernel import KernelReader
from ocfs2_controld.plugins.health.problems import Lockspace, PortProbe, ProblemFinder, Reach
from ocfs2_controld.plugins.health.recoveries import ClusterView
from protocol.health import BEHIND_A_CUT, OF_GFS2, WORKING, Kind, Problem

PID = 700
REMOVING = ClusterView(removing=frozenset({"web"}))


class Node:
    """n1 in the lockspace "web" with n2. By default its recovery only polls n2, once a second."""

    def __init__(self, root):
        self.root, self.now = root, 0
        self.reader, self.finder = KernelReader(root), ProblemFinder()
        self.lockspace = Lockspace(frozenset({2}), start=1)
        self.ticks = self.wakeups = 0
        cluster = "sys/kernel/config/dlm/cluster"
        self.write(f"{cluster}/protocol", "0")
        self.write(f"{cluster}/tcp_port", "7777")
        for node in (1, 2):
            self.write(f"{cluster}/comms/{node}/addr_list", f"addr 10.0.0.{node}")
        self.write("sys/kernel/dlm/web/recover_nodeid", "2")
        self.write("proc/2/task/2/children", str(PID))
        self.write("proc/self/mountinfo", "")
        self.steps("5")
        self.connection()

    def write(self, path, text):
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(f"{text}\n" if text else "")

    def steps(self, bits):
        self.write("sys/kernel/dlm/web/recover_status", bits)

    def connection(self, queued=0, timer=0, retransmits=0, state=1):
        numbers = f"{state:02X} {queued:08X}:00000000 {timer:02X}:00000010 {retransmits:08X}"
        self.write("proc/net/tcp", f" 1: 0100000A:1E61 0200000A:9C40 {numbers} 0 0 77 1")

    def blocked_gfs2(self):
        directory = "sys/fs/gfs2/demo:web"
        files = {"id": "8:0", "withdraw": "0", "lock_module/block": "1", "lock_module/proto_name": "lock_dlm"}
        for name, text in files.items():
            self.write(f"{directory}/{name}", text)

    def after(self, seconds, *, state="D", ticks=0, wakeups=2, **known):
        """Let time pass, with the thread's activity in each second. Return the problems by kind."""
        for _ in range(seconds // 2):
            self.now, self.ticks, self.wakeups = self.now + 2, self.ticks + 2 * ticks, self.wakeups + 2 * wakeups
            self.write(f"proc/{PID}/stat", f"{PID} (dlm_recoverd) {state} 2 0 0 0 -1 2129984 0 0 0 0 0 {self.ticks} 0")
            self.write(f"proc/{PID}/status", f"Pid:\t{PID}\nPPid:\t2\nvoluntary_ctxt_switches:\t{self.wakeups}")
            self.write(f"proc/{PID}/comm", "dlm_recoverd\n")
            sample = self.reader.read(["web"], {}, (), ["web"])
            found = self.finder.judge(self.now, {"web": self.lockspace}, sample, **known)
        return {problem.kind: problem for problem in found if problem.kind is not Kind.DISK_FAILED}


@pytest.fixture
def node(tmp_path):
    return Node(tmp_path)


def told(kind, **fields):
    return ClusterView(remote=(Problem(kind, ("web",), **fields),))


def test_a_recovery_that_only_polls_is_reported_at_once_and_is_stuck_within_a_minute(node):
    assert node.after(8) == {}
    assert set(node.after(2)) == {Kind.RECOVERY_RUNNING}
    [stuck] = node.after(50).values()
    assert (stuck.kind, stuck.peer, stuck.detail, stuck.seconds) == (Kind.RECOVERY_STUCK, 2, "", 58)


@pytest.mark.parametrize("sign", [{"wakeups": 20}, {"ticks": 5}, {"state": "R"}], ids=str)
def test_a_recovery_whose_thread_works_is_never_stuck_until_that_ends(node, sign):
    [running] = node.after(400, **sign).values()
    assert (running.kind, running.detail) == (Kind.RECOVERY_RUNNING, WORKING)
    assert node.after(20)[Kind.RECOVERY_RUNNING].detail == ""
    assert set(node.after(40)) == {Kind.RECOVERY_STUCK}


def test_each_further_step_is_progress(node):
    for bits in ("1", "3", "7", "f", "1f"):
        node.steps(bits)
        assert set(node.after(30)) == {Kind.RECOVERY_RUNNING}


@pytest.mark.parametrize(
    ("connection", "kind"),
    [
        ({"queued": 4096, "timer": 1}, Kind.RECOVERY_RUNNING),
        ({"queued": 100, "timer": 1}, Kind.RECOVERY_STUCK),
        ({"queued": 4096, "timer": 4}, Kind.RECOVERY_STUCK),
    ],
    ids=["names or locks", "a poll", "the peer reads nothing"],
)
def test_data_that_flows_is_progress(node, connection, kind):
    node.connection(**connection)
    assert set(node.after(200)) == {kind}


@pytest.mark.parametrize(("detail", "kind"), [(WORKING, Kind.RECOVERY_RUNNING), ("", Kind.RECOVERY_STUCK)])
def test_a_node_may_wait_for_as_long_as_another_works(node, detail, kind):
    [problem] = node.after(200, view=told(Kind.RECOVERY_RUNNING, detail=detail)).values()
    assert (problem.kind, problem.detail) == (kind, "")


@pytest.mark.parametrize(
    ("connection", "known"),
    [
        ({"queued": 4096, "timer": 1, "retransmits": 4}, {"ports": {2: PortProbe(Reach.UNDECIDED)}}),
        ({"state": 2}, {"ports": {2: PortProbe(Reach.BLOCKED)}}),
        ({}, {"view": told(Kind.CONNECTION_DEAD, peer=3)}),
    ],
    ids=["packets are lost", "no connection", "between two other nodes"],
)
def test_behind_a_broken_network_a_recovery_is_stuck_after_eight_seconds(node, connection, known):
    node.connection(**connection)
    assert node.after(10, wakeups=20, **known)[Kind.RECOVERY_STUCK].detail == BEHIND_A_CUT


def test_a_blocked_port_is_idle_until_traffic_waits_and_holds_up_no_recovery_until_then(node):
    ports = {2: PortProbe(Reach.BLOCKED)}
    found = node.after(20, wakeups=20, ports=ports)
    assert (found[Kind.PORT_BLOCKED].idle, Kind.RECOVERY_RUNNING in found) == (True, True)
    node.connection(queued=100, timer=1, retransmits=3)
    assert not node.after(2, ports=ports)[Kind.PORT_BLOCKED].idle


def test_the_last_step_is_timed_also_while_a_stop_waits_for_it(node):
    node.steps("55")
    assert node.after(2, state="R", view=REMOVING) == {}
    assert node.after(20, state="R", view=REMOVING)[Kind.RECOVERY_LAST_STEP].seconds == 20
    node.lockspace = Lockspace(frozenset({2}))
    assert node.after(20, state="R", view=REMOVING)[Kind.RECOVERY_LAST_STEP].seconds == 40
    assert node.after(2) == {}


@pytest.mark.parametrize("known", [{"view": REMOVING}, {"state": "R"}], ids=["it sleeps", "another lockspace works"])
def test_a_finished_recovery_is_in_its_last_step_only_while_it_removes_a_node_and_computes(node, known):
    node.steps("ff")
    assert node.after(100, **known) == {}


@pytest.mark.parametrize("known", [{"state": "R", "view": REMOVING}, {"view": told(Kind.RECOVERY_LAST_STEP)}], ids=str)
def test_the_time_of_a_replay_counts_from_the_end_of_the_last_step_on_any_node(node, known):
    node.steps("ff")
    node.blocked_gfs2()
    found = node.after(400, **known)
    assert {(problem.kind, problem.detail) for problem in found.values()} <= {(Kind.RECOVERY_LAST_STEP, OF_GFS2)}
    assert node.after(200) == {}
    assert set(node.after(200)) == {Kind.REPLAY_STUCK}


def stamped(seconds, text):
    line = StampedLine(f"dlm: web: {text}")
    line.seconds = seconds
    return line


def test_a_new_daemon_takes_the_time_so_far_from_the_kernels_log(node):
    node.steps("ff")
    node.reader.dlm_log.read([stamped(90.0, "dlm_recover 5"), stamped(100.0, "dlm_recover_locks 0 in")], 400.0)
    assert node.after(2, state="R", view=REMOVING)[Kind.RECOVERY_LAST_STEP].seconds == 300


def test_the_logs_clock_times_no_step_that_has_ended_or_begins_later():
    log, step = DlmLog(), stamped(100.0, "dlm_recover_locks 0 in")
    log.read([step], 400.0)
    log.read([stamped(500.0, "dlm_recover 5 generation 3 done: 400000 ms"), step], 600.0)
    assert log.last_step_before == {}
