"""A real daemon whose POSIX locks have failed starts, says so, and recovers from the failure of another node."""

import errno
import os

import pytest

from libo2cb.kernel.dlm.lockspaces import lockspace_id
from libo2cb.sandbox.homes import NodeSettings
from ocfs2_controld.plugins.plocks.records import RESULT
from tests.plocks.kernel import record
from tests.process import with_plocks
from tests.process.lab import O2CB, OCFS2, Lab
from tests.process.node import until_group
from tests.support.waiting import DEADLINE


@pytest.mark.slow
@pytest.mark.long
def test_damaged_lock_journal_costs_neither_the_node_nor_a_held_lock():
    with Lab.up(2, NodeSettings(driver="dlm"), daemons=False) as lab:
        n1, n2, own, shared = lab["n1"], lab["n2"], lab.volume("own"), lab.volume("shared")

        def lock(device, owner):
            device.settimeout(DEADLINE)
            device.send(record("W", owner, fsid=lockspace_id(own.uuid)))
            return RESULT.unpack(device.recv(RESULT.size))[0]

        n1.start(O2CB)
        n2.start(O2CB)
        n2.start(OCFS2)
        with with_plocks.started(n1) as device:
            for node in (n1, n2):
                node.ready()
                node.mount(shared, "/shared")
            n1.mount(own, "/own")
            assert lock(device, 1) == 0
        os.truncate(n1.home.run / "plocks.journal", 100)
        with with_plocks.started(n1) as device:
            n1.ready()
            assert lock(device, 2) == -errno.ENOLCK
            (failure,) = n1.until_ocfs2("the failure shows", lambda report: bool(report.failed_plugins)).failed_plugins
            assert "plocks.journal" in failure.why

            lab.power_off("n2")
            until_group(n1, shared, "running", {"members": ["n1"]})

            n1.umount("/own")
            n1.umount("/shared")
            n1.until_ocfs2("the failure is over", lambda report: not report.failed_plugins)
            n1.mount(own, "/own")
            assert lock(device, 2) == 0
