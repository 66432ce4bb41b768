"""List replies: encoding them, and reading them as strictly as upstream does."""

import errno

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from protocol import client, framing, lists
from protocol.framing import BadMessage, Decoder, TextTooLong
from protocol.lists import ListError, ListReader
from protocol.ordering import Locked
from tests.support.messages import some


def read_list(records: list[bytes]) -> tuple[str, ...] | None:
    reader = ListReader()
    got = None
    for text in Decoder().feed(b"".join(records)):
        assert got is None
        got = reader.feed(client.parse(text))
    return got


def test_list_reply_is_itemcount_items_and_status() -> None:
    assert [record.rstrip(b"\0") for record in lists.items(["one", "and  two "])] == [
        b"ITEMCOUNT 2",
        b"ITEM one",
        b"ITEM and  two ",
        b"STATUS 0 OK",
    ]


@settings(deadline=None)
@given(st.lists(some))
def test_list_round_trips(texts: list[str]) -> None:
    assert read_list(lists.items(texts)) == tuple(texts)


def test_an_item_that_no_reader_would_accept_is_refused() -> None:
    assert read_list(lists.items(["x" * lists.MAX_ITEM])) == ("x" * 250,)
    with pytest.raises(TextTooLong):
        lists.items(["x" * 251])
    with pytest.raises(BadMessage):
        lists.items(["a", ""])


@settings(deadline=None)
@given(st.one_of(st.text(min_size=200), st.text("\u20ac\U0001f600a", min_size=200, max_size=900), st.text()))
def test_the_pieces_of_a_document_join_to_the_document(text: str) -> None:
    text = text.replace("\0", "")
    pieces = read_list(lists.document(text))
    assert pieces is not None
    assert "".join(pieces) == text
    assert all(0 < len(piece.encode()) <= lists.MAX_ITEM for piece in pieces)


@settings(deadline=None)
@given(st.binary(min_size=240, max_size=800))
def test_document_may_hold_undecodable_bytes(raw: bytes) -> None:
    text = framing.to_text(raw.replace(b"\0", b"\x80"))
    pieces = read_list(lists.document(text))
    assert pieces is not None
    assert "".join(pieces) == text


def test_any_text_can_be_encoded_as_a_document() -> None:
    assert read_list(lists.document("")) == ()
    assert read_list(lists.document("a\0b\ud83d")) == ("a\u2400b\\ud83d",)


@pytest.mark.parametrize(
    ("texts", "sentence", "code"),
    [
        ([b"ITEM x"], "Too many items!", errno.EBADMSG),
        ([b"ITEMCOUNT 1", b"ITEM x", b"ITEM y"], "Too many items!", errno.EBADMSG),
        ([b"ITEMCOUNT 0", b"ITEM x"], "Too many items!", errno.EBADMSG),
        ([b"ITEMCOUNT 1", b"ITEMCOUNT 1"], "Unexpected itemcount", errno.EBADMSG),
        ([b"STATUS 0 OK"], "Unexpected STATUS 0 from daemon", errno.EBADMSG),
        ([b"ITEMCOUNT 2", b"ITEM x", b"STATUS 0 OK"], "Unexpected STATUS 0 from daemon", errno.EBADMSG),
        ([b"ITEMCOUNT 0", b"STATUS 0 OK", b"STATUS 0 OK"], "Unexpected STATUS 0 from daemon", errno.EBADMSG),
        ([b"ITEMCOUNT 1", b"ITEM "], "Empty item message", errno.EBADMSG),
        ([b"ITEMCOUNT 1", b"DUMP"], "Unexpected message DUMP from daemon", errno.EBADMSG),
        ([b"STATUS 22 Invalid cluster name"], "Error 22 from daemon: Invalid cluster name", 22),
        ([b"ITEMCOUNT 1", b"ITEM x", b"STATUS 5 gone"], "Error 5 from daemon: gone", 5),
        ([b"STATUS -16 busy"], "Error -16 from daemon: busy", -16),
    ],
)
def test_a_list_reader_is_as_strict_as_upstream(texts: list[bytes], sentence: str, code: int) -> None:
    reader = ListReader()
    for text in texts[:-1]:
        reader.feed(client.parse(text))
    with pytest.raises(ListError) as caught:
        reader.feed(client.parse(texts[-1]))
    assert (str(caught.value), caught.value.code) == (sentence, code)


def test_list_reader_names_an_unexpected_ordering_message() -> None:
    with pytest.raises(ListError, match="Unexpected message LOCKED from daemon"):
        ListReader().feed(Locked(1))
