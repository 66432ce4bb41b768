"""The quorum device's vote in the output of corosync-quorumtool 3.1, and its part in corosync's timeouts."""

import pytest

from libo2cb.engine.corosync import nodelist
from libo2cb.engine.corosync.quorum_device import parse

TABLE = """\
Total votes:      3
Flags:            Quorate Qdevice

Membership information
----------------------
    Nodeid      Votes    Qdevice Name
         1          1    A,V,NMW 10.99.0.1 (local)
         2          1 {:>10} 10.99.0.2
         0          1            Qdevice
"""


@pytest.mark.parametrize(("flags", "nodes"), [("A,V,MW", {1, 2}), ("A,NV,NMW", {1}), ("NA,V,NMW", {1}), ("NR", {1})])
def test_only_a_device_that_is_alive_and_votes_counts(flags, nodes):
    assert parse(TABLE.format(flags)) == nodes


def test_missing_device_and_missing_answer_are_told_apart():
    assert (
        parse("Membership information\n    Nodeid      Votes Name\n         1          1 10.99.0.1 (local)\n") == set()
    )
    assert parse("") is None


@pytest.mark.parametrize(
    ("more", "seconds"),
    [
        ({}, 66),
        ({"quorum.device.model": "net"}, 96),
        ({"quorum.device.model": "net", "quorum.device.sync_timeout": 4000}, 70),
    ],
)
def test_detection_time_is_computed_from_corosyncs_timeouts(more, seconds):
    keys = {"runtime.config.totem.token": 30_000, "runtime.config.totem.consensus": 36_000, **more}
    assert nodelist.read(keys, 1, "n1", {}).detection == seconds
