"""Faults drawn from a seed, on real corosync: `python -m tests.real.corosync.random_faults [--seed N] [--minutes M]`.

A round begins with clients that mount on most nodes. A few actions follow, with pauses: corosync is killed, stopped,
hung, restarted or asked to shut down; daemons are killed or stopped; the network is partitioned or healed; nodes lose
power and return, sometimes at another address; and clients mount and unmount throughout. Then everything is restored
and must settle, and the invariants are checked on the whole history.

A seed gives the same actions in the same order, whatever their results, because they depend only on the seed and the
round's number. A fault applies to one node. A repair applies to the first node, in a random order, that needs it. An
action that does not apply (killing a dead daemon) does nothing. Only the invariants and the settling are checked, never
timing.

The first fault of a round is taken in turn from FAULTS, which is reshuffled whenever it is used up. It happens in a
healthy cluster while a client mounts or unmounts, and the others get time to notice it. So as many rounds as there are
FAULTS cover each at least once, on a machine of any speed.
"""

import argparse
import math
import random
import signal
import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from libo2cb.sandbox.homes import SandboxError
from libo2cb.sandbox.hub_client import HubError
from tests.process.lab import DAEMONS, Tool, Volume, until
from tests.real.corosync.cluster import NETWORK
from tests.real.corosync.cluster import Settings as Corosync
from tests.real.corosync.lab import PATIENCE, RealLab, Settings
from tests.real.corosync.rings import lives

VOLUMES: Final = 2
REPAIRS: Final = frozenset(
    {"unmount", "resume engine", "start engine", "start daemons", "power on", "power on elsewhere"}
)
ABOUT_A_DAEMON: Final = frozenset({"kill daemon", "stop daemon"})
MOUNTED: Final = 0.7
"""The probability that a node mounts a volume before the actions."""
LONGEST: Final = 1.5
"""The longest pause between two actions, in seconds, for UDPU's token, and scaled for another.

It exceeds the time to detect a failure, which is twice the token.
"""
UDPU: Final = Corosync()
KNET: Final = Corosync(transport="knet", token=1000)
"""knet drops a link after half a token without a pong.

With a short token, rings on a busy machine break by themselves, and the cluster never settles.
"""
ROUNDS_A_LAB: Final = 25
"""Rounds after which a new lab is made, because the whole history is checked after each round."""
WEIGHTS: Final = {
    "mount": 8,
    "unmount": 4,
    "kill engine": 2,
    "stop engine": 1,
    "restart engine": 2,
    "hang engine": 2,
    "resume engine": 2,
    "start engine": 2,
    "ask for a shutdown": 1,
    "kill daemon": 3,
    "stop daemon": 1,
    "start daemons": 3,
    "cut in two": 2,
    "cut in three": 1,
    "heal": 3,
    "power off": 2,
    "power on": 2,
    "power on elsewhere": 1,
    "move": 1,
    "reload": 1,
}
FAULTS: Final = (
    ("kill engine", 0),
    ("stop engine", 0),
    ("restart engine", 0),
    ("hang engine", 0),
    ("ask for a shutdown", 0),
    ("kill daemon", 0),
    ("kill daemon", 1),
    ("stop daemon", 0),
    ("stop daemon", 1),
    ("cut in two", 0),
    ("cut in three", 0),
    ("power off", 0),
    ("move", 0),
    ("reload", 0),
)
"""The first faults of the rounds, each with the index of a daemon."""


@dataclass(frozen=True, slots=True)
class Action:
    """One action.

    Attributes:
        what: a key of WEIGHTS.
        daemon: index of the daemon, where it is about one.
        volume: index of the volume, where it is about one.
        order: all nodes. A fault hits the first, a repair the first that needs it, and a cut distributes them.
        pause: seconds to wait afterwards, with UDPU's token.
    """

    what: str
    daemon: int
    volume: int
    order: tuple[str, ...]
    pause: float

    @property
    def name(self) -> str:
        """The name under which it is counted."""
        return named(self.what, self.daemon)

    def __str__(self) -> str:
        return f"{self.name} {' '.join(self.order)}"


def named(what: str, daemon: int) -> str:
    """The name under which an action is counted: "kill o2cb_controld"."""
    return what.replace("daemon", DAEMONS[daemon]) if what in ABOUT_A_DAEMON else what


