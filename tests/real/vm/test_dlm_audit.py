"""The audit finds each wrong order, and passes the right one."""

import pytest

from tests.real.vm.lab import trace
from tests.real.vm.lab.dlm_audit import TREE, audit
from tests.real.vm.lab.guest import complaints

CALLS = {
    "link": 'mkdir("/sys/kernel/config/dlm/cluster/spaces/F/nodes/2", 0777) = 0 <0.1>',
    "unlink": 'rmdir("/sys/kernel/config/dlm/cluster/spaces/F/nodes/2") = 0 <0.1>',
    "remove": 'rmdir("/sys/kernel/config/dlm/cluster/comms/2") = 0 <0.1>',
    "start": 'write(9</sys/kernel/dlm/F/control>, "1", 1) = 1 <0.1>',
    "stop": 'write(9</sys/kernel/dlm/F/control>, "0", 1) = 1 <0.1>',
    "slow-stop": 'write(9</sys/kernel/dlm/F/control>, "0", 1) = 1 <5.0>',
    "killed-stop": 'write(9</sys/kernel/dlm/F/control>, "0", 1) = ?',
}


@pytest.mark.parametrize(
    ("order", "found"),
    [
        ("stop unlink remove start", []),
        ("stop unlink start remove", []),
        ("remove stop unlink start", ["F runs with node 2"]),
        ("unlink remove stop start", ["F runs with node 2"]),
        ("slow-stop unlink remove", ["F runs with node 2"]),
        ("killed-stop unlink remove", ["F runs with node 2"]),
        ("stop remove unlink start", ["F links node 2"]),
    ],
)
def test_audit_accepts_only_the_right_order_of_calls(order: str, found: list[str]) -> None:
    text = "".join(f"7 {second}.0 {CALLS[word]}\n" for second, word in enumerate(f"link start {order}".split()))
    result = audit(trace.read(text, TREE))
    assert [violation.partition(": ")[2] for violation in result.violations] == found
    assert (result.links, result.removals) == (1, 1)


def test_the_kernels_false_alarm_excuses_no_other_warning() -> None:
    false = ["4,WARNING: CPU: 0 PID: 9 at fs/dlm/requestqueue.c:47 dlm_add_requestqueue+0x11b/0x130", "4,Call Trace:"]
    true = ["4,WARNING: CPU: 0 PID: 9 at fs/dlm/midcomms.c:1123 dlm_midcomms_get_mhandle+0x110/0x170", "4,Call Trace:"]
    assert complaints([*false, *true]) == true
