"""A fence by reservations that carries out the steps of sessions.py. Only the target's answers are made up."""

import time
from unittest.mock import Mock, PropertyMock

import pytest

from libo2cb.config import parse
from libo2cb.fence.devices import reservations
from libo2cb.fence.proof import Proof
from libo2cb.fence.scsi import abort, listing, login, record, sessions
from libo2cb.fence.scsi.disk import Disk
from protocol.frozen import FrozenMap, replace
from protocol.reservations import Session
from tests.real.fence.agents import device, script
from tests.real.fence.pair import pair
from tests.real.fence.storage import Storage
from tests.support.fence_agents import HEAD

OURS, THEIRS = (Session(f"iqn.n{number}", "iqn.disks", 1, 1) for number in (1, 2))


def answered(error="", *, late=False):
    return Mock(error=error, is_unanswered=late, connected_at=time.monotonic(), wait=lambda _: True)


@pytest.fixture
def fence(tmp_path, monkeypatch):
    """Runs n1's fence of n2 with these logins, and returns its result and the daemon's watcher."""
    n1, _ = pair(Storage(tmp_path))
    known, watcher = record.load(n1.context.run_dir), Mock()
    nodes = tuple(replace(node, sessions=(it,)) for node, it in zip(known.cluster.nodes, (OURS, THEIRS), strict=True))
    known = replace(known, cluster=replace(known.cluster, nodes=nodes), watcher=watcher)

    def read(disk, _paths):
        ports = {2: (sessions.port_of(THEIRS),)} if 2 in disk.read().keys else {}
        return sessions.Listing("", frozenset({THEIRS.target}), FrozenMap(ports))

    monkeypatch.setattr(Disk, "why_no_abort", lambda _: "it is LIO")
    monkeypatch.setattr(listing, "read", read)
    monkeypatch.setattr(abort, "UNSEEN_ABORT_SECONDS", 0.0)
    monkeypatch.setattr(reservations, "_RETRY_SECONDS", 0.0)

    def run(*logins, is_wanted=lambda: True, first_level=None, **victim):
        ours, theirs = known.cluster.nodes
        now = replace(known, cluster=replace(known.cluster, nodes=(ours, replace(theirs, **victim))))
        if first_level:
            (power,) = parse(HEAD + device("n2", first_level)).fencing.device
            tables = (power, *(table.model_copy(update={"level": 2}) for table in n1.fencing.device))
            n1.fencing = n1.fencing.model_copy(update={"device": tables})
        monkeypatch.setattr(login, "begin", begin := Mock(side_effect=logins))
        n1.context = replace(n1.context, reservations=lambda: now)
        n1.context = replace(
            n1.context, is_wanted=lambda: not victim.get("rebooted") and (not begin.called or is_wanted())
        )
        result = n1.fence()
        assert begin.call_count == len(logins)
        return result, watcher

    return run


def test_after_an_unanswered_login_the_fence_repeats_it_until_it_succeeds(fence):
    result, watcher = fence(answered("closed", late=True), None, answered("refused"), answered())
    assert (result.proved, "waiting" in result.output) == (Proof.STORAGE_LOST, False)
    assert watcher.unanswered.call_args.args[:2] == (2, {THEIRS})
    watcher.answered.assert_called_once_with(2, {THEIRS})


@pytest.mark.long
def test_after_a_refusal_it_waits_and_says_why(fence):
    result, watcher = fence(answered("Authentication failure"))
    assert result.proved is Proof.STORAGE_LOST
    assert "and the login as iqn.n2 has failed: Authentication failure" in result.output
    watcher.unanswered.assert_not_called()


@pytest.mark.long
def test_a_fence_that_is_given_up_during_its_login_proves_nothing(fence):
    result, _ = fence(Mock(is_unanswered=True, connected_at=1.0, wait=lambda _: False), is_wanted=lambda: False)
    assert result.proved is Proof.NOTHING


def test_a_login_is_not_given_up_before_it_counts_as_unanswered(fence):
    sent = Mock(connected_at=1.0, wait=lambda _: False)
    type(sent).is_unanswered = PropertyMock(side_effect=[False, False, True])
    result, watcher = fence(sent, is_wanted=lambda: False)
    assert result.proved is Proof.NOTHING
    assert [call[0] for call in watcher.method_calls] == ["begins", "unanswered", "ends"]


@pytest.fixture
def switch(tmp_path):
    """A power device that leaves a trace when it is called."""
    return script(tmp_path / "switch", f'grep -q action=off && touch "{tmp_path}/off"')


def test_another_device_is_not_enough_after_an_unanswered_login(fence, switch, tmp_path):
    result, _ = fence(answered("refused"), answered(), first_level=switch, unanswered=frozenset({THEIRS}))
    assert (result.proved, (tmp_path / "off").exists()) == (Proof.OFF, True)


def test_no_device_acts_on_a_new_boot(fence, switch, tmp_path, monkeypatch):
    monkeypatch.setattr(sessions, "NEW_BOOT_SECONDS", 0.2)
    victim = {"member": True, "awaited": True, "rebooted": True, "sessions": (), "unanswered": frozenset({THEIRS})}
    result, _ = fence(answered("refused"), answered(), first_level=switch, **victim)
    assert (result.proved, (tmp_path / "off").exists()) == (Proof.OFF, False)
    assert "preempted" not in result.output
    assert "n2 has rebooted, and gets 0.2 s to log in itself" in result.output
