"""The reason of a failed mount(2)."""

from dataclasses import replace
from errno import EINVAL, ENOTCONN, EUNATCH

from libo2cb.kernel.disks.superblock import read_superblock
from libo2cb.status.facts import Facts
from libo2cb.status.schema import RefusedJoin
from libo2cb.status.setup import Setup
from libo2cb.tools.mount_dlm import FailedMount, kernel_errors_of, reason
from tests.unit import samples
from tests.unit.tool_daemons import IMAGE

VOLUME = replace(read_superblock(IMAGE), uuid=samples.VM, slots=2)
LOG = (
    "(mount.ocfs2,41,0):ocfs2_fill_super:1178 ERROR: status = -22",
    '(mount.ocfs2,41,0):ocfs2_parse_options:1446 ERROR: Unrecognized mount option "x" or missing value',
    "(mount.ocfs2,412,1):ocfs2_find_slot:468 ERROR: no free slots available!",
)


def explanation(errno: int, facts: Facts, pid: int = 1) -> str:
    return "; ".join(reason(FailedMount("/dev/my disk", VOLUME, errno, 2.0, kernel_errors_of(pid, LOG)), facts))


def test_kernel_message_about_slots_is_preferred_to_the_member_count() -> None:
    full = Facts(ocfs2=samples.ocfs2(groups=(samples.vm(),)))
    assert "tunefs.ocfs2 -N 3 '/dev/my disk'" in explanation(EINVAL, Facts(), 412)
    assert "it has 2 slots, and is mounted on n2 n3" in explanation(EINVAL, full)
    assert explanation(EINVAL, full, 41).startswith('the kernel says "Unrecognized mount option')
    assert explanation(EINVAL, Facts()) == "; "


def test_only_a_refusal_of_this_mount_is_given_as_its_reason() -> None:
    def after(lockspace: str, ago: float) -> str:
        join = RefusedJoin(lockspace=lockspace, errno=ENOTCONN, why="no quorum", do="wait", ago=ago, at=samples.MADE)
        return explanation(ENOTCONN, Facts(ocfs2=samples.ocfs2(refused_joins=(join,))))

    assert after(samples.VM, 1.0) == "ocfs2_controld refused the join: no quorum; wait"
    assert "quorum" not in after(samples.VM, 3.0) + after(samples.BK, 1.0)


def test_advice_to_start_the_daemon_fits_the_setup() -> None:
    assert "systemctl start ocfs2_controld" in explanation(EUNATCH, Facts(setup=Setup("dlm", "corosync")))
    assert "o2cb_sandbox start n1" in explanation(EUNATCH, Facts(setup=Setup("dlm", "sandbox", "n1")))
