import pytest

from libo2cb.fence.scsi.rules import Reading
from libo2cb.fence.scsi.sg import parse

FREE = "  PR generation=0x2, there is NO reservation held\n"
HELD = """  PR generation=0x2, Reservation follows:
    Key=0xa1
    scope: LU_SCOPE,  type: Write Exclusive, registrants only
"""
KEYS = "  PR generation=0x2, 3 registered reservation keys follow:\n    0xa1\n    0xa1\n    0xb2\n"


def test_sg_persist_output_is_parsed():
    assert parse("d", HELD, KEYS) == Reading(
        "d", frozenset({0xA1, 0xB2}), reserved=True, holder=0xA1, listed=(0xA1, 0xA1, 0xB2)
    )
    assert parse("d", HELD.replace("0xa1", "0x0").replace("registrants only", "all registrants"), KEYS).reserved
    assert parse("d", FREE, "  PR generation=0x0, there are NO registered reservation keys\n") == Reading("d")


@pytest.mark.parametrize(
    ("reservation", "keys", "error"),
    [
        (HELD, KEYS.replace("    0xb2\n", ""), "incomplete"),
        (HELD, "PR in: command not supported\n", "not understood"),
        ("failed to get the path\n", KEYS, "not understood"),
        (HELD, "", "changing"),
        (HELD.replace("0xa1", "0xc3"), KEYS, "changing"),
        (HELD.replace(", registrants only", ""), KEYS, "another program"),
    ],
)
def test_a_doubtful_answer_is_never_taken_for_a_missing_key(reservation, keys, error):
    assert error in parse("d", reservation, keys).error
