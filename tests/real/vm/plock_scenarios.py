"""POSIX locks of real processes on two guests with a mounted volume. Each scenario leaves it mounted."""

import re
import shutil
import subprocess
import sys
from collections import Counter
from itertools import count
from pathlib import Path

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.stock import StockCluster

_NAMES = count()
DAEMON = f"$(cut -d' ' -f1 /run/ocfs2/{OCFS2}.pid)"
_WRITER = """
import sqlite3, sys, time
db, errors = sqlite3.connect(sys.argv[1], timeout=600, isolation_level=None), 0
db.execute("PRAGMA synchronous=OFF")
db.execute("CREATE TABLE IF NOT EXISTS t(n)")
for _ in range(int(sys.argv[2])):
    try:
        db.executescript("BEGIN IMMEDIATE; INSERT INTO t SELECT count(*) FROM t; COMMIT")
    except sqlite3.Error:
        errors += 1
        db.rollback()
    time.sleep(0.01)
print(errors, *db.execute("SELECT count(DISTINCT n) FROM t").fetchone(), *db.execute("PRAGMA quick_check").fetchone())
"""


def equip(c: StockCluster) -> None:
    """Give the guests `locker`, and mount."""
    program = c.lab.home / "locker"
    subprocess.run(("gcc", "-O2", "-static", "-o", program, Path(__file__).parent / "lab/locker.c"), check=True)
    for node in c.on:
        shutil.copy(program, c.guests[node].out)
        c.run(node, "install /out/locker /usr/local/bin").check()
    c.mount_all()


def new_file() -> str:
    return f"/mnt/0/file{next(_NAMES)}"


class Locker:
    """A process in a guest that has a file open. locker.c describes its commands."""

    def __init__(self, c: StockCluster, node: int, file: str) -> None:
        name = f"locker{next(_NAMES)}"
        self.c, self.node, self.pipe, self.lines_read = c, node, f"/run/{name}", 0
        self.output = c.guests[node].out / name
        c.run(node, f"mkfifo {self.pipe}; setsid locker obey {file} <>{self.pipe} >/out/{name} 2>&1 &").check()
        self.pid = int(self.answer())

    def news(self) -> list[str]:
        return self.output.read_text().split("\n")[self.lines_read : -1] if self.output.exists() else []

    def answer(self) -> str:
        line = self.c.until(f"{self.pipe} of n{self.node} answers", self.news)[0]
        self.lines_read += 1
        return line

    def send(self, order: str, then: str = "") -> None:
        self.c.run(self.node, f"echo {order} >{self.pipe}; {then}").check()

    def __call__(self, order: str) -> str:
        self.send(order)
        return self.answer()

    def waits(self, order: str) -> None:
        """Send a command, and wait until the process sleeps in it."""
        self.send(order, f"until grep -q dlm_posix /proc/{self.pid}/stack; do sleep 0.05; done")

    def kill(self) -> None:
        ended = f"while grep -qs '^State:.[RSD]' /proc/{self.pid}/status; do sleep 0.05; done"
        self.c.run(self.node, f"kill -9 {self.pid}; {ended}").check()


def _end(*lockers: Locker) -> None:
    for locker in lockers:
        locker.kill()


def rules(c: StockCluster) -> None:
    """Ranges, waits, closes and deaths of processes: the same with dlm_controld."""
    file = new_file()
    a, b, killed, last = (Locker(c, node, file) for node in (1, 2, 2, 1))
    for order, seen in (
        ("w 0 8", "wwwwwwww...."),
        ("u 3 2", "www..www...."),
        ("r 2 4", "wwrrrrww...."),
        ("w 10 0", "wwrrrrww..ww"),
    ):
        assert (a(order), b("m 0 12")) == ("ok", seen)
    assert [b("r 0 1"), b("w 3 1"), b("r 3 1"), b("w 8 2"), a("w 2 4")] == ["EAGAIN", "EAGAIN", "ok", "ok", "EAGAIN"]
    # The kernel shows a process of another node by a negative pid, if the daemon names the node.
    assert b("g 500 1") == f"w 10 0 {-a.pid if c.rig.control == 'ours' else a.pid}"
    assert last("g 500 1") == f"w 10 0 {a.pid}"
    a.waits("W 2 4")
    assert not a.news()
    assert (b("u 3 1"), a.answer()) == ("ok", "ok")
    b.waits("R 0 1")
    assert (a("r 0 1"), b.answer()) == ("ok", "ok")
    if c.rig.suite:  # before Linux 6.6 only a fatal signal ends a wait
        killed.waits("W 1 1")
        c.run(2, f"kill -USR1 {killed.pid}").check()
        assert killed.answer() == "EINTR"
    killed.waits("W 1 1")
    b.waits("W 1 1")
    killed.kill()
    assert (a("c 0 0"), b.answer(), last("m 0 12")) == ("ok", "ok", "rw......ww..")
    a.waits("W 0 0")
    b.kill()
    assert a.answer() == "ok"
    last.waits("W 0 0")
    a.send("x 0 0")
    assert last.answer() == "ok"
    c.umount(2).check()
    c.mount(2).check()
    joiner = Locker(c, 2, file)
    assert joiner("r 7 1") == "EAGAIN"
    _end(last, joiner)


