"""States of the mind, for the sides that read it."""

from libo2cb.engine.port import ChannelMember, ConfiguredNode
from ocfs2_controld.core.state import Channel, Engine, Local, Settings, State
from protocol.frozen import FrozenMap
from protocol.group import Group, GroupTable, ViewMember
from protocol.identity import Life, Ring

A, B, C = (ChannelMember(node, 100 + node) for node in (1, 2, 3))


def state_of(*daemons: ChannelMember, **lockspaces: tuple[int, ...]) -> State:
    """That of the first of these daemons, with quorum, and with these nodes in each lockspace."""
    ring, me = Ring(4, 1), daemons[0]
    nodes = tuple(ConfiguredNode(n, f"n{n}", f"10.0.0.{n}") for n in (1, 2, 3))
    groups = {name: Group(tuple(Life(n, "boot") for n in members)) for name, members in lockspaces.items()}
    here = {name: Local(region=True, running=True) for name, members in lockspaces.items() if me.node in members}
    return State(
        Settings("boot", "run", me.pid),
        engine=Engine(up=True, local=me.node, nodes=nodes, ring=ring, quorate=True),
        channel=Channel(ring, tuple(ViewMember(it.node, it.pid) for it in daemons), change="change"),
        table=GroupTable(FrozenMap(groups)),
        locals=FrozenMap(here),
    )
