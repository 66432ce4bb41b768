"""The scenarios in which a daemon of n1 is killed: their setup, their action, and how their end is detected.

The end is detected from logs, the mount table and commands, never from a report of n1: a report request is a socket
call too, and would be counted among those of the scenario.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from libo2cb.sandbox.homes import NodeSettings
from tests.process.lab import O2CB, OCFS2, Lab, Tool, Volume

MANUAL: Final = NodeSettings(fencing="manual")
COMMAND: Final = NodeSettings(join_delay=0.5)
"""A restarted daemon may not know of a fence; with a short delay it soon fences a node that is off.

All engines are up before the first daemon, so a starting node is never taken for an absent one.
"""

POINT: Final = "/vm"


@dataclass(slots=True)
class Stage:
    """One run of a scenario.

    Attributes:
        lab: the cluster.
        volume: used only in this run.
        address: a new address for a returning node.
        tools: the commands that were started.
    """

    lab: Lab
    volume: Volume
    address: str
    tools: list[Tool] = field(default_factory=list)

    def mount(self, *names: str) -> None:
        """Mount, and wait until the group has settled."""
        for name in names:
            self.lab[name].mount(self.volume, POINT)
        self.lab[names[0]].group(self.volume, members=sorted(names), links=[int(n[1:]) for n in sorted(names)])
        self.lab.rest()

    def ended(self) -> bool:
        """Whether all commands have ended."""
        return all(tool.ended() for tool in self.tools)

    def logged(self, event: str, **fields: object) -> bool:
        """Whether n1's ocfs2_controld has logged this in this run."""
        return bool(self.lab["n1"].lines(OCFS2, event, fs=self.volume.uuid, **fields))

    def closed(self, number: int) -> bool:
        """Whether n1 has released its lock on a node."""
        return bool(self.lab["n1"].lines(OCFS2, "lock_closed", number=number))

    def finished(self, members: int) -> bool:
        """Whether n1 has finished a START with this many members."""
        return any(len(line["members"]) == members for line in self.lab["n1"].lines(OCFS2, "group_finished"))


@dataclass(frozen=True, slots=True)
class Scenario:
    """A scenario during which a daemon of n1 is killed.

    Attributes:
        name: for display, and part of each site.
        settings: of the lab that it needs.
        before: what happens before strace is attached.
        begin: starts the scenario, without waiting for n1.
        over: whether the scenario is complete, in a run without a kill.
    """

    name: str
    settings: NodeSettings
    before: Callable[[Stage], None]
    begin: Callable[[Stage], None]
    over: Callable[[Stage], bool]


def _nothing(_stage: Stage) -> None:
    pass


def _mount(name: str) -> Callable[[Stage], None]:
    return lambda stage: stage.tools.append(stage.lab[name].begin_mount(stage.volume, POINT))


def _umount(name: str) -> Callable[[Stage], None]:
    return lambda stage: stage.tools.append(stage.lab[name].tool("umount", POINT))


def _off(stage: Stage) -> None:
    stage.lab.power_off("n2")


def _dies_and_waits(stage: Stage) -> None:
    """n2 dies while mounted and is not acknowledged yet, so its change is queued and its link remains."""
    n1 = stage.lab["n1"]
    stage.mount("n1", "n2")
    n1.mark()
    stage.lab.power_off("n2")
    n1.event(OCFS2, "group_stopped", fs=stage.volume.uuid)
    n1.event(O2CB, "change_queued", number=2)


def _returns(stage: Stage) -> None:
    stage.lab.power_on("n2", stage.address)


def _recovered(stage: Stage) -> bool:
    return bool(stage.finished(1) and stage.lab["n1"].lines(O2CB, "node_removed", number=2))


def _is_new(stage: Stage) -> bool:
    made = stage.lab["n1"].lines(O2CB, "node_made", number=2, address=stage.address)
    return bool(stage.finished(1) and made)


SCENARIOS: Final = (
    Scenario(
        "mount",
        COMMAND,
        _nothing,
        _mount("n1"),
        lambda s: s.ended() and s.finished(1) and s.logged("mount_result", code=0),
    ),
    Scenario(
        "join",
        COMMAND,
        lambda s: s.mount("n2"),
        _mount("n1"),
        lambda s: s.ended() and s.finished(2) and s.logged("mount_result", code=0),
    ),
    Scenario(
        "welcome",
        COMMAND,
        lambda s: s.mount("n1"),
        _mount("n2"),
        lambda s: s.ended() and s.finished(2),
    ),
    Scenario(
        "unmount",
        COMMAND,
        lambda s: s.mount("n1", "n2"),
        _umount("n1"),
        lambda s: s.ended() and s.logged("region_removed"),
    ),
    Scenario(
        "farewell",
        COMMAND,
        lambda s: s.mount("n1", "n2"),
        _umount("n2"),
        lambda s: s.ended() and s.finished(1) and s.closed(2),
    ),
    Scenario("death", COMMAND, lambda s: s.mount("n1", "n2"), _off, _recovered),
    Scenario("return", MANUAL, _dies_and_waits, _returns, _is_new),
)
"""A first mount, a second mount, a peer's mount, an unmount beside a peer, a peer's unmount, the failure of a mounted
peer, and its return with a new address while it is still linked.
"""
