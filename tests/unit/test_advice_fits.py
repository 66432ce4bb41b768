"""Advice must fit the setup in which it is shown: every message is produced in every setup, and checked by rules.

A rule says which words need which setup. A new driver or engine is covered automatically. Each rule must match some
message, so that none remains for words that are no longer used.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import replace
from functools import cache
from io import StringIO
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple, get_args
from unittest.mock import patch

import pytest

from libo2cb.config import Engine, Kernel
from libo2cb.ctl import hb_ctl
from libo2cb.engine.corosync import nodelist
from libo2cb.engine.corosync.callbacks import Value
from libo2cb.engine.port import EngineDown, EngineUp, Members
from libo2cb.engine.votes import DEFAULT_VOTES, Votes
from libo2cb.kernel.dlm.real import RealDlm
from libo2cb.status.facts import Facts
from libo2cb.status.screens import headline, status
from libo2cb.status.setup import Setup
from libo2cb.tools import mount, umount
from protocol.identity import Ring
from tests.cluster.simulated import SimulatedCluster
from tests.support.reports import report
from tests.unit import group_scenarios, node_scenarios
from tests.unit.node_scenarios import NODES
from tests.unit.tool_daemons import IMAGE

LABELS: Final = (b"cman", b"o2cb", b"pcmk", b"\0\0\0\0")
"""Cluster stacks of volumes; the last one has none."""


class Case(NamedTuple):
    """What a node runs with, and how votes are counted."""

    setup: Setup
    votes: Votes = DEFAULT_VOTES
    two_node: bool = False

    def __str__(self) -> str:
        counted = "two_node" if self.two_node else next((k for k, v in VOTES.items() if v == self.votes), "")
        return " ".join(filter(None, (self.setup.driver, self.setup.engine, counted)))


VOTES: Final[Mapping[str, Votes]] = {
    "qdevice": Votes(device=2),
    "unequal": Votes(uneven=((1, 3),)),
    "too_many": Votes(expected=9),
    "last_man_standing": Votes(shrinking=True, together=True),
    "wait_for_all": Votes(together=True),
}


class Rule(NamedTuple):
    """A pattern, and the setups in which it may appear."""

    words: str
    fits: Callable[[Case], bool]


def corosync(case: Case) -> bool:
    return case.setup.engine == "corosync"


def systemd(case: Case) -> bool:
    return case.setup.engine != "sandbox"


def links(case: Case) -> bool:
    """Whether links determine liveness. With disk heartbeat the kernels do, without a daemon."""
    return case.setup.driver != "classic"


def real(case: Case) -> bool:
    return case.setup.real_kernel


def dlm(case: Case) -> bool:
    return case.setup.driver == "dlm"


RULES: Final = (
    Rule(r"corosync|cmap|nodeid\b|/etc/hosts", corosync),
    Rule(r"systemctl|systemd", systemd),
    Rule(r"systemctl \w+ o2cb_controld", lambda c: systemd(c) and real(c)),
    Rule(r"o2cb_sandbox", lambda c: not corosync(c) or not real(c)),
    Rule(r"off, make sure|start ocfs2_controld on \S+;", lambda c: corosync(c) or real(c)),
    Rule(r"modprobe|configfs|debugfs|dmesg|/sys/|as root", real),
    Rule(r"kernel\.root", lambda c: not real(c)),
    Rule(r"beats? on|on the disk|disk heartbeat o[nf]|heartbeat on disk|of ocfs2-tools", lambda c: not links(c)),
    Rule(r"start\w*:? .*ocfs2_controld|fence ack|fencing|LINKS|\blinks?\b|volumes in use|relabel", links),
    Rule(r"(?i)lockspace|\bdlm\b|ocfs2_stack_user", dlm),
    Rule(
        r"ocfs2_nodemanager|\bregions?\b|REGION|nothing is frozen|with links|umount works",
        lambda c: not dlm(c),
    ),
    Rule(r"quorum\b|quorate|nothing can be mounted", links),
    Rule(r"quorum device|qdevice", lambda c: links(c) and c.votes.device > 0),
    Rule(r"expected_votes", lambda c: links(c) and c.votes.expected > 0),
    Rule(r"wait_for_all", lambda c: links(c) and c.votes.together),
    Rule(r"two_node gives", lambda c: links(c) and c.two_node),
    Rule(r"without two_node", lambda c: links(c) and not c.two_node),
    Rule(r"only \S+ has quorum", lambda c: links(c) and bool(c.votes.uneven)),
)


def of_nodes(case: Case) -> Iterator[node_scenarios.Node]:
    """Each scenario of o2cb_controld that this driver can reach, at several times."""
    setup = case.setup
    scenarios = [
        scenario
        for scenario in vars(node_scenarios).values()
        if callable(scenario) and getattr(scenario, "__annotations__", {}).keys() == {"setup", "return"}
    ]
    assert len(scenarios) > 15
    linked = {node_scenarios.readdressed, node_scenarios.a_dead_node_is_linked, node_scenarios.address_reassigned}
    beating = {node_scenarios.removed_node_heartbeats, node_scenarios.heartbeat_unreadable}
    renumbered = {node_scenarios.renumbered, node_scenarios.another_was_renumbered}
    listening = {node_scenarios.port_taken, node_scenarios.address_not_local}
    never = linked if setup.driver == "classic" else beating
    never |= set() if setup.engine == "corosync" else renumbered
    never |= listening if setup.driver in {"sandbox", "dlm"} else set()
    for scenario in scenarios:
        if scenario not in never:
            for seconds in (0.0, 6.0, 66.0):
                node = scenario(setup)
                node.after(seconds)
                yield node


def counting(case: Case) -> Iterator[node_scenarios.Node]:
    """Clusters of two and three nodes with these vote settings, as their membership changes."""
    setup, votes = case.setup, case.votes
    for size in (2, 3):
        up = EngineUp("prod", 1, NODES[:size], two_node=case.two_node and size == 2, votes=votes)
        for here in range(1, size + 1):
            members = tuple(range(1, here + 1))
            for event in (None, EngineDown("it went away"), EngineUp("other", 1, NODES)):
                # The sandbox counts one vote a node, and waits for nobody. On O2CB all members have quorum.
                quorate = setup.engine == "o2cb" or (setup.engine == "sandbox" and 2 * here > size)
                node = node_scenarios.Node(setup).feed(up, Members(Ring(9, 1), quorate, members, members, ()))
                node.feed(*filter(None, (event,)))
                node.after(6.0)
                yield node
    if corosync(case):
        yield node_scenarios.Node(setup).feed(engine_up_from_corosync())


def engine_up_from_corosync() -> EngineUp:
    """A large cluster of unnamed nodes, two of which share a nodeid."""
    keys: dict[str, Value] = {"totem.cluster_name": "my-shop, too"}
    for place in range(130):
        keys[f"nodelist.node.{place}.nodeid"] = max(place, 1)
        keys[f"nodelist.node.{place}.ring0_addr"] = f"10.0.0.{place + 1}"
    found = nodelist.read(keys, 1, "db1", {})
    assert len(found.notes) > 100
    return EngineUp(found.cluster, 1, *found.event_fields)


@cache
def clusters(setup: Setup) -> tuple[SimulatedCluster, ...]:
    """Each scenario of ocfs2_controld."""
    scenarios = [
        scenario
        for scenario in vars(group_scenarios).values()
        if callable(scenario) and getattr(scenario, "__annotations__", {}).keys() == {"setup", "return"}
    ]
    assert len(scenarios) > 9
    return tuple(cluster for scenario in scenarios if has_quorum(cluster := scenario(setup)) or setup.engine != "o2cb")


def has_quorum(cluster: SimulatedCluster) -> bool:
    return all(node.ocfs2.engine.quorate for node in cluster.nodes.values() if node.power and node.ocfs2 is not None)


def of_groups(case: Case) -> Iterator[Facts]:
    """Each scenario of ocfs2_controld, as each node sees it."""
    for cluster in clusters(case.setup) if links(case) else ():
        for number, node in cluster.nodes.items():
            if node.power and node.ocfs2 is not None:
                engine = node.ocfs2.engine
                node.ocfs2.engine = replace(engine, votes=case.votes, two_node=case.two_node)
                yield Facts(ocfs2=report(cluster, number, driver=case.setup.driver), setup=case.setup)
                node.ocfs2.engine = engine


def logged(case: Case) -> Iterator[str]:
    for cluster in clusters(case.setup) if links(case) else ():
        assert isinstance(cluster, group_scenarios.RecordingCluster)
        yield from cluster.causes


def of_tools(setup: Setup) -> Iterator[str]:
    """The tools' output for each kind of volume while no daemon runs."""
    with TemporaryDirectory() as name, patch("libo2cb.choose.choose_dlm", lambda _: RealDlm(name)):
        home = Path(name)
        lines = [f'[engine]\nkind = "{setup.engine}"']
        lines += [f'hub = "{home}/hub.sock"\nnode = "n1"'] if setup.engine == "sandbox" else []
        lines += ['[fencing]\nkind = "manual"']
        lines += [f'[kernel]\ndriver = "{setup.driver}"']
        # With dlm a root names the sandbox. Without one the tools go to /sys, for which an empty directory stands here.
        lines += [] if setup.driver == "dlm" and setup.real_kernel else [f'root = "{home}/n1/kernel"']
        lines += [f'[sockets]\nclients = "{home}/c"\nordering = "{home}/o"\nrun = "{home}/run"']
        config = home / "controld.toml"
        config.write_text("\n".join(lines))
        volume = home / "volume"
        (home / "point").mkdir()
        commands: list[tuple[Callable[[list[str]], int], list[str]]] = [
            (hb_ctl.main, ["-I"]),
            (hb_ctl.main, ["-P", "-d", str(volume)]),
            (hb_ctl.main, ["-K", "-d", str(volume), "mine"]),
            (hb_ctl.main, ["--fenced", "n3"]),
            (hb_ctl.main, ["--replace"]),
            (hb_ctl.main, ["--replace", "ocfs2_controld"]),
            (umount.main, [str(home / "point")]),
        ]
        for label in LABELS:
            volume.write_bytes(IMAGE.read_bytes().replace(b"cman", label))
            for command, arguments in (*commands, (mount.main, [str(volume), str(home / "point")])):
                received = StringIO()
                with redirect_stderr(received), redirect_stdout(received):
                    command([*arguments, "--config", str(config)])
                yield from received.getvalue().replace(name, "HOME").splitlines()


