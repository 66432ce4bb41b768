"""Commands that are typed while the daemons restart for a new corosync.conf, on machines where a start is slow.

For a part of that restart ocfs2_controld is inactive, because systemd holds its start back for o2cb_controld.
"""

import pytest

from tests.real.vm.lab import bare
from tests.real.vm.lab.pair import both, run
from tests.support.manual import typed

pytestmark = pytest.mark.apart
SLOW = {"o2cb_controld": "ExecStartPost=sleep 15", "ocfs2_controld": "ExecStartPre=sleep 10"}
IS_HELD_BACK = "systemctl is-active ocfs2_controld | grep -x inactive"


@pytest.mark.parametrize("command", [typed("fencing"), ["ocfs2_ctl replace"]], ids=["fence setup", "replace"])
def test_a_command_that_restarts_the_daemons_ends_when_they_are_back(command):
    with bare.with_the_checkout() as machines:

        def type_during_the_restart(node):
            run(node, machines.script(*typed("install")))
            for daemon, line in SLOW.items():
                directory = f"/run/systemd/system/{daemon}.service.d"
                run(node, f"mkdir -p {directory}; printf '[Service]\\n{line}\\n' >{directory}/slow.conf")
            run(node, machines.script("systemctl daemon-reload", *typed("corosync")))
            node.until(IS_HELD_BACK)
            return machines.type(node, *command, "ocfs2_ctl status || true")

        for done in both(machines.nodes, type_during_the_restart):
            assert done.code == 0, done.out
            assert "does not answer" not in done.out, done.out
