"""`ocfs2_ctl replace` under the real systemd."""

import pytest

from tests.real.vm.lab.site import site
from tests.support.stock_guests import typed


@pytest.mark.apart
def test_replace_waits_for_the_successors_but_not_for_quorum_and_says_why_they_do_not_come():
    with site(nodes=3) as cluster:
        cluster.each(cluster.power_off, (2, 3))
        cluster.wait(1, "ocfs2_ctl status | grep no_quorum")
        assert typed(cluster, 1, "ocfs2_ctl replace").count("answers again") == 2
        assert "does not answer" not in typed(cluster, 1, "ocfs2_ctl status", fails=True)
        typed(cluster, 1, "chmod -x /usr/sbin/ocfs2_controld")
        assert "no new ocfs2_controld answers after 120 s" in typed(cluster, 1, "ocfs2_ctl replace", fails=True)
