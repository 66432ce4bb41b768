"""The client protocol: each message and quirk that was observed with the real clients and daemons."""

import errno
from dataclasses import replace

import pytest
from hypothesis import assume, example, given, settings
from hypothesis import strategies as st

from protocol import client, framing
from protocol.client import (
    ClientMessage,
    Dump,
    Fence,
    Fenced,
    Item,
    ItemCount,
    ListClusters,
    ListFs,
    ListMounts,
    Mount,
    MountResult,
    Replace,
    Report,
    Status,
    Unmount,
)
from protocol.framing import BadMessage, Decoder, TextTooLong
from tests.support.messages import CLIENT_GRAMMAR, UUID, anything, some

READ_ONLY: list[tuple[bytes, ClientMessage]] = [
    (b"STATUS  txt", Status(0, "txt")),
    (b"STATUS 0 ", Status(0, "")),
    (b"STATUS -16 Another mount is in process", Status(-16, "Another mount is in process")),
    (b"STATUS +5 x", Status(5, "x")),
    (b"STATUS \t5 x", Status(5, "x")),
    (b"STATUS 2147483647 x", Status(2147483647, "x")),
    (b"STATUS -2147483648 x", Status(-2147483648, "x")),
    (b"MRESULT ocfs2 U 007 ocfs2", MountResult("ocfs2", "U", 7, "ocfs2")),
    (b"ITEM ", Item("")),
]


@pytest.mark.parametrize(("text", "message"), CLIENT_GRAMMAR + READ_ONLY)
def test_every_message_type_is_parsed(text: bytes, message: ClientMessage) -> None:
    assert client.parse(text) == message


@pytest.mark.parametrize(("text", "message"), CLIENT_GRAMMAR)
def test_every_message_type_is_encoded(text: bytes, message: ClientMessage) -> None:
    assert client.encode(message) == text.ljust(256, b"\0")


@pytest.mark.parametrize(
    ("text", "device", "service"),
    [
        (b"MOUNT ocfs2 U C img/my disk.img ocfs2", "img/my disk.img", "ocfs2"),
        (b"MOUNT ocfs2 U C a  b  ocfs2", "a  b ", "ocfs2"),
        (b"MOUNT ocfs2 U C ocfs2 ocfs2", "ocfs2", "ocfs2"),
        (b"MOUNT ocfs2 U C  ocfs2", "", "ocfs2"),
        (b"MOUNT ocfs2 U C dev my ocfs2 service", "dev", "my ocfs2 service"),
        (b"MOUNT ocfs2 U C dev fsck.ocfs2", "dev", "fsck.ocfs2"),
        (b"MOUNT ocfs2 U C dev notocfs2", "dev", "notocfs2"),
        (b"MOUNT ocfs2 U C dev ocfs2 ", "dev", "ocfs2 "),
    ],
)
def test_device_with_spaces_is_parsed_when_the_service_is_ocfs2(text: bytes, device: str, service: str) -> None:
    message = Mount("ocfs2", "U", "C", device, service)
    assert client.parse(text) == message
    assert Decoder().feed(client.encode(message)) == [text]


@pytest.mark.parametrize(
    "text",
    [
        b"",
        b" ",
        b" DUMP",
        b"dump",
        b"DUMPX",
        b"DUMP\n",
        b"DUMP ",
        b"DUMP x",
        b"LISTCLUSTERS ",
        b"REPORT now",
        b"REPLACE ",
        b"MOUNTS ocfs2 U C d s",
        b"MOUNT",
        b"MOUNT ocfs2 U C ocfs2",
        b"MRESULT ocfs2 U 0",
        b"UNMOUNT ocfs2 U",
        b"LISTFS ocfs2",
        b"LISTMOUNTS ocfs2",
        b"ITEM",
        b"ITEMCOUNT",
        b"ITEMCOUNT ",
        b"ITEMCOUNT -1",
        b"ITEMCOUNT 3 x",
        b"ITEMCOUNT 4294967296",
        b"STATUS 0",
        b"STATUS zz text",
        b"STATUS 5x text",
        b"STATUS - text",
        b"STATUS \t text",
        b"STATUS 0x5 text",
        b"STATUS 1_0 text",
        b"STATUS 2147483648 text",
        b"STATUS -2147483649 text",
        b"MRESULT ocfs2 U  ocfs2",
        b"FENCED",
        b"FENCED db1",
        b"FENCED  life",
        b"LOCKED 5",
    ],
)
def test_invalid_message_is_answered_with_einval_and_a_reason(text: bytes) -> None:
    with pytest.raises(BadMessage) as caught:
        client.parse(text)
    assert caught.value.code == errno.EINVAL
    assert client.parse(Decoder().feed(client.status(caught.value.code, str(caught.value)))[0]) == Status(
        errno.EINVAL, str(caught.value)
    )


