"""What proves that two nodes have different volumes, and what does not."""

import json

import pytest

from protocol.backing import Backing, BackingDisk, difference, from_json
from protocol.json_messages import by_name


def to_json(value):
    return json.loads(json.dumps(value, default=by_name))


A, B, C = "naa.600a", "naa.600b", "naa.600c"


def on(*disks, lv="", partition=0):
    return [Backing("/dev/x", tuple(BackingDisk(tuple(disk.split()), partition) for disk in disks), lv)]


@pytest.mark.parametrize(
    ("ours", "theirs"),
    [
        (on(A), on(B)),
        (on("eui.0a"), on("eui.0b")),
        (on(f"{A} eui.0a"), on("eui.0b")),
        (on(A, lv="x"), on(B, lv="x")),  # a snapshot of a physical volume
        (on(A, B, lv="x"), on(A, C, lv="x")),  # LVM has taken one of two disks from the snapshot
        (on(A, lv="x"), on(A, lv="y")),
        (on(A, partition=1), on(A, partition=2)),
    ],
)
def test_proofs(ours, theirs):
    assert difference(ours, theirs)
    assert difference(theirs, ours)


@pytest.mark.parametrize(
    ("ours", "theirs"),
    [
        (on(A), on(A)),
        (on(A), on("")),  # a virtual disk, DRBD or a mirror
        (on(A), []),  # an older daemon
        (on(A), on("eui.600b")),
        (on(A), on("naa.500b")),
        (on("eui.0a"), on("eui.000b")),
        (on(f"{A} eui.0a"), on(f"{B} eui.0a")),
        (on(A, lv="x"), on(A, B, lv="x")),  # one has not heard of an lvextend yet
        (on(A, "", lv="x"), on(B, "", lv="x")),  # pvmove is running
        (on(A, lv="x"), on("")),
        (on(A, partition=1), on(A)),
    ],
)
def test_no_proofs(ours, theirs):
    assert difference(ours, theirs) is None
    assert difference(theirs, ours) is None


def test_declared_identifiers_are_one_disk_and_a_third_is_still_refused():
    assert difference(on(A), on(B), [[A, B]]) is None
    assert difference(on(A), on(C), [[A, B]]).identifiers == (A, C)


def test_the_encoding_is_undone_and_a_malformed_one_refused():
    assert from_json(to_json(on(A, "", lv="x", partition=2))) == tuple(on(A, "", lv="x", partition=2))
    for value in (None, [{}], [[]], to_json(on(*[A] * 100))):
        with pytest.raises((TypeError, KeyError)):
            from_json(value)
