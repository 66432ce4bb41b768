"""Rare events that once showed a fault of the daemons or of a checker, each with a seed that reaches it.

    python -m tests.simulation.rare_events EVENT... [--from A] [--to B]      search for seeds that reach these events

An event is a condition on a run. It is tried before each call of one method, and gets that call's arguments.
"""

import argparse
import sys
from collections.abc import Callable
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import reduce
from types import ModuleType
from unittest.mock import patch

from libo2cb.daemon import replacement
from libo2cb.engine.port import Reason
from libo2cb.events import Event
from o2cb_controld.actions import Grant
from ocfs2_controld import controller
from ocfs2_controld.core.actions import RunFence
from ocfs2_controld.core.machines import returned_after_fence
from ocfs2_controld.core.table import needs_fence
from ocfs2_controld.group import absence
from ocfs2_controld.group.kernel_links import reports_links
from ocfs2_controld.status.waits import waiting_since
from tests.cluster import survivors
from tests.cluster.simulated import O2CB, OCFS2
from tests.simulation.administration import AdministrationRun
from tests.simulation.amnesia import AmnesiaRun
from tests.simulation.copies import CopiesRun
from tests.simulation.dlm import DlmRun
from tests.simulation.fencing import OperatorRun, ReservationsRun
from tests.simulation.one_victim import with_one_victim
from tests.simulation.reconnect import ReconnectRun
from tests.simulation.removals import OpenFilesRun, RemovalRun
from tests.simulation.replays import ReplayRun
from tests.simulation.scheduler import Run


@dataclass(frozen=True)
class RareEvent:
    """A condition, and a seed of this kind of run that meets it.

    Attributes:
        before: a method of the run, such as "cluster.kill_ocfs2", or a module and the name of one of its functions.
        happens: gets the run and the arguments of each such call.
    """

    kind: type
    seed: int
    before: str | tuple[ModuleType, str]
    happens: Callable[..., object]

    @contextmanager
    def watching(self, run):
        """Yield a list that gets the simulated time of each occurrence in this run."""
        owner, name = self._place_in(run)
        function, times = getattr(owner, name), []

        def watched(*args, **options):
            if self.happens(run, *args, **options):
                times.append(run.cluster.now)
            return function(*args, **options)

        with patch.object(owner, name, watched):
            yield times

    def _place_in(self, run):
        if isinstance(self.before, tuple):
            return self.before
        *path, name = self.before.split(".")
        return reduce(getattr, path, run), name


EVENTS: dict[str, RareEvent] = {}


def pinned(kind, seed, *, before):
    """Enter the decorated condition into EVENTS."""

    def enter(happens):
        EVENTS[happens.__name__] = RareEvent(kind, seed, before, happens)
        return happens

    return enter


def _ring_of(cluster, n):
    return [cluster.nodes[member] for member in cluster.engine.engines[n].members]


# Waits and locks.


@pinned(OperatorRun, 900196, before="cluster._note")
def an_overdue_answer_is_the_only_wait(_run, node, daemon, entry):
    if daemon != OCFS2 or entry.event is not Event.WAITING:
        return False
    state, overdue = node.ocfs2, set()
    for local in state.locals.values():
        if local.awaited_since is not None:
            overdue.add(local.awaited_since + state.settings.grace_seconds)
    return overdue and set(waiting_since(state)) == overdue


def _queued_mounts(node, fs):
    return [mount for mount in node.ocfs2.driver.pending_mounts(node.ocfs2) if mount.fs == fs]


@pinned(with_one_victim(ReplayRun), 181460035, before="cluster._note")
def a_second_mount_waits_behind_one_that_is_logged(run, node, _daemon, entry):
    if entry.event is not Event.MOUNT_ASKED:
        return False
    queued = _queued_mounts(node, dict(entry.fields)["fs"])
    return len(queued) > 1 and queued[0].since + run.cluster.report_after < run.cluster.now


@pinned(with_one_victim(OpenFilesRun), 954000103, before="cluster._note")
def a_mount_fails_while_a_later_one_for_its_volume_waits(run, node, _daemon, entry):
    fields = dict(entry.fields)
    if entry.event is not Event.MOUNT_ANSWERED or fields["code"] == 0:
        return False
    return any(mount.since < run.cluster.now for mount in _queued_mounts(node, fields["fs"]))


@pinned(Run, 900120, before="cluster._note")
def a_daemon_is_killed_while_its_lock_is_being_granted(_run, node, daemon, entry):
    if daemon != O2CB or entry.event is not Event.LOCK_ASKED:
        return False
    return any(isinstance(it, Grant) and it.connection != node.connection for it in node.o2cb_todo)


# Daemons that end, and their successors.


