"""Seeds beyond the usual ranges that have reached a rare order of events. A change to a driver may lose these cases."""

import pytest

from tests.simulation.administration import AdministrationRun
from tests.simulation.amnesia import AmnesiaRun
from tests.simulation.copies import CopiesRun
from tests.simulation.dlm import DlmRun
from tests.simulation.fencing import ArrayRun, OperatorRun, ReservationsRun
from tests.simulation.gfs2 import Gfs2Run
from tests.simulation.o2cb import O2cbRun
from tests.simulation.one_victim import with_one_victim
from tests.simulation.reconnect import ReconnectRun
from tests.simulation.removals import OpenFilesRun, RemovalRun
from tests.simulation.replays import ReplayRun
from tests.simulation.scheduler import Run
from tests.simulation.validation import ValidationRun


@pytest.mark.parametrize(
    ("kind", "seed"),
    [
        pytest.param(OperatorRun, 900196, id="an overdue answer to a START is the only wait"),
        pytest.param(OperatorRun, 190880955, id="a reload restores the expected votes just before a START"),
        pytest.param(DlmRun, 64, id="a grant crosses its CANCEL, and the node unmounts and mounts again"),
        pytest.param(DlmRun, 267135137, id="the links of a failed START outlast the node's last lockspace"),
        pytest.param(Run, 37911714, id="a member's corosync stops, and is back before the state exchange ends"),
        pytest.param(Run, 900120, id="a daemon is killed while its LOCK is being granted"),
        pytest.param(Run, 951899, id="a node that was wrongly declared off unmounts while it is cut off, and rejoins"),
        pytest.param(ReservationsRun, 900260, id="a restarted daemon dies again before its first state exchange"),
        pytest.param(ReservationsRun, 820000059, id="the array loses its keys just before a partition that heals"),
        pytest.param(ReconnectRun, 820000047, id="the array loses its keys while corosync restarts"),
        pytest.param(AdministrationRun, 900001, id="the daemon of a returning node exits before its Statement"),
        pytest.param(AdministrationRun, 910172, id="a node of the previous release reboots and forgets a fenced one"),
        pytest.param(CopiesRun, 820000044, id="a daemon stands still between the actions that end a leave"),
        pytest.param(ValidationRun, 139944239, id="a node withdraws, asks to join again, and cancels that"),
        pytest.param(O2cbRun, 139944224, id="a paused daemon reads at once that its peer's has come and gone"),
        pytest.param(O2cbRun, 139944319, id="a paused daemon reads of its join's progress long after the deadline"),
        pytest.param(with_one_victim(Gfs2Run), 810000044, id="one member keeps GFS2 stopped, and answers its START"),
        pytest.param(with_one_victim(Gfs2Run), 820000006, id="a member keeps GFS2 stopped until it unmounts"),
        pytest.param(with_one_victim(DlmRun), 820000332, id="a paused daemon holds up two exchanges during a START"),
        pytest.param(with_one_victim(DlmRun), 10016, id="a daemon dies right after a restart of its corosync"),
        pytest.param(with_one_victim(DlmRun), 830000112, id="a daemon that is heard again dies before the START"),
        pytest.param(with_one_victim(ReplayRun), 830000114, id="two restarted daemons meet only an outdated table"),
        pytest.param(AdministrationRun, 830000110, id="reservations are set up after a failed node's id was reused"),
        pytest.param(with_one_victim(DlmRun), 830000353, id="only a restarted joiner has made the newest START"),
        pytest.param(Gfs2Run, 850000124, id="a node makes a START after its unmount, leaves, and fails"),
        pytest.param(with_one_victim(ReservationsRun), 850000120, id="a fenced daemon wakes after a further join"),
        pytest.param(with_one_victim(Gfs2Run), 152338012, id="a refused renewal becomes a removal"),
        pytest.param(ArrayRun, 258404301, id="an operator registers the key of a node whose corosync hangs"),
        pytest.param(CopiesRun, 920000026, id="a daemon ignores its expulsion by a restarted one; fencing is manual"),
        pytest.param(ArrayRun, 736, id="a node whose key has come back unmounts, rejoins, and is the first to mount"),
        pytest.param(ReplayRun, 940000086, id="a restarted daemon inherits that a clean shutdown has cost the quorum"),
        pytest.param(ReconnectRun, 748, id="sbd fails for a lost boot, and then succeeds for the same node as unseen"),
        pytest.param(CopiesRun, 30, id="a daemon cannot start until its peer gives up waiting for corosync to stop"),
        pytest.param(with_one_victim(Gfs2Run), 951000208, id="a daemon dies in its first join after a reboot"),
        pytest.param(with_one_victim(Gfs2Run), 953000015, id="the last daemon to restart meets an adopted old table"),
        pytest.param(with_one_victim(Run), 953000003, id="o2cb_controld is replaced while the kernel refuses an rmdir"),
        pytest.param(CopiesRun, 953000167, id="a daemon decides to exit in the middle of a batch of events"),
        pytest.param(ReconnectRun, 953000082, id="corosync restarts on the quorate one of two partitioned nodes"),
        pytest.param(with_one_victim(ReplayRun), 181460035, id="a second MOUNT waits behind one that is logged"),
        pytest.param(with_one_victim(O2cbRun), 191557875, id="the winning table has missed the join of a linked node"),
        pytest.param(
            with_one_victim(OpenFilesRun), 954000103, id="MOUNTs for one volume queue up and time out in turn"
        ),
        pytest.param(with_one_victim(OpenFilesRun), 954000114, id="a stalled node is lost while the victim is paused"),
        pytest.param(ReplayRun, 961000050, id="a mount is repeated, and a new ring discards the first one's Withdraw"),
        pytest.param(with_one_victim(ReplayRun), 137328074, id="a node returns before a successor reads of the quorum"),
        pytest.param(with_one_victim(O2cbRun), 137327853, id="a lockspace ends without a uevent, and its node fails"),
        pytest.param(AdministrationRun, 137328109, id="only the machine that has reused a node id reaches the device"),
        pytest.param(with_one_victim(OpenFilesRun), 137327940, id="only two expelled, stalled nodes reach the device"),
        pytest.param(with_one_victim(OpenFilesRun), 209250795, id="an empty table ties with one rebuilt from a kernel"),
        pytest.param(AmnesiaRun, 124000910, id="only their devices can tell which of two sole members was fenced"),
        pytest.param(AmnesiaRun, 124002621, id="a table rebuilt without a handover loses to an outdated one"),
        pytest.param(AmnesiaRun, 124003565, id="the winning table is a bystander's, rebuilt without a handover"),
        pytest.param(AmnesiaRun, 124307403, id="a script fences a node, and nobody with a record of that meets it"),
        pytest.param(AmnesiaRun, 130204119, id="all members' daemons die amid a join, and another node asks to join"),
        pytest.param(AmnesiaRun, 130404318, id="a script fences a node, and then the only one with a record of that"),
        pytest.param(with_one_victim(RemovalRun), 186654464, id="a daemon is replaced during a blocking STOP"),
        pytest.param(with_one_victim(RemovalRun), 235, id="a daemon is expelled before it knows its node id"),
        pytest.param(
            with_one_victim(ReservationsRun), 130100102, id="a lock waits for its ring while links are listed"
        ),
    ],
)
def test_no_invariant_is_violated(kind, seed):
    kind(seed).go()


@pytest.mark.parametrize(
    ("kind", "seed"),
    [
        pytest.param(DlmRun, 5052, id="only a bystander has seen the reboot of a linked node"),
        pytest.param(Gfs2Run, 1240011, id="the only member unmounts and mounts again after a partition"),
        pytest.param(AmnesiaRun, 213, id="a node that was fenced unseen returns, and resets"),
    ],
)
def test_the_interlock_asks_for_no_needless_fence(kind, seed):
    assert not kind(seed).go().refusals


def test_a_node_is_exempt_from_the_invariants_only_while_it_has_no_key():
    """In this run an operator registers a node again that has lost its key without a fence."""
    run, exempt = ArrayRun(9300000), []
    cluster, poll = run.cluster, run.cluster.poll

    def watch(number, *, operator=False):
        before = cluster.life(number) in cluster.falsely_fenced
        poll(number, operator=operator)
        if operator and before and cluster.can_write(number):
            exempt.append(cluster.life(number) in cluster.falsely_fenced)

    cluster.poll = watch
    run.go()
    assert set(exempt) == {False}
