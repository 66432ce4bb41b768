"""A sentence for each recorded fact that a viewer of the demo should see; None for all others."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from libo2cb.events import Event
from tests.invariants.history import Client, Engine, Fact, Kernel, Process, Source


@dataclass(frozen=True, slots=True)
class Step:
    """A line of the timeline.

    Attributes:
        mono: when, CLOCK_MONOTONIC in ns.
        node: on which node; empty for what concerns all.
        who: the process that did it.
        verb: what was done, in one word.
        text: the rest of the sentence.
    """

    mono: int
    node: str
    who: str
    verb: str
    text: str


@dataclass(slots=True)
class Names:
    """What things are called.

    Attributes:
        labels: of filesystems, by UUID.
        nodes: by number.
    """

    labels: dict[str, str] = field(default_factory=dict)
    nodes: dict[int, str] = field(default_factory=dict)

    def fs(self, uuid: str) -> str:
        """A filesystem's label."""
        return self.labels.get(uuid.upper(), uuid[:8])

    def life(self, text: str) -> str:
        """The name of a boot's node."""
        number = text.partition("/")[0]
        return self.nodes.get(int(number), text) if number.isdigit() else text

    def lives(self, fact: Fact, name: str) -> str:
        """The nodes in a field that lists boots or numbers, each once."""
        return " ".join(dict.fromkeys(self.life(str(x)) for x in fact.texts(name))) or "nobody"


Narrator = Callable[[Fact, Names], tuple[str, str] | None]


def narrate(fact: Fact, who: str, names: Names) -> Step | None:
    """The step for a fact, if it is to be shown."""
    telling = _HUB.get(fact.kind)
    by_hub = telling is not None
    telling = telling or _NARRATORS.get(fact.kind)
    output = telling(fact, names) if telling is not None and fact.mono is not None else None
    if output is None or fact.mono is None:
        return None
    verb, text = output
    for uuid, label in names.labels.items():
        text = text.replace(uuid, label)
    if by_hub:
        return Step(fact.mono, "", "power" if fact.kind in _POWER else "corosync", verb, text)
    return Step(fact.mono, fact.node or "", who or _SOMEBODY.get(fact.kind, ""), verb, text)


def _node(fact: Fact) -> str:
    return f"{fact.text('name')} ({fact.text('address')}:{fact.text('port')})"


def _died(fact: Fact, _: Names) -> tuple[str, str] | None:
    # The kernel's journal records the end of the same boot again, when its tree is cleared.
    return None if "cause" in fact.fields else ("OFF", f"{fact.node} is verified to be powered off")


def _membership_line(fact: Fact, names: Names) -> tuple[str, str] | None:
    if fact.source is not Source.DAEMON:  # the hub's record of the same
        return None
    left, joined = fact.texts("left"), fact.texts("joined")
    what = [f"{names.lives(fact, 'left')} has left"] if left else []
    what += [f"{names.lives(fact, 'joined')} has joined"] if joined else []
    quorum = "quorate" if fact.flag("quorate") else "without quorum"
    return "SEES", f"{', '.join(what) or 'the members'}; members now: {names.lives(fact, 'members')}, {quorum}"


def _started(fact: Fact, names: Names) -> tuple[str, str]:
    lost = f", without {names.lives(fact, 'lost')}" if fact.texts("lost") else ""
    return "STARTED", f"{names.fs(fact.fs)}: START {fact.text('start')} with {names.lives(fact, 'members')}{lost}"


def _finished(fact: Fact, names: Names) -> tuple[str, str]:
    return "FINISH", f"{names.fs(fact.fs)} is running on {names.lives(fact, 'members')}"


def _answered(fact: Fact, names: Names) -> tuple[str, str]:
    return "ANSWER", f"STATUS {fact.number('code')} {fact.text('cause')}, for {names.fs(fact.fs)}"


def _fenced(fact: Fact, names: Names) -> tuple[str, str]:
    life = fact.text("life")
    # If a node had quorum alone, any other boot of it counts as failed along with the one that was seen.
    whom = f"any other boot of {names.life(life)}" if life.endswith("/unknown") else names.life(life)
    return "FENCED", f"{whom}; announced to all nodes"


def _shutdown(fact: Fact, _: Names) -> tuple[str, str]:
    return ("ALLOW" if fact.flag("allow") else "VETO"), fact.text("cause")


def _set(fact: Fact, _: Names) -> tuple[str, str]:
    return "WRITE", f"node/{fact.text('name')}/{fact.text('attribute')} = {fact.text('value')}"


def _refused(text: str, fact: Fact) -> str:
    return text if fact.done else f"{text}: refused, errno {fact.number('errno')}"


_HUB: Final[Mapping[str, Narrator]] = {
    "hub_power_off": lambda f, _: ("POWER", f"{f.node} loses power"),
    Engine.DIED: _died,
    "hub_engine": lambda f, _: ("HANG", f"{f.node} stops responding") if f.text("state") == "hung" else None,
    "hub_hold": lambda f, _: ("HOLD", f"on {f.node}: events for {f.text('what')} are delayed"),
    "hub_release": lambda f, _: ("RELEASE", f"on {f.node}: events for {f.text('what')} are delivered"),
    "hub_asked": lambda f, _: ("ASK", f"corosync on {f.node} asks whether it may shut down"),
}
_POWER: Final = frozenset({"hub_power_off", "hub_engine", Engine.DIED})

_SOMEBODY: Final[Mapping[str, str]] = {Client.MOUNTED: "mount.ocfs2", Client.UNMOUNTED: "umount.ocfs2"}

