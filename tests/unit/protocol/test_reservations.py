import pytest

from protocol.framing import BadMessage
from protocol.reservations import Announcement, decode, encode

GOOD = b'{"key": 161, "registering": false, "disks": ["naa.1"], "uncovered": ""}'


def test_encoding_is_stable_and_unknown_fields_are_ignored():
    assert encode(Announcement(0xA1, disks=("naa.1",))) == GOOD
    assert decode(GOOD[:-1] + b', "later": 1}') == Announcement(0xA1, disks=("naa.1",))


@pytest.mark.parametrize(
    "payload",
    [b"", b"\xff", b"[" * 60000, b"{}", GOOD.replace(b"161", b"0"), GOOD.replace(b'"naa.1"', b"[]")],
    ids=range(6),
)
def test_invalid_announcement_is_refused(payload):
    with pytest.raises(BadMessage):
        decode(payload)