def actions(seed: int, number: int, nodes: Sequence[str]) -> Iterator[Action]:
    """The actions of a round."""
    drawn = random.Random(f"{seed}/{number}")  # noqa: S311 (not for secrets)

    def action(what: str, pause: float, daemon: int | None = None, volume: int | None = None, *first: str) -> Action:
        return Action(
            what,
            drawn.randrange(len(DAEMONS)) if daemon is None else daemon,
            drawn.randrange(VOLUMES) if volume is None else volume,
            (*first, *drawn.sample([name for name in nodes if name not in first], len(nodes) - len(first))),
            pause,
        )

    mounted = begun(seed, number, nodes)
    name, volume = drawn.choice([(name, volume) for name in nodes for volume in range(VOLUMES)])
    client = "unmount" if (name, volume) in mounted else "mount"
    yield action(client, drawn.choice((0.0, drawn.uniform(0, 0.5))), None, volume, name)
    what, daemon = first_fault(seed, number)
    yield action(what, LONGEST, daemon)
    for _ in range(drawn.randint(3, 7)):
        (what,) = drawn.choices(tuple(WEIGHTS), tuple(WEIGHTS.values()))
        yield action(what, drawn.choice((0.0, drawn.uniform(0, 0.2), drawn.uniform(0, LONGEST))))


def first_fault(seed: int, number: int) -> tuple[str, int]:
    """The first fault of a round. FAULTS is shuffled, used up, and shuffled again."""
    turn, place = divmod(number, len(FAULTS))
    drawn = random.Random(f"{seed}/{turn}/faults")  # noqa: S311 (the same)
    return drawn.sample(FAULTS, len(FAULTS))[place]


def begun(seed: int, number: int, nodes: Sequence[str]) -> list[tuple[str, int]]:
    """Which nodes mount which volumes before the actions of a round."""
    drawn = random.Random(f"{seed}/{number}/mounts")  # noqa: S311 (the same)
    return [(name, volume) for name in nodes for volume in range(VOLUMES) if drawn.random() < MOUNTED]


