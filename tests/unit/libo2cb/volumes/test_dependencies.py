"""Which starts would undo an administrator's act. tests/real/vm/test_mount_retry.py has the real systemd."""

import pytest

from libo2cb.volumes.dependencies import Unit, obstacle

STOPPED = Unit(act="has been stopped")


@pytest.mark.parametrize(
    ("units", "expected"),
    [
        ({"s": STOPPED}, "it has been stopped"),
        ({"s": Unit(starts={"a"}), "a": Unit(starts={"s"})}, ""),
        ({"s": Unit(starts={"a"}), "a": Unit(starts={"b"}), "b": STOPPED}, "it would start b, which has been stopped"),
        ({"s": Unit(starts={"a"}), "a": Unit(active=True, starts={"b"}, act="has been disabled"), "b": STOPPED}, ""),
        ({"s": Unit(starts={"a"}), "a": Unit(conflicts={"b"}), "b": Unit(active=True)}, "it would stop b"),
        ({"s": Unit(conflicts={"a"}), "a": STOPPED}, ""),
        ({"s": Unit(wanted_by={"a"}), "a": STOPPED}, "the boot wanted it for a, which has been stopped"),
        ({"s": Unit(wanted_by={"a", "b"}), "a": STOPPED, "b": Unit()}, ""),
        ({"s": Unit(starts={"a"}), "a": Unit(starts={"m"}), "m": Unit(active=True)}, "another device"),
        ({"s": Unit(starts={"a"}, needs={"m"}), "a": Unit(active=True)}, "another device"),
    ],
)
def test_what_keeps_a_unit_from_being_started(units, expected):
    assert obstacle("s", units, {"m": "another device"}) == expected
