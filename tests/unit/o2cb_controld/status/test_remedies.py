"""A wait that needs an operator gives ACTION, exit code 2 and a command. A transient wait does not."""

from collections.abc import Callable

import pytest

from libo2cb.status.finding import Verdict
from libo2cb.status.screens import status
from libo2cb.status.verdict import exit_code
from o2cb_controld import events as ev
from tests.support.reports import mentions
from tests.unit.node_scenarios import (
    Node,
    a_dead_node_is_linked,
    address_not_local,
    address_reassigned,
    another_was_renumbered,
    cluster_creation_denied,
    cluster_renamed,
    duplicate_address,
    heartbeat_unreadable,
    invalid_local_node,
    invalid_node_number,
    kernel_fails,
    no_tree,
    node_creation_denied,
    port_taken,
    readdressed,
    removed_from_nodelist,
    removed_node_heartbeats,
    renumbered,
    still_connected,
)


@pytest.mark.parametrize(
    ("scenario", "words"),
    [
        (renumbered, "systemctl restart corosync"),
        (another_was_renumbered, "restart"),
        (removed_from_nodelist, "nodelist"),
        (invalid_local_node, "IPv4"),
        (invalid_node_number, "restart"),
        (duplicate_address, "another address"),
        (cluster_renamed, "systemctl restart ocfs2_controld o2cb_controld"),
        (address_not_local, "10.0.0.1"),
        (port_taken, "7777"),
        (node_creation_denied, "root"),
        (kernel_fails, "dmesg"),
        (no_tree, "modprobe ocfs2_nodemanager"),
        (cluster_creation_denied, "root"),
        (removed_node_heartbeats, "unmount F on n3"),
        (heartbeat_unreadable, "mount -t debugfs"),
        (readdressed, "unmount"),
    ],
    ids=lambda value: value.__name__ if callable(value) else "",
)
def test_state_that_needs_an_operator_reports_action_and_a_remedy(scenario: Callable[[], Node], words: str) -> None:
    node = scenario()
    found = node.after(6.0)
    assert found[0].verdict is Verdict.ACTION, status(node.facts())
    assert exit_code(found) == 2
    remedies_of = [text for finding in found for key, text in finding.lines if key == "do"]
    assert any(words in text for text in remedies_of), status(node.facts())
    assert Verdict.CHANGING not in {finding.verdict for finding in found}, "one problem is reported twice"


@pytest.mark.parametrize(
    "scenario", [still_connected, a_dead_node_is_linked, address_reassigned], ids=lambda s: s.__name__
)
def test_transient_state_is_reported_as_changing(scenario: Callable[[], Node]) -> None:
    found = scenario().after(6.0)
    assert {finding.verdict for finding in found} == {Verdict.CHANGING}
    assert exit_code(found) == 1


def test_transient_state_needs_an_operator_after_a_minute() -> None:
    assert still_connected().after(59.0)[0].verdict is Verdict.CHANGING
    found = still_connected().after(66.0)
    assert found[0].verdict is Verdict.ACTION
    assert mentions(found[0], "dmesg")


def test_restart_clears_the_entries_of_another_cluster_but_replace_does_not() -> None:
    assert cluster_renamed().feed(ev.Signal("SIGTERM")).kernel.cluster == ""
    assert cluster_renamed().feed(ev.Replace()).kernel.nodes
    assert not cluster_renamed().state.totals.surprises, "the engine's membership event is not unexpected"


def test_remedy_is_logged_once() -> None:
    node = no_tree()
    node.after(20.0)
    (output,) = [cause for cause in node.logged if "; do: " in cause]
    assert output.endswith("do: modprobe ocfs2_nodemanager, with configfs mounted on /sys/kernel/config")
