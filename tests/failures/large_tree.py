"""A round in which the caches are dropped to end a long lock recovery, while the failed node returns."""

from typing import Final

from tests.failures.rounds import Family, RoundContext, _round
from tests.real.vm.lab import many_files

NAME: Final = "quick-reboot-after-a-backup"
SEED: Final = 2
"""With three nodes and a power agent, its plan fits this round."""
FILES: Final = 50_000


def _fits(plan) -> bool:
    """Of two nodes nobody could expel the busy one. GFS2 stands still for the whole step, whatever the daemons do."""
    return plan.nodes > 2 and plan.filesystems[0] == "ocfs2" and not plan.is_site


@_round(_fits, family=Family.POWER, prolonged="A waiting lock is granted only during the kernel's search.")
def quick_reboot_after_a_backup(context: RoundContext) -> None:
    """Its mount must not stop the volume before the master's kernel has finished."""
    cluster, (victim, master, *_) = context.cluster, context.nodes
    tree = f"{cluster.volumes.all[0].point}/tree{len(cluster.boots)}"
    many_files.share_tree(cluster, master.number, victim.number, tree, FILES)
    before = len(many_files.recoveries(cluster, master.number))
    context.power_off(victim)
    context.until_logged("life_fenced")
    (boot,) = cluster.revive()
    context.add(boot)
    boot.up.result()
    step = max(many_files.recoveries(cluster, master.number)[before:], default=0)
    cluster.notes.append(f"the recovery took {step:.0f} s on n{master.number}")
