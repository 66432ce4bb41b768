import pytest

from protocol.framing import BadMessage
from protocol.reservations import Announcement, Session, Unanswered, decode, encode

GOOD = b'{"key": 161, "registering": false, "disks": ["naa.1"], "uncovered": ""}'


def test_encoding_is_stable_and_unknown_fields_are_ignored():
    assert encode(Announcement(0xA1, disks=("naa.1",))) == GOOD
    assert decode(GOOD[:-1] + b', "later": 1}') == Announcement(0xA1, disks=("naa.1",))


def test_sessions_are_optional_and_count_only_as_a_whole():
    session = Session("iqn.N1", "iqn.disks", 1, 2, "digest")
    whole = Announcement(1, sessions=(session,) * 2, boots_from_iscsi=True, unanswered=(Unanswered(3, (session,)),))
    assert decode(encode(whole)) == whole
    assert (decode(GOOD).sessions, decode(encode(Announcement(1, sessions=()))).sessions) == (None, ())
    assert decode(encode(whole).replace(b'"number": 2', b'"number": -2', 1)).sessions is None


@pytest.mark.parametrize(
    "payload",
    [b"", b"\xff", b"[" * 60000, b"{}", GOOD.replace(b"161", b"0"), GOOD.replace(b'"naa.1"', b"[]")],
    ids=range(6),
)
def test_invalid_announcement_is_refused(payload):
    with pytest.raises(BadMessage):
        decode(payload)
