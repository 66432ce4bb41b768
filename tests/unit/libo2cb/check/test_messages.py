"""The check's messages, as they stay for later releases."""

import pytest

from libo2cb.client.messages import CheckMessage

VIEW = b'{"version": 1, "word": "look!", "asker": "1/7", "yes": true, "trouble": "", "nodes": {}, "settings": {}}'


def test_a_message_is_read_also_with_a_field_more():
    assert CheckMessage("look!", "1/7", yes=True).encode() == VIEW
    assert CheckMessage.decode(VIEW.replace(b'"yes"', b'"new": 1, "yes"')).encode() == VIEW


@pytest.mark.parametrize("payload", [b"", b"\xff", b"[]", VIEW.replace(b": 1", b": 2"), VIEW.replace(b"{}", b"7")])
def test_anything_else_is_passed_over(payload):
    assert CheckMessage.decode(payload) is None
