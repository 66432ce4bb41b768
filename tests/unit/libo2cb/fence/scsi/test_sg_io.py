"""The binary answers to READ RESERVATION and READ KEYS."""

import pytest

from libo2cb.fence.scsi.rules import Reading
from libo2cb.fence.scsi.sg_io import parse

NONE = bytes.fromhex("00000007 00000000")
HELD = bytes.fromhex("00000007 00000010 00000000000000a1 00000000 00 05 0000")
KEYS = bytes.fromhex("00000007 00000018 00000000000000a1 ffffffffffffffff 00000000000000a1")


def test_the_keys_and_the_holder_are_read_up_to_the_stated_length():
    listed = (0xA1, 0xA1, 2**64 - 1)
    assert parse("d", HELD + bytes(9), KEYS + bytes(9)) == Reading(
        "d", frozenset(listed), True, holder=0xA1, listed=listed
    )
    assert parse("d", NONE, NONE) == Reading("d")


@pytest.mark.parametrize(
    ("reservation", "keys"),
    [
        (HELD, KEYS[:-8]),
        (HELD[:-1], KEYS),
        (NONE, NONE[:4]),
        (HELD, NONE),
        (HELD.replace(b"\x05", b"\x01"), KEYS),
        (HELD, KEYS.replace(b"\x18", b"\x17")),
    ],
)
def test_a_doubtful_answer_is_never_taken_for_a_missing_key(reservation, keys):
    assert parse("d", reservation, keys) is None
