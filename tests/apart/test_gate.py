"""The gate's verdict on the time of a mount."""

import pytest

from tests.apart import gate
from tests.bench import stock


@pytest.mark.parametrize(
    ("ours", "passes"),
    [
        pytest.param([203.0, 199.6, 203.1], False, id="measured while the mount guard searched the disks"),
        pytest.param([160.0, 163.5, 159.7], False, id="measured while it read the units"),
        pytest.param([151, 151, 151], False, id="just over the limit"),
        pytest.param([150, 150, 150], True, id="just under it"),
        pytest.param([137, 312, 139], True, id="the polls of one mount have missed"),
    ],
)
def test_a_mount_may_take_a_tenth_longer_than_that_of_the_reference(ours, passes):
    samples = {stock.OURS: ours, gate.MOUNT_BESIDE: [136, 137, 300], stock.THEIRS: [122]}
    assert gate.judge_mount({"mount, ms": stock.summary(samples)})[0] is passes


def test_a_mount_that_was_not_measured_does_not_pass():
    passed, line = gate.judge_mount({"skipped": "there is no corosync"})
    assert not passed
    assert "there is no corosync" in line