@dataclass(slots=True)
class FaultInjector:
    """Performs the actions on a lab.

    Attributes:
        lab: the lab.
        volumes: what is mounted.
        done: how often each action applied.
        moves: how often a node has returned at another address.
    """

    lab: RealLab
    volumes: list[Volume]
    done: Counter[str] = field(default_factory=Counter)
    moves: int = 0
    _tools: list[Tool] = field(default_factory=list)

    def round(self, seed: int, number: int) -> None:
        """Run a round, until the cluster has settled.

        Raises:
            NotWithinError: it does not settle.
            AssertionError: an invariant was violated, or a client was not answered.
        """
        nodes = tuple(sorted(self.lab.nodes))
        before = lives(self.lab)
        for tool in [self._mount(name, volume) for name, volume in begun(seed, number, nodes)]:
            # A busy machine can lose a ring without any fault.
            assert tool.wait() == 0 or lives(self.lab) != before, tool.printed()
        for action in actions(seed, number, nodes):
            if any(self._do(action, name) for name in (action.order if action.what in REPAIRS else action.order[:1])):
                self.done[action.name] += 1
            time.sleep(action.pause * self.lab.cluster.settings.token / UDPU.token)
        self.lab.repair()
        until("all clients have their answers", lambda: all(tool.ended() for tool in self._tools), PATIENCE)
        self._tools.clear()
        self.lab.restore()
        broken = self.lab.violations(at_rest=True)
        assert not broken, broken

    def _mount(self, name: str, volume: int) -> Tool:
        it = self.volumes[volume]
        return self.lab[name].begin_mount(it, f"/{it.label}")

    def _do(self, action: Action, name: str) -> bool:
        """Perform the action on this node, and return whether it applied."""
        lab, node = self.lab, self.lab[name]
        seat = lab.cluster.seats[lab.number(name)]
        volume, daemon = self.volumes[action.volume], DAEMONS[action.daemon]
        match action.what:
            case "mount" if lab.is_on(name):
                self._tools.append(self._mount(name, action.volume))
            case "unmount" if any(it.mount_point == f"/{volume.label}" for it in node.mounts.mounts()):
                self._tools.append(node.tool("umount", f"/{volume.label}"))
            case "kill engine" if seat.lives():
                lab.kill_engine(name)
            case "stop engine" if seat.lives() and not lab.engine_hangs(name):
                lab.stop_engine(name)
            case "restart engine" if seat.lives():
                lab.restart_engine(name)
            case "hang engine" if seat.lives():
                lab.hang_engine(name)
            case "resume engine" if lab.engine_hangs(name):
                lab.resume_engine(name)
            case "start engine" if lab.is_on(name) and not seat.lives():
                lab.start_engine(name)
            case "ask for a shutdown" if seat.lives() and not lab.engine_hangs(name):
                self._tools.append(lab.run(node, ["corosync-cfgtool", "-H"], {}))
            case "kill daemon":
                return lab.kill(name, daemon)
            case "stop daemon":
                return (process := lab.running(name, daemon)) is not None and process.kill(signal.SIGSTOP)
            case "start daemons" if lab.is_on(name):
                return sum(lab.start_daemon(name, each) for each in DAEMONS) > 0
            case "cut in two":
                lab.cut(action.order[: len(action.order) // 2])
            case "cut in three":
                lab.cut(action.order[:1], action.order[1 : (len(action.order) + 1) // 2])
            case "heal":
                lab.heal()
            case "power off" if lab.is_on(name):
                lab.power_off(name)
            case "power on":
                return self._power_on(name)
            case "power on elsewhere" if not any(lab.engine_hangs(each) for each in lab.nodes):
                return self._power_on(name, self._elsewhere(name))
            case "move" if lab.is_on(name) and not any(lab.engine_hangs(each) for each in lab.nodes):
                lab.power_off(name)
                address = self._elsewhere(name)
                until(f"{name} is on, at another address", lambda: self._power_on(name, address), PATIENCE)
            case "reload" if seat.lives() and not any(lab.engine_hangs(each) for each in lab.nodes):
                self._tools.append(lab.run(node, ["corosync-cfgtool", "-R"], {}))
            case _:
                return False
        return True

    def _elsewhere(self, name: str) -> str:
        """An address that nobody has, and that the node did not have last."""
        self.moves += 1
        return f"{NETWORK}.{self.lab.number(name) + 20 * (1 + self.moves % 10)}"

    def _power_on(self, name: str, address: str | None = None) -> bool:
        if self.lab.is_on(name):
            return False
        with suppress(SandboxError, HubError):  # a fence is under way, or no corosync is there to reload
            self.lab.power_on(name, address)
            return True
        return False


def settings_of(transport: str) -> Settings:
    """The lab's settings, with the shortest time-outs that the invariants allow."""
    corosync = KNET if transport == "knet" else UDPU
    return Settings(mount=60.0, grace=15.0, join_delay=5.0, corosync=corosync)


def run(seed: int, rounds: int | None, minutes: float | None, nodes: int, settings: Settings) -> Counter[str]:
    """Run this many rounds, or for this many minutes. Return how often each action applied.

    Raises:
        AssertionError: an invariant was violated, or the cluster did not settle; the text names the round.
    """
    end, number, done = time.monotonic() + (math.inf if minutes is None else 60 * minutes), 0, Counter[str]()
    while time.monotonic() < end and number != rounds:
        with RealLab.of(nodes, settings) as lab:
            injector = FaultInjector(lab, [lab.volume(f"v{i}") for i in range(VOLUMES)])
            for _ in range(ROUNDS_A_LAB):
                if time.monotonic() >= end or number == rounds:
                    break
                try:
                    injector.round(seed, number)
                except Exception as wrong:
                    reported = ", ".join(map(str, actions(seed, number, tuple(sorted(lab.nodes)))))
                    raise AssertionError(
                        f"seed {seed}, round {number} ({reported}) in {lab.sandbox.root}: {wrong}"
                    ) from wrong
                number += 1
        done += injector.done
    done["rounds"] = number
    return done


def main() -> int:
    """The command."""
    parser = argparse.ArgumentParser(prog="python -m tests.real.corosync.random_faults")
    parser.add_argument("--seed", type=int, default=1, help="random seed (default: 1)")
    parser.add_argument("--minutes", type=float, default=5.0, help="duration (default: 5)")
    parser.add_argument("--rounds", type=int, help="maximum number of rounds")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--transport", choices=("udpu", "knet"), default="udpu")
    options = parser.parse_args()
    if options.nodes < 3:
        parser.error("at least three nodes are required")
    settings = settings_of(options.transport)
    try:
        done = run(options.seed, options.rounds, options.minutes, options.nodes, settings)
    except AssertionError as wrong:
        last: BaseException | None = wrong
        while last is not None:
            print(last)
            last = last.__context__
        return 1
    print(", ".join(f"{count} {what}" for what, count in done.most_common()))
    print("0 invariants violated")
    return 0


if __name__ == "__main__":
    sys.exit(main())
