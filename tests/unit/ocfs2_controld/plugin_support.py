"""Contexts and controller states for tests of plugins."""

import time

from libo2cb.config import parse
from libo2cb.daemon.logs import Logger, Origin
from libo2cb.engine.port import ChannelMember, ConfiguredNode
from ocfs2_controld.core.cluster import Channel, Engine
from ocfs2_controld.core.filesystem import Local
from ocfs2_controld.core.plugin import PluginSpec
from ocfs2_controld.core.state import State
from ocfs2_controld.drivers.links.driver import LINKS
from ocfs2_controld.runtime.plugin_host import PluginHost, PluginSlot
from protocol.frozen import FrozenMap
from protocol.group import Group, GroupTable, ViewMember
from protocol.identity import Life, Ring
from tests.support.settings import settings_for

A, B, C = (ChannelMember(node, 100 + node) for node in (1, 2, 3))


def host_of(specs, run, hub="/nowhere", node=1, post=print, *, fencing=None):
    """A plugin host on a sandbox node. Its log is in `host.logged`."""
    config = parse(
        f'[engine]\nkind="sandbox"\nhub="{hub}"\nnode="n{node}"\n[kernel]\ndriver="dlm"\nroot="{run}/kernel"\n'
        f'[sockets]\nordering="{run}/o"\nclients="{run}/c"\nrun="{run}"\n[fencing]\ncommand=["/bin/true"]\n'
    )
    config = config.model_copy(update={"fencing": fencing or config.fencing})
    logged = []
    logger = Logger(Origin("ocfs2_controld", "run", "boot"), hear=logged.append)
    logger.close()  # no thread is left behind; `hear` and the log buffer still work
    host = PluginHost(specs, config, logger, post, print, now=time.monotonic)
    host.logged = logged
    return host


def context_on(hub, node, run):
    """The context for a plugin that a test constructs itself."""
    return PluginSlot(host_of((), run, hub.path, node), PluginSpec("test", "", bool, ""))


def state_of(*daemons: ChannelMember, **lockspaces: tuple[int, ...]) -> State:
    """The state of the first of these daemons, with quorum, and with these nodes in each lockspace."""
    ring, me = Ring(4, 1), daemons[0]
    nodes = tuple(ConfiguredNode(n, f"n{n}", f"10.0.0.{n}") for n in (1, 2, 3))
    groups = {name: Group(tuple(Life(n, "boot") for n in members)) for name, members in lockspaces.items()}
    here = {name: Local(region=True, running=True) for name, members in lockspaces.items() if me.node in members}
    return State(
        settings_for("boot", "run", me.pid, LINKS),
        engine=Engine(up=True, local=me.node, nodes=nodes, ring=ring, quorate=True),
        channel=Channel(ring, tuple(ViewMember(it.node, it.pid) for it in daemons), change="change"),
        table=GroupTable(FrozenMap(groups)),
        locals=FrozenMap(here),
    )
