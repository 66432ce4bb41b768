"""Steps 2 to 6 of docs/install.md: each is left out, done on one node only, too early, twice, and interrupted.

No slip may leave the disk mounted by two clusters, or reset a node. A command that cannot go on has to name what is
missing, and doing the steps properly afterwards has to give a healthy cluster. All rows share one boot.

A row goes on with the installation of the row before it, unless it begins at an earlier step. They are in such an order
that each installation ends with the volume mounted on both nodes.
"""

import re
from collections.abc import Sequence
from contextlib import ExitStack
from typing import NamedTuple

import pytest

from tests.conftest import FAILED
from tests.real.vm.lab import bare
from tests.real.vm.lab.pair import both, run
from tests.support.manual import typed
from tests.support.recipes import steps
from tests.support.systemd_guests import POINT


class Act(NamedTuple):
    """Commands that are typed on some nodes at the same time."""

    lines: Sequence[str]
    nodes: Sequence[int] = (1, 2)
    output: str = ""
    works: bool | None = True

    def on(self, *nodes):
        return self._replace(nodes=nodes)

    def says(self, pattern):
        """Whatever its exit code is."""
        return self._replace(output=pattern, works=None)

    def fails(self, pattern):
        return self._replace(output=pattern, works=False)

    def interrupted(self, when, signal="INT"):
        """It gets a signal as soon as this condition holds, which can read its output from the file `said`."""
        # It polls with the shell's own commands, because starting programs would starve the guest's only processor.
        wait = f"exec 9<> <(:); until {when}; do kill -0 $job; read -t 0.1 -u 9 || true; done"
        end = f") >said 2>&1 & job=$!; {wait}; kill -{signal} -$job; wait $job || true; cat said"
        lines = (": >said; set -m; (export PYTHONUNBUFFERED=1", *self.lines, end)
        return self._replace(lines=lines)


class Row(NamedTuple):
    """All steps before `begins` are done. The slip follows, and then the steps in `repair`."""

    begins: int
    slip: Sequence[Act]
    repair: Sequence[int]


def typing(*lines):
    return Act(lines)


COROSYNC, INSTALL, FENCING = (Act(typed(name)) for name in ("corosync", "install", "fencing"))
VALIDATE, FORMAT, VOLUME = Act(typed("validate"), [1]), Act(typed("format"), [1]), Act(typed("volume"), [2])
STATUS, CHECK = typing("ocfs2_ctl status"), typing("ocfs2_ctl check")
QUORATE = typing("until corosync-quorumtool -s | grep 'Quorate: *Yes'; do sleep 1; done")
STEPS = {2: [COROSYNC, QUORATE], 3: [INSTALL], 4: [FENCING], 5: [VALIDATE], 6: [FORMAT, VOLUME]}
DONE = 7
_, COPY, RESTART = COROSYNC.lines
STEP_2 = r"sample /etc/corosync/corosync\.conf.*restart\s+corosync"
LOG_OUT = typing("iscsiadm -m node --logout; udevadm settle")
LOG_IN = typing(f"iscsiadm -m node --login; until test -b {bare.LUN}; do sleep 0.5; done")

KEY_IS_OUT = f"[[ $(<said) = *'testing the storage'* ]] && sg_persist -k {bare.LUN} | grep -q ' 1 registered'"
DRILL = typing(f"{typed('drill')[0]} --yes-i-am-sure")

ROWS = {
    "2 left out": Row(2, [INSTALL, *(it.fails(STEP_2) for it in (FENCING, FORMAT, VOLUME, STATUS, CHECK))], (2, 4)),
    "5 interrupted": Row(5, [VALIDATE.interrupted(KEY_IS_OUT)], (5,)),
    "6 too early": Row(6, [VOLUME.fails("add --format on one node")], (6,)),
    "2 twice": Row(DONE, [COROSYNC], ()),
    "3 twice": Row(DONE, [typing("apt-get install --reinstall ./ocfs2-controld_*.deb")], ()),
    "4 twice": Row(DONE, [FENCING.says("Nothing needs to change")], ()),
    "2 on one node": Row(
        2,
        [
            COROSYNC.on(1),
            INSTALL,
            FENCING.on(1),
            FENCING.on(2).fails(STEP_2),
            FORMAT.fails("quorum"),
            VOLUME.fails(STEP_2),
        ],
        (2, 4),
    ),
    "5 twice, at the same time": Row(5, [VALIDATE.on(1, 2).says("PASSED|validat")], (5,)),
    "6 interrupted during mkfs": Row(
        6, [FORMAT.interrupted("test -d /sys/kernel/dlm/ocfs2_setup && pgrep -x mkfs.ocfs2")], (6,)
    ),
    "2 too early, before the key is there": Row(
        2,
        [
            typing("cp corosync.conf /etc/corosync", RESTART).fails("corosync"),
            INSTALL,
            FENCING,
            FORMAT.fails("corosync"),
        ],
        (2, 4),
    ),
    "6 interrupted before the mount": Row(6, [FORMAT.interrupted("[[ $(<said) = *'Changed /etc/fstab'* ]]")], (6,)),
    "2 interrupted": Row(2, [typing(COPY), INSTALL, *(it.fails(STEP_2) for it in (FENCING, VALIDATE, FORMAT))], (2, 3)),
    "4 on one node": Row(4, [FENCING.on(1), FORMAT.fails("not on n2.*fence setup"), VOLUME.fails("fence setup")], (4,)),
    "6 twice": Row(6, [FORMAT, FORMAT.on(2)], (6,)),
    "3 too early": Row(2, [INSTALL], (2, 3)),
    "4 left out": Row(4, [FORMAT.says("fence setup"), VOLUME.says("fence setup")], (4, 6)),
    "3 left out": Row(3, [it.fails("ocfs2_ctl: command not found") for it in (FENCING, FORMAT)], (3,)),
    "4 too early, before the disk is there": Row(
        4, [LOG_OUT.on(2), FENCING.on(1), FENCING.on(2).fails("connect the disk"), LOG_IN.on(2)], (4,)
    ),
    "5 left out": Row(5, [FORMAT.says("never been tested.*ocfs2_ctl validate")], (6,)),
    "3 on one node": Row(3, [INSTALL.on(1), FORMAT.fails("Install the package")], (3,)),
    "5 too early": Row(4, [VALIDATE.says("fence setup")], (4,)),
    "5 on the second node only": Row(5, [VALIDATE.on(2)], ()),
    "6 on one node": Row(6, [FORMAT, DRILL.on(2).fails("setup volume"), DRILL.on(1).fails("mount")], (6,)),
    "3 interrupted": Row(
        3,
        [
            INSTALL.interrupted("test -d /usr/lib/ocfs2-tools.distrib", "KILL"),
            FORMAT.fails("systemctl start"),
            INSTALL.fails("dpkg --configure -a"),
            typing("dpkg --configure -a"),
        ],
        (3,),
    ),
    "4 interrupted": Row(4, [FENCING.interrupted("[[ $(<said) = *'Changed /etc/ocfs2'* ]]")], (4,)),
    "6 left out": Row(6, [DRILL.on(2).fails("setup volume")], (6,)),
}