@pytest.mark.parametrize("code", ["zz", "5x", "2147483648", "-", ""])
def test_bad_number_in_mresult_gets_upstreams_error_text(code: str) -> None:
    with pytest.raises(BadMessage) as caught:
        client.parse(f"MRESULT ocfs2 U {code} ocfs2".encode())
    assert (caught.value.code, str(caught.value)) == (22, f"Invalid error code string: {code}")


@pytest.mark.parametrize(
    ("message", "why"),
    [
        (Mount("ocfs2", "U U", "C", "dev", "ocfs2"), "only its last argument may contain a space"),
        (Mount("ocfs2", "U", "my cluster", "dev", "ocfs2"), "only its last argument"),
        (Mount("ocfs2", "U", "C", "my disk.img", "fsck.ocfs2"), "only its last argument"),
        (Mount("ocfs2", "U", "C", "dev", "my ocfs2"), "would be read as the device"),
        (MountResult("ocfs2", "U", 2**31, "ocfs2"), "must be from"),
        (Unmount("ocfs2", "a b", "ocfs2"), "only its last argument"),
        (Status(0, ""), "STATUS needs a text"),
        (Status(-16, "busy"), "must be from 0"),
        (Status(2**31, "much"), "must be from 0"),
        (Item(""), "ITEM needs a text"),
        (ItemCount(-1), "item count"),
        (ItemCount(2**32), "item count"),
        (Fence(""), "name of a node"),
        (Fenced("", "life"), "name of a node"),
        (Fenced("db1", "a b"), "contains a space"),
        (Item("\ud83d"), "surrogate"),
    ],
)
def test_ambiguous_message_is_not_encoded(message: ClientMessage, why: str) -> None:
    with pytest.raises(BadMessage, match=why):
        client.encode(message)


def test_argument_is_never_truncated() -> None:
    fits = Mount("ocfs2", UUID, "web", "/" + "d" * 199, "ocfs2")
    assert client.parse(Decoder().feed(client.encode(fits))[0]) == fits
    with pytest.raises(TextTooLong, match="256 bytes"):
        client.encode(replace(fits, device="/" + "d" * 200))
    with pytest.raises(TextTooLong, match="NUL"):
        client.encode(Item("a\0b"))


# Remove spaces before decoding: removing them afterwards could leave surrogates that together form valid UTF-8.
solid = st.binary(max_size=60).map(lambda raw: framing.to_text(raw.replace(b"\0", b"").replace(b" ", b"")))
messages: st.SearchStrategy[ClientMessage] = st.one_of(
    st.builds(Mount, solid, solid, solid, solid, anything.filter(lambda text: not text.endswith(" ocfs2"))),
    st.builds(Mount, solid, solid, solid, anything, st.just("ocfs2")),
    st.builds(MountResult, solid, solid, st.integers(-(2**31), 2**31 - 1), anything),
    st.builds(Unmount, solid, solid, anything),
    st.builds(Status, st.integers(0, 2**31 - 1), some),
    st.builds(ListFs, solid, anything),
    st.builds(ListMounts, solid, anything),
    st.builds(ItemCount, st.integers(0, 2**32 - 1)),
    st.builds(Item, some),
    st.builds(Fence, some),
    st.builds(Fenced, some, solid),
    st.sampled_from([ListClusters(), Dump(), Report(), Replace()]),
)


@settings(deadline=None)
@given(messages)
def test_every_message_round_trips(message: ClientMessage) -> None:
    try:
        record = client.encode(message)
    except TextTooLong:
        assume(False)
    assert [client.parse(text) for text in Decoder().feed(record)] == [message]


garbage = st.one_of(
    st.binary(max_size=255),
    st.builds(
        lambda word, rest: word + rest,
        st.sampled_from(sorted(client._FORMS)),
        st.text(" 0-5zk\n\u00e9", max_size=30).map(str.encode),
    ),
)


@settings(deadline=None)
@given(garbage)
@example(b"STATUS " + b"9" * 248)
def test_garbage_either_parses_or_raises_bad_message(text: bytes) -> None:
    try:
        message = client.parse(text)
    except BadMessage as error:
        answer = Decoder().feed(client.status(error.code, str(error)))
    else:
        assert message.word.encode() == framing.command(text)
        return
    assert isinstance(client.parse(answer[0]), Status)


@settings(deadline=None)
@given(st.integers(0, 2**31 - 1), st.text(st.characters()))
def test_status_can_be_encoded_with_any_text(code: int, text: str) -> None:
    (got,) = Decoder().feed(client.status(code, text))
    message = client.parse(got)
    assert isinstance(message, Status)
    assert message.code == code
    assert message.text
    got.decode("utf-8", "surrogateescape")


def test_long_status_is_truncated_at_a_character_boundary() -> None:
    (got,) = Decoder().feed(client.status(22, "\u20ac" * 200))
    assert got.decode() == "STATUS 22 " + "\u20ac" * 80 + "..."
    assert client.parse(Decoder().feed(client.status(0, ""))[0]) == Status(0, "OK")
    assert client.parse(Decoder().feed(client.status(5, ""))[0]) == Status(5, "Error 5")