def restarts(c: StockCluster) -> None:
    """One daemon is away, then both: locks and waiters stay, and files that the other node does not use go on."""
    file = new_file()
    holder, waiter, trier, other = Locker(c, 2, file), Locker(c, 1, file), Locker(c, 1, file), Locker(c, 1, new_file())
    assert [holder("w 0 1"), trier("w 0 1"), trier("r 0 1")] == ["ok", "EAGAIN", "EAGAIN"]
    waiter.waits("W 0 1")
    c.stop(2, OCFS2)
    assert other("w 0 1") == "ok"
    trier.waits("w 0 1")
    other.waits("u 0 1")
    c.stop(1, OCFS2)
    c.each(lambda node: c.start(node, OCFS2), c.on)
    assert (trier.answer(), other.answer(), waiter.news()) == ("EAGAIN", "ok", [])
    assert (holder("u 0 1"), waiter.answer(), holder("w 0 1")) == ("ok", "ok", "EAGAIN")
    _end(holder, waiter, trier, other)


def full_run(c: StockCluster) -> None:
    """With /run full the daemon restarts, locks stay, and unlocks and closes work. New locks may get ENOLCK."""
    file = new_file()
    holder, trier = Locker(c, 1, file), Locker(c, 2, file)
    assert holder("w 0 9") == "ok"
    c.run(1, "mount -o remount,size=$(($(df -k --output=used /run | tail -1) + 64))k /run").check()
    c.run(1, "cat /dev/zero >/run/filler")
    # The agent collects a command's output in /run, so none comes back from here on.
    c.run(1, f"locker bytes {new_file()} 3000 2>&1 | grep -q 'No locks available'").check()
    c.stop(1, OCFS2)
    c.start(1, OCFS2)
    assert [trier("w 4 1"), holder("u 4 1"), trier("w 4 1"), holder("c 0 0"), trier("w 0 9")] == ["EAGAIN", *["ok"] * 4]
    c.run(1, "rm /run/filler; mount -o remount,size=50% /run").check()
    _end(holder, trier)


def damage(c: StockCluster) -> None:
    """After damage to n1's journal nobody gets a lock that n1 may hold, until n1 has unmounted."""
    file = new_file()
    holder, local, remote = (Locker(c, node, file) for node in (1, 1, 2))
    assert holder("w 0 9") == "ok"
    c.stop(1, OCFS2)
    c.run(1, "truncate -s 100 /run/ocfs2/plocks.journal").check()
    c.start(1, OCFS2)
    assert [local("w 0 1"), remote("w 0 1"), holder("u 0 9")] == ["ENOLCK", "EAGAIN", "ok"]
    remote.waits("W 0 1")
    _end(holder, local)
    c.umount(1).check()
    assert remote.answer() == "ok"
    c.until("n1 has a new journal", lambda: not c.run(1, "test -e /run/ocfs2/plocks.journal").code)
    c.mount(1).check()
    again = Locker(c, 1, file)
    assert [again("w 0 1"), again("w 1 1")] == ["EAGAIN", "ok"]
    _end(remote, again)