COMPILE_ONCE = """mv /usr/bin/py3compile{,.real}; install /dev/fd/0 /usr/bin/py3compile <<'END'
#!/bin/sh -e
[ ! -e /root/compiled.tar ] || exec tar -Pxf /root/compiled.tar
py3compile.real "$1"
find "$1" -name __pycache__ | tar -Pcf /root/compiled.tar -T -
END"""
"""Compiling takes half the time of each installation, and always has the same result."""


class Installation:
    """Both machines, and the step that is due."""

    def __init__(self, machines):
        self.machines, self.due = machines, 2

    def everywhere(self, *lines):
        """This raises GuestDied if a node has reset, since the lab does not start it again."""
        return both(self.machines.nodes, lambda node: run(node, self.machines.script(*lines)))

    def perform(self, act):
        nodes = [self.machines.nodes[number - 1] for number in act.nodes]
        results = both(nodes, lambda node: self.machines.type(node, *act.lines))
        members = self.everywhere(
            f"if grep -q {POINT} /proc/mounts; then ls /sys/kernel/config/dlm/*/spaces/*/nodes; fi"
        )
        assert not all(members) or members == ["1\n2\n"] * 2, "two clusters have mounted the disk"
        for done in results:
            assert act.works in {None, done.code == 0}, done.out
            assert re.search(act.output, done.out, re.DOTALL), done.out
            assert "Traceback" not in done.out

    def follow(self, numbers):
        for number in numbers:
            for act in STEPS[number]:
                self.perform(act)

    def go_to(self, step):
        """Do or undo what it takes for this step to be the next. No step depends on the validation."""
        if self.due <= step:
            self.follow(number for number in range(self.due, step) if number != 5)
            return
        unmount, purge, clear, *_ = (each.commands for each in steps("Removing the product"))
        self.everywhere(": >/etc/fstab", *unmount)
        self.everywhere(*purge)
        run(self.machines.nodes[0], self.machines.script(*clear))
        self.machines.erase()
        if step == 2:
            self.everywhere(f"rm /etc/corosync/authkey; cp {bare.SAMPLE} /etc/corosync/corosync.conf", RESTART)
        self.follow(range(3, step))

    def play(self, row):
        self.go_to(row.begins)
        for act in row.slip:
            self.perform(act)
        self.follow(row.repair)
        self.due = row.repair[-1] + 1 if row.repair else row.begins
        healthy = "for try in $(seq 15); do ocfs2_ctl status --strict >said && exit; sleep 2; done; cat said; false"
        self.perform(typing(healthy))
        if self.due != DONE:
            return
        self.everywhere(f"mountpoint {POINT}; hostname >{POINT}/name.$HOSTNAME")
        self.everywhere(
            f"grep n1 {POINT}/name.n1; grep n2 {POINT}/name.n2; sg_persist -k {bare.LUN} | grep ' 2 registered'"
        )
        run(self.machines.nodes[0], f"rm {POINT}/name.*")


@pytest.fixture(scope="module")
def shared():
    with ExitStack() as stack:
        yield stack, []


@pytest.fixture
def installation(shared, request):
    """The machines of the previous row, or new ones if that has failed."""
    stack, kept = shared
    if not kept:
        kept.append(Installation(stack.enter_context(bare.with_the_package("bookworm", "bookworm"))))
        kept[0].everywhere(COMPILE_ONCE)
    yield kept[0]
    if request.node.stash.get(FAILED, False):
        with stack:
            for node in kept.pop().machines.nodes:
                print(node.run("ocfs2_ctl status; journalctl -n 60 -u o2cb_controld -u ocfs2_controld").out)


@pytest.mark.long
def test_two_machines_with_debians_sample_do_not_both_mount():
    with bare.with_the_checkout() as machines:
        Installation(machines).play(ROWS["2 left out"]._replace(repair=(2, 4, 6)))


@pytest.mark.apart
@pytest.mark.parametrize("name", ROWS)
def test_a_slip_does_no_harm_and_can_be_made_good(installation, name):
    installation.play(ROWS[name])