@pinned(ReservationsRun, 900260, before="cluster.kill_ocfs2")
def a_restarted_daemon_dies_after_the_grace_time_without_a_state_exchange(run, n):
    cluster = run.cluster
    state = cluster.nodes[n].ocfs2
    has_not_rejoined = state is not None and state.table is None and cluster.life(n) in cluster.fallen
    return has_not_rejoined and cluster.now >= cluster._started_at[n] + cluster.grace


@pinned(with_one_victim(DlmRun), 10016, before="cluster.kill_ocfs2")
def a_daemon_dies_amid_a_start_right_after_a_restart_of_its_corosync(run, n):
    if f"-- engine stop {n}" not in run.trace:
        return False
    for peer in run.cluster.nodes.values():
        if peer.number != n and peer.ocfs2 is not None and absence._holds_up(peer.ocfs2, n):
            returned_at = peer.ocfs2.engine.appeared.get(n, 0.0)
            return returned_at > 0.0 and run.cluster.now < returned_at + absence.STABLE_SECONDS
    return False


@pinned(AdministrationRun, 900001, before="cluster._check_away")
def the_daemon_of_a_returning_node_exits_before_its_statement(run, node, running, event):
    only_daemons_left = event.left and all(why is not Reason.NODEDOWN for _, why in event.left)
    return only_daemons_left and running - run.cluster._running(node.number) and node.ocfs2.table is not None


@pinned(CopiesRun, 30, before="_is_locked_out")
def a_daemon_cannot_start_until_its_peer_gives_up_waiting_for_corosync_to_stop(run, node):
    return node.ocfs2 is None and not run.cluster.choices()


@pinned(with_one_victim(Run), 953000003, before="cluster._note")
def o2cb_controld_is_replaced_while_the_kernel_refuses_an_rmdir(_run, _node, daemon, entry):
    if daemon != O2CB or entry.event is not Event.EXITING:
        return False
    cause = dict(entry.fields)["cause"].lower()
    return cause.startswith(replacement.cause("")) and ("ebusy" in cause or "resource busy" in cause)


@pinned(CopiesRun, 953000167, before="cluster._ocfs2_step")
def a_daemon_decides_to_exit_in_the_middle_of_a_batch_of_events(run, state, taken):
    if len(taken) < 2 or state.shutdown is not None:
        return False
    before_the_last, _ = controller.step(state, run.cluster.now, taken[:-1])
    return before_the_last.shutdown is not None


@pinned(with_one_victim(RemovalRun), 186654464, before="cluster.start_successor")
def a_daemon_is_replaced_during_a_blocking_stop(run):
    return any(run.cluster.is_survivor(node) and node.ocfs2 is None for node in run.cluster.nodes.values())


# Fences.


def _disks_without_keys_give_no_answer(run, n):
    state = run.cluster.nodes[n].ocfs2
    return run.cluster.san.wiped and state is not None and state.fencing.self_check.silence


@pinned(ReservationsRun, 820000059, before="faults.restore_access")
def a_survivor_returns_to_an_array_that_has_lost_its_keys(run, n):
    return _disks_without_keys_give_no_answer(run, n)


@pinned(ReconnectRun, 820000047, before="faults.restore_access")
def a_survivor_returns_to_such_an_array_with_an_administrator_at_work(run, n):
    return _disks_without_keys_give_no_answer(run, n)


@pinned(AdministrationRun, 830000110, before="cluster.can_fence")
def reservations_are_to_fence_a_boot_whose_node_id_was_reused(run, node, life):
    return run.cluster.uses_reservations(node.number) and run.cluster.is_replaced(life)


@pinned(AdministrationRun, 137328109, before="cluster._ocfs2_act")
def the_machine_that_has_reused_a_node_id_fences_the_former_one(_run, node):
    action = node.ocfs2_todo[0]
    return isinstance(action, RunFence) and action.life.node == node.number


@pinned(ReconnectRun, 953000082, before="fault")
def corosync_restarts_on_the_other_one_of_two_partitioned_nodes(run, name, *args):
    if name != "short cut" or len(run.cluster.configured) != 2:
        return False
    target, _, meanwhile = args
    return any(fault[0] == "restart corosync" and fault[1] != target for _, fault in meanwhile)


@pinned(with_one_victim(OpenFilesRun), 954000114, before=(survivors, "_needs_operator"))
def the_survivors_need_the_vote_of_a_silent_daemon(_run, cluster, ring, _fs):
    return survivors._needs_a_silent_vote(cluster, ring)


@pinned(with_one_victim(OpenFilesRun), 137327940, before=(survivors, "_needs_operator"))
def only_stalled_nodes_reach_the_fence_device(_run, cluster, ring, _fs):
    members = [node for node in ring if node.ocfs2 is not None and node.ocfs2.table is not None]
    for member in members:
        for life in needs_fence(member.ocfs2.table):
            fencers = [node for node in members if cluster.can_fence(node, life)]
            if fencers and all(cluster.is_stalled(node) and not cluster.is_survivor(node) for node in fencers):
                return True
    return False


