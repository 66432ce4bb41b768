"""A series of deaths under load on the stock kernel: three nodes, one volume, the daemons under strace.

    python -m tests.real.vm.kills [--kills 30] [--seed 0] [--suite trixie] [--label cman]

After each death a journal is replayed, the survivors' writers go on, and every fsynced file is read. At the end all
files are read again, and fsck and the audit have their say.
"""

import argparse
import itertools
import random
import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Final

from tests.real.vm import scenes
from tests.real.vm.cache import Unavailable
from tests.real.vm.corosync import O2CB, OCFS2
from tests.real.vm.scenes import Stage, staged
from tests.real.vm.stock import Rig


def _away(daemon: str, stage: Stage, victim: int, other: int) -> None:
    """A survivor's daemon does not hear of the death at all."""
    cluster = stage.cluster
    with stage.death(victim):
        cluster.stop(other, daemon)
        cluster.power_off(victim)
        stage.stopped(*stage.others(other))
        cluster.start(other, daemon)


def _fencing(stage: Stage, victim: int, _: int) -> None:
    """The daemon that runs the fence command is killed while that runs."""
    cluster, actor = stage.cluster, stage.others(victim)[0]
    with stage.death(victim):
        cluster.fences.clear()
        cluster.power_off(victim)
        cluster.until("a fence is asked for", lambda: any(cluster.guests[actor].out.glob("fence/*.ask")))
        cluster.stop(actor, OCFS2)
        cluster.fences.set()
        cluster.start(actor, OCFS2)


def _arm(stage: Stage, number: int, daemon: str) -> None:
    """This daemon will stand still right after its next rmdir."""
    stage.cluster.stop(number, daemon)
    stage.cluster.start(number, daemon, "-e", "inject=rmdir:signal=STOP:when=1")


def _die_until_rmdir(stage: Stage, victim: int, other: int, daemon: str) -> None:
    """The victim dies, and this daemon of the other node makes the rmdir that is its part."""
    verb = "remove" if daemon == O2CB else "unlink"
    before = stage.did(other, verb)
    stage.cluster.power_off(victim)
    stage.cluster.until(f"{daemon} of n{other}: rmdir", lambda: time.sleep(0.5) or stage.did(other, verb) > before)


def _after_rmdir(caller: str, killed: tuple[str, ...], stage: Stage, victim: int, other: int) -> None:
    _arm(stage, other, caller)
    with stage.death(victim):
        starts = stage.did(other, "start")
        _die_until_rmdir(stage, victim, other, caller)
        for daemon in killed:
            stage.cluster.stop(other, daemon)
        assert stage.did(other, "start") == starts, "the moment was missed"
        for daemon in killed:
            stage.cluster.start(other, daemon)


def _second(stage: Stage, victim: int, other: int, *, in_kernel: bool) -> None:
    """One more dies before the fence, or while the last kernel recovers and waits for it. Quorum goes with it."""
    cluster = stage.cluster
    (last,) = set(cluster.on) - {victim, other}
    before = {number: cluster.replays(number) for number in (victim, other)}
    if in_kernel:
        _arm(stage, other, O2CB)
    with stage.load():
        if in_kernel:
            starts = stage.did(last, "start")
            _die_until_rmdir(stage, victim, other, O2CB)
            cluster.until(f"n{last} starts", lambda: stage.did(last, "start") > starts)
        else:
            cluster.fences.clear()
            cluster.power_off(victim)
            stage.stopped(last, other)
        cluster.power_off(other)
        cluster.fences.set()
        stage.back(victim)
        for number, count in before.items():
            cluster.replayed(number, count + 1)
        stage.writers.begin(victim)


WAYS: Final[dict[str, Callable[[Stage, int, int], None]]] = {
    "and nothing else": lambda stage, victim, _: scenes.kill(stage, victim),
    "and n{} while the kernel recovers": partial(_second, in_kernel=True),
    "and ocfs2_controld of n{} right after its unlink": partial(_after_rmdir, OCFS2, (OCFS2,)),
    "and o2cb_controld of n{} right after its rmdir": partial(_after_rmdir, O2CB, (O2CB,)),
    "and n{} before the fence": partial(_second, in_kernel=False),
    "while ocfs2_controld of n{} is away": partial(_away, OCFS2),
    "and both daemons of n{} between rmdir and START": partial(_after_rmdir, O2CB, (O2CB, OCFS2)),
    "while o2cb_controld of n{} is away": partial(_away, O2CB),
    "and the ocfs2_controld that fences it": _fencing,
    "by the fence, being cut off": lambda stage, victim, _: scenes.cut_for_good(stage, victim),
    "after its corosync alone": lambda stage, victim, _: scenes.lose_corosync(stage, victim, "KILL"),
    "after its corosync hung": lambda stage, victim, _: scenes.lose_corosync(stage, victim, "STOP"),
}


def series(stage: Stage, kills: int, seed: int) -> None:
    """The ways in turn, until so many nodes have died. The seed chooses the first way, and the nodes."""
    cluster, chance = stage.cluster, random.Random(seed)  # noqa: S311 (no secret)
    for title, way in itertools.islice(itertools.cycle(WAYS.items()), seed % len(WAYS), None):
        victim, other = chance.sample(cluster.on, 2)
        way(stage, victim, other)
        cluster.judge()
        dead = len(cluster.lives) - len(cluster.on)
        print(f"{dead:3}  n{victim} killed {title.format(other)}: replayed, nothing lost", flush=True)
        if dead >= kills:
            return
        stage.back(*cluster.members.keys() - set(cluster.on))


def main() -> int:
    """Do what the command line says."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.real.vm.kills", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--kills", type=int, default=30)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--suite", default="", help="the release of Debian whose kernel is booted")
    parser.add_argument("--label", choices=("pcmk", "cman"), default="pcmk")
    options = parser.parse_args()
    try:
        with staged(Rig(nodes=3, megabytes=1024, label=options.label, suite=options.suite, traced=True)) as stage:
            series(stage, options.kills, options.seed)
    except Unavailable as why:
        print(f"The lab cannot be had here: {why}", file=sys.stderr)
        return 2
    return 0


if __name__ == "__main__":
    sys.exit(main())
