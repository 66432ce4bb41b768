"""The messages between the two daemons."""

import errno

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from protocol import client, framing, ordering
from protocol.client import Dump, Item, ItemCount, Mount, Replace, Report, Status
from protocol.framing import BadMessage, Decoder, TextTooLong
from protocol.identity import UNKNOWN_BOOT, Life, NodeIdentity, Ring
from protocol.ordering import (
    Cancel,
    Forget,
    Forgotten,
    Lock,
    Locked,
    LockIn,
    OrderingMessage,
    Queued,
    Refused,
    Unlocked,
    Waiting,
)
from tests.support.messages import BOOT, ORDERING_GRAMMAR


@pytest.mark.parametrize(("text", "message"), ORDERING_GRAMMAR)
def test_every_message_type_is_parsed_and_encoded(text: bytes, message: OrderingMessage) -> None:
    assert ordering.parse(text) == message
    assert ordering.encode(message) == text.ljust(256, b"\0")


@pytest.mark.parametrize(
    "text",
    [
        b"",
        b"lock 7 3 10.0.0.3 7777 db3",
        b"LOCK 7 3 10.0.0.3 7777",
        b"LOCK 7 -3 10.0.0.3 7777 db3",
        b"LOCK 7 2147483648 10.0.0.3 7777 db3",
        b"LOCK 7 3 10.0.0.3 65536 db3",
        b"LOCK 7 3 10.0.0.3  db3",
        b"LOCK 9223372036854775808 3 10.0.0.3 7777 db3",
        b"LOCK x 3 10.0.0.3 7777 db3",
        b"LOCKIN 7 3 10.0.0.3 7777 db3",
        b"LOCKIN 7 1.16 3 10.0.0.3 7777 db3",
        b"LOCKIN 7 18446744073709551616 1 3 10.0.0.3 7777 db3",
        b"LOCKIN 7 16 -1 3 10.0.0.3 7777 db3",
        b"LOCKIN 7 16 1 3 10.0.0.3 7777 ",
        b"FORGET",
        b"FORGET 3 A1B2",
        b"FORGET db3 boot A1B2",
        b"FORGET 3 boot ",
        b"FORGET 3 boot ..",
        b"FORGET 3 boot a/b",
        b"FORGET 3 boot " + b"a" * 65,
        b"FORGOTTEN 3",
        b"FORGOTTEN 2147483648 boot A1B2",
        b"LOCKED",
        b"LOCKED ",
        b"LOCKED 7 8",
        b"LOCKED 7 ",
        b"QUEUED 7",
        b"REFUSED 7 22",
        b"REFUSED 7 0 fine",
        b"REFUSED 7 -1 reason",
        b"REFUSED 7 2147483648 reason",
        b"CANCEL -1",
        b"UNLOCKED db3",
        b"WAITING 3",
        b"DUMP ",
        b"STATUS 0",
        b"MOUNT ocfs2 U C dev ocfs2",
        b"UNMOUNT ocfs2 U ocfs2",
        b"FENCED db3 life",
        b"LISTCLUSTERS",
    ],
)
def test_invalid_message_is_refused(text: bytes) -> None:
    with pytest.raises(BadMessage) as caught:
        ordering.parse(text)
    assert caught.value.code == errno.EINVAL


@pytest.mark.parametrize(
    ("name", "why"),
    [
        ("", "needs a name"),
        (".", r'"\."'),
        ("..", r'"\.\."'),
        ("a/b", "slash"),
        ("/", "slash"),
        ("a\nb", "newline"),
        ("n" * 65, "65 bytes"),
        ("\u00e9" * 33, "66 bytes"),
    ],
)
def test_invalid_directory_name_is_refused_by_encoder_and_parser(name: str, why: str) -> None:
    with pytest.raises(BadMessage, match=why):
        ordering.encode(Lock(1, NodeIdentity(3, "10.0.0.3", 7777, name)))
    with pytest.raises(BadMessage, match=why):
        ordering.parse(b"LOCK 1 3 10.0.0.3 7777 " + framing.to_bytes(name))


def test_nul_in_a_name_is_refused_everywhere() -> None:
    with pytest.raises(BadMessage, match="NUL"):
        ordering.check_name("a\0b")
    with pytest.raises(BadMessage, match="NUL"):
        ordering.encode(Lock(1, NodeIdentity(3, "10.0.0.3", 7777, "a\0b")))
    with pytest.raises(BadMessage, match="NUL"):
        ordering.parse(b"LOCK 1 3 10.0.0.3 7777 a\0b")


@pytest.mark.parametrize("name", ["a", " ", "my node", "...", ".hidden", "n" * 64, "\u00e9" * 32])
def test_valid_names_are_accepted(name: str) -> None:
    assert ordering.check_name(name) == name


