"""A round for disk images. The images of the other rounds are written too slowly to meet a race."""

from tests.failures.plan import Plan
from tests.failures.rounds import Family, RoundContext, _round
from tests.real.vm.lab.uml import FASTEST


def _discards_can_stop_a_guest(plan: Plan) -> bool:
    """Older User-Mode Linux has no preemption, unlike Debian's usual kernels (kernel_faults/test_gfs2_logd.py)."""
    return plan.filesystems[0] == "gfs2" and plan.suite != FASTEST


@_round(lambda plan: not plan.is_site and not _discards_can_stop_a_guest(plan), family=Family.POWER)
def failure_while_filling_images(context: RoundContext) -> None:
    """Another node first fills a qcow2 image to the end. What that lacks was lost without any failure."""
    cluster, (victim, other, *_) = context.cluster, context.nodes
    whole = cluster.workload.begin_busy_image(other.guest, "qcow2")
    cluster.until("the image is full", lambda: whole.errors() or "END" in whole.lines())
    cluster.end_jobs(victim)  # their fsync would commit the journal for the image too
    cut_short = cluster.workload.begin_busy_image(victim.guest, "raw")
    cluster.until("the victim writes", lambda: cut_short.errors() or len(cut_short.promises()) > 20)
    context.power_off(victim)