def kills(c: StockCluster) -> None:
    """The daemon is killed at each system call from its read of three requests to the call after their answers."""
    file = new_file()
    holder, waiter, refused, granted = (Locker(c, node, file) for node in (2, 1, 1, 1))

    def attempt(*inject: str) -> str:
        trace = c.guests[1].out / f"trace{next(_NAMES)}"
        holder.send("w 0 3 u 2 1")
        assert (holder.answer(), holder.answer()) == ("ok", "ok")
        c.run(1, f"kill -STOP {DAEMON}").check()
        for byte, locker in enumerate((waiter, refused, granted)):
            locker.waits(f"{'Www'[byte]} {byte} 1")
        strace = f"setsid strace -y {' '.join(inject)} -o /out/{trace.name} -p {DAEMON} >/dev/null 2>&1 & echo $!"
        tracer = c.run(1, strace).check().strip()
        c.until("strace is attached", lambda: trace.exists() and "stopped" in trace.read_text())
        c.run(1, f"kill -CONT {DAEMON}").check()
        c.until(
            "a reply or the kill", lambda: re.search(r"killed by|writev\(\d+</dev/dlm_plock.*\n.*\n", trace.read_text())
        )
        c.run(1, f"kill {tracer}; while grep -qs '^State:.[RSD]' /proc/{tracer}/status; do sleep 0.05; done")
        if "killed by" in trace.read_text():
            c.until("the daemon has ended", lambda: not c.ready(1, OCFS2))
            c.start(1, OCFS2)
        assert (refused.answer(), granted.answer(), waiter.news()) == ("EAGAIN", "ok", [])
        assert (holder("u 0 0"), waiter.answer(), holder("m 0 3")) == ("ok", "ok", "w.w")
        assert (waiter("u 0 0"), granted("u 0 0")) == ("ok", "ok")
        return trace.read_text()

    calls = re.findall(r"^(\w+)\((.*)", attempt(), re.MULTILINE)
    device = [at for at, (_, rest) in enumerate(calls) if "dlm_plock" in rest]
    answered = next(at for at in device if calls[at][0] == "writev")
    seen, hit = Counter(), []
    for at, (name, _) in enumerate(calls[: answered + 2]):
        seen[name] += 1
        # Without KVM, reading the clock is a system call. It changes nothing, so a kill there equals one at the next.
        if at >= device[0] and (name != "clock_gettime" or at > answered):
            killed = "killed by" in attempt(f"--inject={name}:signal=KILL:when={seen[name]}")
            print(f"{name} {seen[name]}: {'killed' if killed else 'did not come again'}", flush=True)
            hit += [name] if killed else []
    assert {"read", "writev"} <= set(hit)
    _end(holder, waiter, refused, granted)


def _database(c: StockCluster, rows: int) -> list[str]:
    """The final output of two writers, and then of a reader: errors, distinct rows, and the integrity check."""
    file = new_file()

    def write(node: int, rows: int) -> str:
        done = c.guests[node].run([sys.executable, "-ISc", _WRITER, file, str(rows)], seconds=1200)
        return done.out.strip().splitlines()[-1]

    assert write(1, 0) == "0 0 ok"
    messages = [*c.each(lambda node: write(node, rows // 2), (1, 2)), write(1, 0)]
    print(f"sqlite3, {rows} rows: {messages}", flush=True)
    return messages


def sqlite(c: StockCluster, rows: int = 800) -> None:
    """Both nodes write one database."""
    assert _database(c, rows)[-1] == f"0 {rows} ok"


def sqlite_alone(c: StockCluster) -> None:
    """The same loses rows when each node answers alone."""
    c.umount_all()
    c.each(lambda node: c.run(node, "mount -t ocfs2 -o localflocks /dev/vda /mnt/0").check(), c.on)
    assert _database(c, 800)[-1] != "0 800 ok"
    c.umount_all()
    c.mount_all()


def death(c: StockCluster) -> None:
    """n2 dies with a lock and a waiter, and stays off. With our daemons its lock remains until the fence."""
    file = new_file()
    dead, holder, heir, behind = (Locker(c, node, file) for node in (2, 1, 1, 1))
    assert (dead("w 0 1"), holder("w 1 1")) == ("ok", "ok")
    dead.waits("W 1 1")
    behind.waits("W 1 1")
    heir.waits("W 0 1")
    c.fences.clear()
    c.power_off(2)
    if c.rig.control == "ours":
        c.event(1, OCFS2, "fence_begun")
        assert holder("r 1 1") == "ok"
        assert not heir.news()
    c.fences.set()
    assert (heir.answer(), holder("u 1 1"), behind.answer()) == ("ok", "ok", "ok")
    c.replayed(2)
    _end(holder, heir, behind)


def appends(c: StockCluster) -> None:
    """Tells whether this kernel's OCFS2 lets two nodes with O_APPEND overwrite each other."""
    file = new_file()
    c.run(1, f": >{file}").check()
    c.each(lambda node: c.run(node, f"for it in $(seq 20); do echo n{node}; sleep 0.2; done >>{file}").check(), c.on)
    print(f"O_APPEND with {c.rig.control}: {c.run(1, f'wc -l <{file}').check().strip()} of 40 lines", flush=True)
