"""The encoding of POSIX lock messages."""

import pytest

from protocol.plocks import LAST_BYTE, BadLockMessage, LockRecord, Verb, decode, encode
from tests.support.messages import PLOCK_BYTES

WORD = LockRecord(Verb.ASK, 3, 4, 5, 6, 7, LAST_BYTE, exclusive=True, wait=False, value=8, pid=9)


def test_encoding_of_version_1_is_stable():
    assert list(encode([WORD])) == [PLOCK_BYTES]
    assert decode(PLOCK_BYTES) == decode(b"o2pl\1\7" + PLOCK_BYTES[6:]) == [WORD]


def test_large_batch_is_split_into_several_payloads():
    words = [WORD._replace(serial=serial) for serial in range(3000)]
    messages = list(encode(words))
    assert max(map(len, messages)) <= 64 * 1024
    assert [word for message in messages for word in decode(message)] == words


@pytest.mark.parametrize(
    ("message", "why"),
    [
        (b"o2pl", "not a POSIX lock message"),
        (b"o2gm\1\0", "not a POSIX lock message"),
        (b"o2pl\2\0", "version 2"),
        (PLOCK_BYTES[:-1], "in the middle of a record"),
        (next(encode([WORD._replace(end=6)])), "out of range"),
        (next(encode([WORD._replace(value=2**64 - 1)])), "out of range"),
    ],
)
def test_invalid_payload_is_refused(message, why):
    with pytest.raises(BadLockMessage, match=why):
        decode(message)