# What the daemons have missed or forgotten.


@pinned(AmnesiaRun, 124307403, before="cluster._cannot_know_of_fence")
def a_script_fences_a_node_and_nobody_with_a_record_of_that_meets_it(run, node, life):
    return type(run.cluster)._cannot_know_of_fence(run.cluster, node, life)


@pinned(AmnesiaRun, 130404318, before="cluster._cannot_know_of_fence")
def a_script_fences_a_node_and_then_the_only_one_with_a_record_of_that(run, node, life):
    cluster = run.cluster
    has_met_a_record = any((it.number, life.node) in cluster.informed for it in _ring_of(cluster, node.number))
    return has_met_a_record and type(cluster)._cannot_know_of_fence(cluster, node, life)


@pinned(AmnesiaRun, 130204119, before="cluster._has_reason_6")
def a_joiner_resets_after_the_daemons_of_all_members_have_died_amid_its_join(run, node):
    return not run.cluster._may_be_fenced_unawares(node)


def _completed_exchange(node, entry):
    return list(node.ocfs2.channel.statements.values()) if entry.event is Event.CHANGE_COMPLETE else []


def _meets_no_fellow_member(own, statements):
    """Whether this restarted daemon has a lockspace that no other member of the exchange has, and no table lists."""
    if own.table is not None:
        return False
    for fs in own.claims:
        others = [it for it in statements if it is not own]
        tables = [it.table for it in others if it.table is not None]
        is_listed = any(fs in table.groups and own.life in table.groups[fs].members for table in tables)
        looks_outdated = any(table.newest >= own.claims[fs].started for table in tables)
        if reports_links(own, fs) and looks_outdated and not is_listed and not any(fs in it.claims for it in others):
            return True
    return False


@pinned(AmnesiaRun, 124003565, before="cluster._note")
def a_restarted_sole_member_meets_only_a_bystanders_table_that_looks_newer(_run, node, _daemon, entry):
    statements = _completed_exchange(node, entry)
    own = next((it for it in statements if it.life == node.life), None)
    return own is not None and _meets_no_fellow_member(own, statements)


@pinned(DlmRun, 5052, before="cluster._note")
def only_a_bystander_has_seen_the_reboot_of_a_linked_node(run, node, _daemon, entry):
    statements = _completed_exchange(node, entry)
    present = {it.life.node for it in statements}
    for fs, local in node.ocfs2.locals.items() if statements else ():
        for number, life in local.links.items():
            knowing = [it for it in statements if it.table is not None and life in it.table.fenced]
            if number not in present and knowing and not any(fs in it.claims for it in knowing):
                return run.cluster.nodes[number].life != life
    return False


@pinned(AmnesiaRun, 213, before="cluster._note")
def a_node_that_was_fenced_unseen_returns_and_reports_its_stale_mount(_run, node, _daemon, entry):
    statements = _completed_exchange(node, entry)
    for stale in statements:
        must_reset = stale.life.node in node.ocfs2.evictions and stale.life not in returned_after_fence(statements)
        if must_reset and stale.claims and any(it.witnessed.get(stale.life.node) == frozenset() for it in statements):
            return True
    return False


def reached(run, names):
    """Play a run, and return those of these events that happen in it.

    Raises:
        InvariantViolation: an invariant is violated.
    """
    with ExitStack() as stack:
        times = {name: stack.enter_context(EVENTS[name].watching(run)) for name in names}
        run.go()
    return [name for name in names if times[name]]


def search(names, seeds):
    """Print each seed that reaches one of these events, until all have one. Return those that have none."""
    missing = list(names)
    for seed in seeds:
        for kind in dict.fromkeys(EVENTS[name].kind for name in missing):
            for name in reached(kind(seed), [name for name in missing if EVENTS[name].kind is kind]):
                print(f"{name}: seed {seed}", flush=True)
                missing.remove(name)
        if not missing:
            break
    return missing


def main():
    """Run the command."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.simulation.rare_events",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("events", nargs="+", choices=EVENTS, metavar="EVENT", help="the name of a condition")
    parser.add_argument("--from", dest="first", type=int, default=0, help="the first seed")
    parser.add_argument("--to", dest="last", type=int, help="one beyond the last seed; 10,000 more than the first")
    options = parser.parse_args()
    last = options.last or options.first + 10_000
    missing = search(options.events, range(options.first, last))
    for name in missing:
        print(f"{name}: no seed below {last} reaches it; go on with --from {last}, or write the event as a transcript")
    return 1 if missing else 0


if __name__ == "__main__":
    sys.exit(main())
