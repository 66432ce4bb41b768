"""The unit that keeps trying to log in. These guests have no systemd, so only its command runs."""

import re

import pytest

from libo2cb.system.install import HERE
from tests.real.vm.scsi.lab import Storage, cluster_on

pytestmark = pytest.mark.apart


def test_a_node_logs_in_after_open_iscsi_has_given_up_and_then_keeps_its_one_session():
    (command,) = re.findall(r"ExecStart=(.*)", (HERE / "units/san-login.service").read_text().replace("\\\n", ""))
    with cluster_on(Storage(), nodes=1) as cluster:
        update = "iscsiadm -m node -o update -n node.startup -v automatic -n node.session.initial_login_retry_max -v 1"
        cluster.run(1, f"{update} && until iscsiadm -m node --logout; do sleep 1; done").check()
        cluster.target.cut([1])
        output = cluster.begin(1, command, "login")
        cluster.until("it gives up", lambda: output.exists() and "Could not log" in output.read_text())
        cluster.target.repair([1])
        cluster.until("it logs in", lambda: "successful" in output.read_text())
        sessions = cluster.run(1, "iscsiadm -m session").check()
        cluster.run(1, "iscsiadm -m node --loginall=automatic")
        assert cluster.run(1, "iscsiadm -m session").check() == sessions