@cache
def shown_lines(case: Case) -> tuple[str, ...]:
    """Every line that an operator reads in this setup."""
    lines: list[str] = []
    plain = case.votes == DEFAULT_VOTES and not case.two_node
    for node in (*counting(case), *(of_nodes(case) if plain else ())):
        lines += [*status(node.facts()), headline(node.facts()), *node.causes]
    for facts in of_groups(case):
        lines += [*status(facts), headline(facts)]
    if plain:
        lines += [*logged(case), *of_tools(case.setup)]
    return tuple(dict.fromkeys(lines))


def cases() -> list[Case]:
    drivers = get_args(get_args(Kernel.__annotations__["driver"])[0])
    engines = get_args(get_args(Engine.__annotations__["kind"])[0])
    found = [
        Case(Setup(driver, engine, *(("n1", "/box") if engine == "sandbox" else ())))
        for driver, engine in product(drivers, engines)
        if engine != "o2cb" or driver == "dlm"  # the configuration allows no other
    ]
    counted = [case for case in found if corosync(case) and real(case)]
    found += [case._replace(votes=votes) for case in counted for votes in VOTES.values()]
    return [*found, *(case._replace(two_node=True) for case in counted)]


@pytest.mark.parametrize("case", cases(), ids=str)
def test_no_message_names_what_its_setup_lacks(case: Case) -> None:
    wrong = [
        f"{rule.words}: {line}"
        for rule in RULES
        if not rule.fits(case)
        for line in shown_lines(case)
        if re.search(rule.words, line)
    ]
    assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.words)
def test_each_rule_matches_some_message(rule: Rule) -> None:
    assert any(re.search(rule.words, line) for case in cases() if rule.fits(case) for line in shown_lines(case))
