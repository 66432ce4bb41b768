"""The messages of the cluster check, whose format later releases must keep."""

import pytest

from libo2cb.peer_check import CheckMessage

VIEW = b'{"version": 1, "word": "look!", "asker": "1/7", "yes": true, "trouble": "", "nodes": {}, "settings": {}}'


def test_a_message_with_an_unknown_field_is_decoded():
    assert CheckMessage("look!", "1/7", yes=True).encode() == VIEW
    assert CheckMessage.decode(VIEW.replace(b'"yes"', b'"new": 1, "yes"')).encode() == VIEW


@pytest.mark.parametrize("payload", [b"", b"\xff", b"[]", VIEW.replace(b": 1", b": 2"), VIEW.replace(b"{}", b"7")])
def test_other_payloads_are_ignored(payload):
    assert CheckMessage.decode(payload) is None
