"""What happens when a node is lost, and whether the fence devices answer."""

from collections.abc import Iterator

from libo2cb.check.line import CheckLine, fine, note, wrong
from libo2cb.config import Fencing
from libo2cb.daemon.program import trouble
from libo2cb.engine.advice import TWO, UNSAFE, advice
from libo2cb.engine.port import EngineUp
from libo2cb.fence.two_nodes import survivor
from libo2cb.status.schema import FenceTest

_AGENTS = 'set fencing.kind = "agents" in controld.toml, with a [[fencing.device]] for each node'


def of_kind(fencing: Fencing) -> Iterator[CheckLine]:
    """What a kind other than agents means."""
    if fencing.kind == "manual":
        what = (
            "manual: when a node is lost, its volumes stop on all nodes until you have switched it off and typed"
            " ocfs2_hb_ctl --fenced NODE"
        )
        yield note("fencing", what, f"to recover unattended, {_AGENTS}")
    elif fencing.kind == "none":
        yield wrong("fencing", UNSAFE, _AGENTS)
    elif fencing.kind == "command":
        if why := trouble("fencing.command", fencing.command):
            yield wrong("fencing", why, "install it, or correct controld.toml")
        else:
            yield note("fencing", f"{fencing.command[0]} is there; a command cannot be tested without fencing a node")


def of_test(test: FenceTest) -> CheckLine:
    """A device's test."""
    if test.ok:
        return fine("fencing", test.text)
    return wrong("fencing", f"{test.node}: {test.text}" if test.agent else test.text, test.do or "")


def of_cut(fencing: Fencing, engine: EngineUp, *, device_votes: bool = True) -> Iterator[CheckLine]:
    """Whether the table's names are nodes, and who of two nodes survives a cut."""
    names = {node.number: node.name for node in engine.nodes}
    known = {name.casefold() for name in names.values()}
    for name in dict.fromkeys((fencing.survivor, *fencing.named_nodes)):
        if name and name.casefold() not in known:
            do = f"write one of {' '.join(names.values())} in controld.toml"
            yield wrong("fencing", f"[fencing] names {name}, which is not in the nodelist", do)
    if len(names) != TWO:
        return
    if engine.votes.device:
        if device_votes:  # otherwise the line about quorum says what is wrong
            yield fine("fencing", "two nodes: the quorum device decides who survives a cut")
    elif not engine.two_node or fencing.way != "command":
        alone = [name for n, name in names.items() if not engine.two_node and engine.votes.suffice({n}, names)]
        yield note("fencing", advice(TWO, fencing.way, two_node=engine.two_node, alone="".join(alone[:1]))[-1])
    elif fencing.head_start:
        name = names[survivor(names, fencing.survivor or "")]
        yield fine("fencing", f"two nodes: {name} survives a cut, the other waits {fencing.head_start:g} s to fence it")
    else:
        waits = fencing.kind == "command" or any("delay" in dict(device.options) for device in fencing.device)
        what = "two nodes: after a cut each switches the other off, unless the device waits for one of them"
        yield (note if waits else wrong)("fencing", what, "set fencing.delay = 20 in controld.toml on both")