_NARRATORS: Final[Mapping[str, Narrator]] = {
    Process.KILLED: lambda _, __: ("KILLED", "by kill -9"),
    Event.STARTING: lambda f, _: ("BEGINS", f"pid {f.text('pid')}"),
    Event.READY: lambda f, _: ("READY", f.text("cause")),
    Event.EXITING: lambda f, _: ("EXITS", f.text("cause")),
    Event.MEMBERS: _membership_line,
    Event.SIGNAL_REFUSED: lambda f, _: ("REFUSES", f"{f.text('signal')}: {f.text('cause')}"),
    Event.SHUTDOWN_ANSWERED: _shutdown,
    # the nodes
    Event.CLUSTER_ADOPTED: lambda f, _: ("ADOPTS", f"the existing node entries: {' '.join(f.texts('nodes'))}"),
    Event.CLUSTER_REMOVED: lambda f, _: ("RMDIR", f"the cluster {f.text('cluster')}: no node entry is left"),
    Event.CHANGE_QUEUED: lambda f, _: ("QUEUED", f.text("cause")),
    Event.NODE_MADE: lambda f, _: ("MADE", f"{_node(f)} is complete"),
    Event.LOCK_QUEUED: lambda f, n: ("WAITS", f"for the lock of {n.life(f.text('number'))}: {f.text('cause')}"),
    Event.LOCK_GRANTED: lambda f, n: ("GRANT", f"the lock of {n.life(f.text('number'))} as {f.text('address')}"),
    Event.LOCK_HELD: lambda f, n: (
        "LOCK",
        f"of {n.life(f.text('number'))} as {f.text('address')} is held, as a descriptor",
    ),
    Event.LOCK_CLOSED: lambda f, n: ("UNLOCK", f"of {n.life(f.text('number'))}: nothing references it any more"),
    Kernel.MAKE_NODE: lambda f, _: ("MKDIR", _refused(f"node/{f.text('name')}", f)),
    Kernel.SET_NODE: _set,
    Kernel.REMOVE_NODE: lambda f, _: ("RMDIR", _refused(f"the kernel's entry for {f.text('name')} is removed", f)),
    # the groups
    Kernel.LINK: lambda f, n: ("LINK", _refused(f"{f.text('name')} is added to {n.fs(f.fs)}", f)),
    Kernel.UNLINK: lambda f, n: ("UNLINK", _refused(f"{f.text('name')} is no longer a member of {n.fs(f.fs)}", f)),
    Event.ADOPTED: lambda f, n: ("ADOPTS", f"{n.fs(f.fs)}, with the members {' '.join(f.texts('links'))}"),
    Event.AWAY: lambda f, n: ("AWAY", f"{n.life(f.text('life'))}'s daemon is down, but the node is up"),
    Event.GROUP_STOPPED: lambda f, n: ("STOP", f"{n.fs(f.fs)}: {f.text('cause')}"),
    Event.GROUP_STARTED: _started,
    Event.GROUP_RAN_ON: lambda f, n: ("RUNS", f"{n.fs(f.fs)} kept running throughout"),
    Event.GROUP_FINISHED: _finished,
    Event.JOIN_BEGUN: lambda f, n: ("JOIN", f"{n.life(f.text('life'))} into {n.fs(f.fs)}"),
    Event.JOIN_UNDONE: lambda f, n: ("UNDONE", f"the join of {n.life(f.text('life'))}: {f.text('cause')}"),
    Event.LEFT: lambda f, n: ("LEFT", f"{n.fs(f.fs)} on this node"),
    Event.FENCE_BEGUN: lambda f, n: ("FENCE", f"{n.life(f.text('life'))}: command, try {f.text('attempt')}"),
    Event.FENCE_ANSWERED: lambda f, _: (
        "FENCE",
        f"exit code {f.text('code')} after {float(f.text('seconds') or 0):.1f} s: {f.text('output').strip()}",
    ),
    Event.FENCE_FAILED: lambda f, n: ("FENCE", f"{n.life(f.text('life'))}: failed: {f.text('cause')}"),
    Event.LIFE_FENCED: _fenced,
    # lockspaces
    Kernel.ASK: lambda f, n: ("EVENT", f"asks to {f.text('what')} the lockspace of {n.fs(f.fs)}"),
    Kernel.ANSWER: lambda f, n: ("DONE", f"{n.fs(f.fs)}/event_done = {f.number('result')}"),
    Kernel.STOP: lambda f, n: ("FREEZE", f"locking on {n.fs(f.fs)} is paused"),
    Kernel.START: lambda f, n: ("THAW", f"locking on {n.fs(f.fs)} runs with the new members"),
    Event.FORGET_ASKED: lambda f, n: ("FORGET", f"{n.life(f.text('life'))}: asked of o2cb_controld"),
    Event.FORGOTTEN: lambda f, n: ("FORGOTTEN", f"{n.life(f.text('life'))}: its entry is gone"),
    # its clients
    Event.MOUNT_ASKED: lambda f, n: ("MOUNT", f"mount.ocfs2 asks to mount {n.fs(f.fs)}"),
    Event.MOUNT_ANSWERED: _answered,
    Event.MOUNT_RESULT: lambda f, _: ("MRESULT", f"mount.ocfs2 reports the result {f.number('code')}"),
    Event.CLIENT_LOST: lambda f, n: ("LOST", f"the client of {n.fs(f.fs)} ended {f.text('cause')}"),
    Event.UNMOUNT_ASKED: lambda f, n: ("UNMOUNT", f"of {n.fs(f.fs)}, by pid {f.text('pid')}"),
    Client.MOUNTED: lambda f, n: ("MOUNTED", f"{n.fs(f.fs)} on {f.text('mount_point')}"),
    Client.UNMOUNTED: lambda f, n: ("UMOUNTED", f"{n.fs(f.fs)} from {f.text('mount_point')}"),
}
