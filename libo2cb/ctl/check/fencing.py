"""What happens when a node is lost, and whether the fence devices answer."""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from libo2cb.config import ConfigError, Fencing
from libo2cb.config.reading import read_text
from libo2cb.config.retyped import retyped_options
from libo2cb.engine.advice import TWO, advice
from libo2cb.engine.port import EngineUp
from libo2cb.fence import pacemaker
from libo2cb.fence.method import FenceContext
from libo2cb.fence.methods import method_for
from libo2cb.fence.scsi import topology
from libo2cb.fence.two_nodes import survivor
from libo2cb.status.check_line import CheckLine, failed, note, passed
from libo2cb.status.schema import FenceTest


def check_kind(fencing: Fencing) -> Iterator[CheckLine]:
    """What the kind of fencing means, and what is unwise in its setup."""
    yield from method_for(fencing).check_setup()


def check_second_fencer(fencing: Fencing) -> Iterator[CheckLine]:
    """Report a Pacemaker that fences this cluster while the daemons do not ask it."""
    if fencing.asks_pacemaker or method_for(fencing).description.heartbeat or not pacemaker.fences(fencing.timeout):
        return
    if fencing.is_automatic:
        what = f"Pacemaker fences this cluster, and so do these daemons: {pacemaker.TWO_FENCERS}"
        yield failed("fencing", what, f"delete the command or the [[fencing.device]] sections, and {pacemaker.USE_IT}")
    else:
        what = "Pacemaker fences this cluster, but the daemons do not learn of its fences"
        yield note("fencing", what, pacemaker.USE_IT)


def check_typed_options(path: Path) -> Iterator[CheckLine]:
    """Fail for each option in a valid configuration file that does not reach its agent as it is typed."""
    with suppress(ConfigError):
        for line, what, do in retyped_options(read_text(path)):
            yield failed("fencing", f"{path} line {line}: {what}", do)


def check_device_test(test: FenceTest) -> CheckLine:
    """Turn the result of a fence device's test into a line of the check."""
    if test.ok:
        return (note if test.caveat else passed)("fencing", test.text)
    return failed("fencing", f"{test.node}: {test.text}" if test.agent else test.text, test.do or "")


def check_partition(fencing: Fencing, engine: EngineUp, *, device_votes: bool = True) -> Iterator[CheckLine]:
    """Check that [fencing] names only nodes of the nodelist, and say which of two nodes survives a partition."""
    names = {node.number: node.name for node in engine.nodes}
    known = {name.casefold() for name in names.values()}
    for name in dict.fromkeys((fencing.survivor, *fencing.named_nodes)):
        if name and name.casefold() not in known:
            do = f"use one of {' '.join(names.values())} in controld.toml"
            yield failed("fencing", f"[fencing] names {name}, which is not in the nodelist", do)
    if len(names) != TWO or engine.votes.single_partition:
        return
    if engine.votes.device:
        if device_votes:  # otherwise the line about quorum says what is wrong
            yield passed("fencing", "two nodes: the quorum device decides who survives a partition")
    elif not engine.two_node or not fencing.is_automatic:
        alone = [name for n, name in names.items() if not engine.two_node and engine.votes.has_quorum({n}, names)]
        yield note("fencing", advice(TWO, fencing.mode, two_node=engine.two_node, alone="".join(alone[:1]))[-1])
    else:
        first = names.pop(survivor(names, fencing.survivor or ""))
        yield from method_for(fencing, FenceContext(nodes=engine.nodes)).check_race(first, *names.values())


def check_wait_for_all(fencing: Fencing, engine: EngineUp) -> Iterator[CheckLine]:
    """Warn if nodes that boot behind a broken link can have quorum beside the working ones, and would fence them.

    Of two nodes with reservations, such a node does not register while the other's key is there.
    """
    if engine.votes.together or not fencing.is_automatic:
        return
    if engine.two_node and not any(map(topology.names_reservations, fencing.device)):
        what = "with two_node and wait_for_all: 0, a node that boots behind a broken link fences the working one"
        yield note(
            "quorum", what, "delete wait_for_all in corosync.conf on both nodes; it takes effect at their restart"
        )
    elif engine.votes.shrinking:
        what = "with last_man_standing and no wait_for_all, nodes that boot behind a broken link can fence the rest"
        yield note(
            "quorum", what, "set wait_for_all: 1 in corosync.conf on all nodes; it takes effect at their restart"
        )


def check_expected_votes(engine: EngineUp) -> Iterator[CheckLine]:
    """Warn if expected_votes in corosync.conf gives quorum to nodes that boot without the others."""
    numbers = [node.number for node in engine.nodes]
    if engine.votes.expects_too_few(numbers):
        what = (
            f"expected_votes is {engine.votes.expected}, but the nodes have {engine.votes.of(numbers)} votes, so nodes"
            " that boot behind a broken link can have quorum without the others"
        )
        yield note(
            "quorum", what, "delete expected_votes in corosync.conf on all nodes; it takes effect at their restart"
        )


def check_reservations(fencing: Fencing) -> Iterator[CheckLine]:
    """Warn of SCSI keys that can change. disk_names.py warns of the names of disks."""
    tables = [(table.agent, dict(table.options)) for table in fencing.device if topology.names_reservations(table)]
    if any(
        "fence_scsi" in agent and "key" not in options and options.get("key_value") != "hash"
        for agent, options in tables
    ):
        what = "fence_scsi takes its keys from positions in the nodelist, which shift when a node is removed"
        do = (
            'update all nodes; add key_value = "hash" to the options in controld.toml on all of them; then reboot one'
            " at a time. A node keeps its old key until then, and tells the others which key it has"
        )
        yield note("fencing", what, do)
