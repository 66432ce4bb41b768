"""The messages for growing a volume."""

import pytest

from protocol import framing, grow

REQUEST = grow.Refresh("LVM-" + "a" * 64, 2**64 - 1, "f" * 64, "g" * 64)


def test_the_longest_request_fits_a_record():
    identifiers = (f"uuid.{'0' * 32}",) * 9
    (text,) = framing.Decoder().feed(
        framing.encode(grow.text(grow.Measure("A" * 32, 2**64 - 1, "f" * 64, identifiers)))
    )
    assert grow.parse_request(text).identifiers == identifiers[: grow.MAX_IDENTIFIERS]
    (text,) = framing.Decoder().feed(framing.encode(grow.text(REQUEST)))
    assert grow.parse_request(text) == REQUEST


@pytest.mark.parametrize(
    "word",
    [
        grow.RefreshAsked(7, REQUEST),
        grow.RefreshAsked(7, grow.Measure("A" * 32, 1, "vm")),
        grow.Refreshed(1, 2, 3, ""),
        grow.Refreshed(1, 2, 3, "no such disk"),
    ],
)
def test_message_round_trips_and_another_version_is_refused(word):
    assert grow.parse(grow.text(word)) == word
    with pytest.raises(framing.BadMessage):
        grow.parse(b"2" + grow.text(word)[1:])


@pytest.mark.parametrize("volume", ["vg/lv", "--help", "", REQUEST.volume + "-real", REQUEST.volume + "\n"])
def test_peer_can_name_only_a_logical_volume_uuid(volume):
    with pytest.raises(framing.BadMessage, match="not the UUID"):
        grow.parse(f"1 REFRESH 1 {volume} 1 vm lvm_vg".encode())