@pytest.mark.parametrize(
    "message",
    [
        Lock(-1, NodeIdentity(3, "10.0.0.3", 7777, "db3")),
        Lock(1, NodeIdentity(-3, "10.0.0.3", 7777, "db3")),
        Lock(1, NodeIdentity(3, "10.0.0.3 ", 7777, "db3")),
        Lock(1, NodeIdentity(3, "10.0.0.3", 65536, "db3")),
        LockIn(1, NodeIdentity(3, "10.0.0.3", 7777, "db3"), Ring(-1, 1)),
        LockIn(1, NodeIdentity(3, "10.0.0.3", 7777, "db3"), Ring(2**64, 1)),
        Forget(Life(3, "a boot"), "A1B2"),
        Forget(Life(-3, BOOT), "A1B2"),
        Forgotten(Life(3, BOOT), ""),
        Forgotten(Life(3, BOOT), "a\nb"),
        Locked(2**63),
        Queued(-1, "why"),
        Refused(1, 0, "why"),
        Refused(1, -22, "why"),
        Cancel(-1),
        Unlocked(2**31),
        Waiting(-1, "why"),
        Status(0, ""),
    ],
)
def test_ambiguous_message_is_not_encoded(message: OrderingMessage) -> None:
    with pytest.raises(BadMessage):
        ordering.encode(message)


def test_address_is_never_truncated() -> None:
    with pytest.raises(TextTooLong):
        ordering.encode(Lock(1, NodeIdentity(3, "1" * 255, 7777, "db3")))


@pytest.mark.parametrize(
    ("message", "text"),
    [
        (Queued(7, "x" * 999), b"QUEUED 7 " + b"x" * 243 + b"..."),
        (Refused(7, 22, "\u20ac" * 99), b"REFUSED 7 22 " + "\u20ac".encode() * 79 + b"..."),
        (Waiting(3, "x" * 999), b"WAITING 3 " + b"x" * 242 + b"..."),
        (Waiting(3, "a\0b\ud83d"), b"WAITING 3 a\xe2\x90\x80b\\ud83d"),
    ],
)
def test_reason_is_truncated_to_fit(message: OrderingMessage, text: bytes) -> None:
    assert Decoder().feed(ordering.encode(message)) == [text]
    ordering.parse(text)


requests = st.integers(0, ordering.MAX_REQUEST)
numbers = st.integers(0, 2**31 - 1)
reasons = st.binary(max_size=200).map(lambda raw: framing.to_text(raw.replace(b"\0", b"")))
names = (
    st.binary(min_size=1, max_size=64)
    .filter(lambda raw: not set(raw) & set(b"/\0\n") and raw not in (b".", b".."))
    .map(framing.to_text)
)
identities = st.builds(
    NodeIdentity, numbers, st.ip_addresses().map(str), st.integers(0, 65535), st.one_of(names, st.just(" a  b "))
)
lives = st.builds(Life, numbers, st.one_of(st.uuids().map(str), st.just(UNKNOWN_BOOT)))
messages: st.SearchStrategy[OrderingMessage] = st.one_of(
    st.builds(Lock, requests, identities),
    st.builds(LockIn, requests, identities, st.builds(Ring, st.integers(0, 2**64 - 1), numbers)),
    st.builds(Forget, lives, names),
    st.builds(Forgotten, lives, names),
    st.builds(Locked, requests),
    st.builds(Queued, requests, reasons),
    st.builds(Refused, requests, st.integers(1, 2**31 - 1), reasons),
    st.builds(Cancel, requests),
    st.builds(Unlocked, numbers),
    st.builds(Waiting, numbers, reasons),
    st.builds(ItemCount, st.integers(0, 2**32 - 1)),
    st.sampled_from([Report(), Dump(), Replace(), Status(5, "a b"), Item(" ")]),
)


@settings(deadline=None)
@given(messages)
def test_every_message_round_trips(message: OrderingMessage) -> None:
    assert [ordering.parse(text) for text in Decoder().feed(ordering.encode(message))] == [message]


@settings(deadline=None)
@given(
    st.one_of(
        st.binary(max_size=255),
        st.builds(
            lambda word, rest: word + rest,
            st.sampled_from(sorted([*ordering._FORMS, *client._FORMS])),
            st.text(" 0-5z./\n\u00e9", max_size=40).map(str.encode),
        ),
    )
)
def test_garbage_either_parses_or_raises_bad_message(text: bytes) -> None:
    try:
        message = ordering.parse(text)
    except BadMessage as error:
        answer = Decoder().feed(client.status(error.code, str(error)))
    else:
        assert message.word.encode() == framing.command(text)
        return
    assert isinstance(ordering.parse(answer[0]), Status)


def test_mount_is_refused_on_the_ordering_socket() -> None:
    (text,) = Decoder().feed(client.encode(Mount("ocfs2", "U", "C", "dev", "ocfs2")))
    with pytest.raises(BadMessage, match='Unknown message "MOUNT" on the ordering socket'):
        ordering.parse(text)
